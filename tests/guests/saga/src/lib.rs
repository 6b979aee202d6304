//! Tasks, requests and workflows with the Rust SDK. `tests/sdks` has the same class in TypeScript
//! and Python. `peer` is the id of another Saga.

use std::collections::{HashMap, HashSet};
use std::hint::black_box;
use std::io::BufRead as _;
use std::time::{Duration, UNIX_EPOCH};

use oprc::http::Request;
use oprc::task::{self, Running, Task};
use oprc::workflow::{self, Step, StepError};
use oprc::{Class, Due, FieldList, Lazy, Outcome, config, context, emit};

const DAY_MS: u32 = 86_400_000;
const SOON: Duration = Duration::from_millis(1);

type Flow<C = Saga> = workflow::Flow<C>;
type Ended<T = String> = Result<T, StepError>;

#[oprc::interface(external)]
trait Workers {
    fn shout_now(text: &str, times: u32) -> String;
    #[task]
    fn shout_later(text: &str, times: u32) -> String;
}

#[oprc::class]
#[derive(Default)]
struct Saga {
    count: u32,
    log: FieldList<String>,
    ballast: Lazy<Vec<String>>,
}

#[oprc::methods]
impl Saga {
    /// Appends a text to the log, and returns it. Refuses `bad`.
    pub fn note(&mut self, text: &str) -> Result<String, String> {
        if text == "bad" {
            return Err("refused".to_owned());
        }
        self.append(text);
        Ok(text.to_owned())
    }

    /// The log.
    pub fn notes(&self) -> Vec<String> {
        self.log.iter().cloned().collect()
    }

    /// The count, to which steps add.
    pub fn total(&self) -> u32 {
        self.count
    }

    /// Sends a signal to all workflows of the object.
    pub fn notify(&mut self, name: &str, text: &str) {
        workflow::signal(name, text);
    }

    /// Cancels all workflows of the object.
    pub fn give_up(&mut self) {
        workflow::cancel();
    }

    /// The task. Its modes:
    /// - `ok` emits two tokens, and `refuse` returns an error.
    /// - `flaky` traps in its first attempt, and `bug` in the edition `v1`.
    /// - `id` emits the id of the task, traps in its first attempt, and returns the id.
    /// - `pay URL` posts to `URL/ann` and `URL/bob`, and traps. Later attempts begin with `bob`.
    /// - `ask URL` posts to the URL, and returns an error if the answer begins with `no`.
    /// - Any other mode is a URL, whose lines it emits and counts.
    #[task]
    fn work(mode: &str) -> Result<String, String> {
        let Running { id, attempt, .. } = task::current().expect("this is a task");
        if let Some(url) = mode.strip_prefix("pay ") {
            return Ok(pay(url, attempt));
        }
        if let Some(url) = mode.strip_prefix("ask ") {
            return ask(url);
        }
        match mode {
            "ok" => {
                emit("token", "a");
                emit("token", "b");
                Ok("done".to_owned())
            }
            "refuse" => Err("refused".to_owned()),
            "flaky" => {
                assert!(attempt > 1, "the first attempt has a bug");
                Ok(format!("attempt {attempt}"))
            }
            "bug" => {
                assert!(is_new(), "this edition has a bug");
                Ok("fixed".to_owned())
            }
            "id" => {
                emit("token", &id);
                assert!(attempt > 1, "the first attempt has a bug");
                Ok(id)
            }
            url => {
                let response = Request::post(url).stream().expect("the model answers");
                let mut lines = 0;
                for line in response.body.lines() {
                    emit("token", &line.expect("the answer is complete"));
                    lines += 1;
                }
                Ok(lines.to_string())
            }
        }
    }

    /// Starts the task with the key `job`.
    pub fn begin(&mut self, mode: &str) {
        Self::start(Task::new().key("job").reply(Self::REPLIES.finished)).work(mode);
    }

    /// Cancels that task.
    pub fn stop(&mut self) {
        task::cancel("job");
    }

    /// Requests `note` with the key `ask`.
    pub fn ask(&mut self, peer: &str, text: &str) {
        Self::message(peer, Self::REPLIES.finished.key("ask")).note(text);
    }

    /// Starts the external task with the key `job`.
    pub fn begin_external(&mut self, text: &str) {
        Workers::start(Task::new().key("job").reply(Self::REPLIES.finished)).shout_later(text, 2);
    }

    /// Returns the result of the external function.
    pub fn call_external(&mut self, text: &str) -> String {
        Workers::functions().shout_now(text, 2)
    }

    /// Appends a reply to the log.
    fn finished(&mut self, outcome: Outcome<String>) {
        let end = match outcome.result {
            Ok(value) => format!("ok:{value}"),
            Err(failure) => match failure.method_error::<String>() {
                Some(error) => format!("{}:{error}", failure.code),
                None => failure.code,
            },
        };
        self.append(&format!("{}:{end}", outcome.key));
    }

    /// Reserves, runs the task, and waits `patience` milliseconds for the signal `shipped`.
    /// Releases after a failure.
    pub fn checkout(flow: &Flow<Self>, peer: &str, mode: &str, patience: u32) -> Ended {
        let opened = flow.step("open", Self::increment);
        call_note(flow, "reserve", peer, "reserve").wait()?;
        match charge_and_ship(flow, mode, Duration::from_millis(patience.into())) {
            Ok(receipt) => {
                flow.step("close", Self::increment);
                Ok(format!("{opened}:{receipt}:{}", edition()))
            }
            Err(error) => {
                call_note(flow, "release", peer, "release").wait()?;
                flow.step("undone", |saga| saga.append("undone"));
                Ok(format!("undone:{}", error.code()))
            }
        }
    }

    /// Has a step of each kind, each after one of the signals `s1` to `s4`.
    pub fn relay(flow: &Flow<Self>, peer: &str) -> Ended {
        let pause = |name| signal(flow, name).wait();
        pause("s1")?;
        flow.step("one", |saga| {
            saga.increment();
            saga.append(&edition());
        });
        pause("s2")?;
        let text = flow.step("edition", |_| edition());
        call_note(flow, "two", peer, &text).wait()?;
        pause("s3")?;
        flow.task::<Self>("three").work("ok").wait()?;
        pause("s4")?;
        flow.sleep("four", SOON).wait()?;
        flow.step("five", Self::increment);
        Ok(edition())
    }

    /// Makes two calls at once, waits for the signal `left` or `right`, and then for `left`.
    pub fn fan(flow: &Flow<Self>, peer: &str) -> Ended {
        let [a, b] = ["a", "b"].map(|name| call_note(flow, name, peer, name));
        // `a` ends first, so the SDK has to keep its result.
        let b = b.wait()?;
        let a = a.wait()?;
        let first: String = flow.race([flow.signal("left", None), flow.signal("right", None)])?;
        let again = flow.signal_as("again", "left", None);
        let joined = again.map(|last: String| format!("{a},{b},{first},{last}"));
        joined.wait()
    }

    /// Calls `note` this many times, one step after the other. Only benchmarks use it, so the other
    /// languages lack it.
    pub fn chain(flow: &Flow<Self>, peer: &str, steps: u32) -> Ended<()> {
        for step in 0..steps {
            call_note(flow, &step.to_string(), peer, "x").wait()?;
        }
        Ok(())
    }

    /// Notes each of `people` twice, with a wait after each: from a map that a step returns, and
    /// from a set that the workflow builds. Waits for `go` after the first person. The edition `v2`
    /// begins with this number of further steps. The other languages lack this workflow.
    pub fn payroll(flow: &Flow<Self>, people: Vec<String>, audits: u32) -> Ended<()> {
        for audit in (0..audits).filter(|_| is_new()) {
            flow.step(&format!("audit {audit}"), Self::increment);
        }
        let owed: HashMap<String, usize> = flow.step("owed", |_| {
            let amount = |name: &str| name.chars().collect::<HashSet<_>>().len();
            people.iter().map(|it| (it.clone(), amount(it))).collect()
        });
        let thanked: HashSet<&String> = people.iter().collect();
        for (number, person) in owed.keys().chain(thanked).enumerate() {
            flow.step(&format!("pay {number}"), |saga| saga.append(person));
            if number == 0 {
                signal(flow, "go").wait()?;
            }
            flow.sleep(&format!("pause {number}"), SOON).wait()?;
        }
        Ok(())
    }

    /// Makes the mistake, or ends in the way, that `how` names. The edition `v2` has no `bug`. The
    /// other languages can also use a field outside a step, with `read` and `loose`.
    pub fn wrong(flow: &Flow<Self>, how: &str) -> Ended<Result<String, String>> {
        let sleep = |name| flow.sleep(name, SOON).wait();
        match how {
            "twice" => {
                sleep("nap")?;
                sleep("nap")?;
            }
            "uncaught" => {
                flow.step("mark", Self::increment);
                call_note(flow, "bad", &context::id(), "bad").wait()?;
            }
            "own" => {
                sleep("a")?;
                flow.step("mark", Self::increment);
                return Ok(Err("refused".to_owned()));
            }
            "config" => {
                config("LIMIT"); // the stale read
                sleep("a")?;
            }
            "unawaited" => drop(flow.task::<Self>("mail").work("ok")),
            "forgotten" => {
                let _mail = flow.task::<Self>("mail").work("refuse");
                signal(flow, "go").wait()?;
            }
            "abandoned" => {
                signal(flow, "never").abandon();
                return Ok(Ok("abandoned".to_owned()));
            }
            "misfit" => {
                flow.signal::<u32>("go", None).wait()?;
            }
            _ => {
                sleep("a")?;
                assert!(is_new(), "this edition has a bug");
            }
        }
        Ok(Ok("fixed".to_owned()))
    }

    /// Runs the task with these limits, and catches nothing.
    pub fn limited(flow: &Flow<Self>, mode: &str, attempts: u32, timeout: u32) -> Ended {
        let timeout = Duration::from_millis(timeout.into());
        let charge = flow.task::<Self>("charge").work(mode);
        charge.attempts(attempts).timeout(timeout).wait()
    }

    /// Returns the result of the external task.
    pub fn outsourced(flow: &Flow<Self>, text: &str) -> Ended {
        flow.task::<Workers>("shout").shout_later(text, 2).wait()
    }

    /// Takes a stamp (the time and two random values) before, in and after a step, and one after
    /// the signal `go`. Notes them as it goes, returns all four, and logs around the wait.
    pub fn replayed(flow: &Flow<Self>, peer: &str) -> Ended {
        let before = stamp();
        println!("before the wait");
        let first = [before, flow.step("inside", |_| stamp()), stamp()].join(",");
        call_note(flow, "first", peer, &first).wait()?;

        signal(flow, "go").wait()?;
        println!("after the wait");
        let second = stamp();
        call_note(flow, "second", peer, &second).wait()?;
        Ok(format!("{first},{second}"))
    }

    /// Has a first step that the edition `v2` changes in the way `how`. Then waits for `go`.
    pub fn changed(flow: &Flow<Self>, peer: &str, how: &str) -> Ended {
        let note = |step, text: &str| call_note(flow, step, peer, text).wait().map(drop);
        match (how, is_new()) {
            ("arguments", _) => note("charge", &edition())?,
            ("shape", false) => _ = flow.step("quote", |_| 1),
            ("shape", true) => _ = flow.step("quote", |_| "one".to_owned()),
            ("unknown", true) => note("pay", "charge")?,
            ("renamed", true) => {
                flow.renamed("charge", "pay");
                note("pay", "charge")?;
            }
            ("removed", true) => flow.removed("charge"),
            ("patched", true) if flow.patched("audit") => note("audit", "audit")?,
            ("patched", _) => {}
            _ => note("charge", "charge")?,
        }
        signal(flow, "go").wait()?;
        Ok(edition())
    }

    /// In each of `left` rounds, waits for `go` and logs two signals `job`. It gets to the next one
    /// as `new`, or with a `message`. The last round returns the id of the workflow.
    pub fn rounds(flow: &Flow<Self>, how: &str, left: u32) -> Ended {
        signal(flow, "go").wait()?;
        for index in 0..2 {
            let take = flow.signal_as::<String>(&format!("take {index}"), "job", None);
            let job = take.wait()?;
            flow.step(&format!("do {index}"), |saga| saga.append(&job));
        }
        if left == 1 {
            return Ok(flow.id());
        }
        if how == "new" {
            flow.continue_as_new((how, left - 1));
        }
        Self::message(context::id(), Due::Now).rounds(how, left - 1);
        Ok("handed over".to_owned())
    }

    /// Races the signals `approve` and `remind` in a loop, and waits for `resume` after a reminder.
    /// The step for `approve` is `fresh` or `reused`; `native` uses the race of the language.
    pub fn approval(flow: &Flow<Self>, how: &str) -> Ended {
        let reused = (how == "reused").then(|| signal(flow, "approve").map(Some));
        let mut round = 0;
        loop {
            let begin = |name| flow.signal_as::<String>(&format!("{name} {round}"), name, None);
            let remind = || begin("remind").map(|_| None);
            let approval = match &reused {
                Some(approve) => flow.race([approve, &remind()])?,
                None => flow.race([begin("approve").map(Some), remind()])?,
            };
            if let Some(text) = approval {
                return Ok(format!("{round}:{text}"));
            }
            begin("resume").wait()?;
            round += 1;
        }
    }

    /// Has the peer's `checkout` as its child.
    pub fn parent(flow: &Flow<Self>, peer: &str) -> Ended {
        let child = flow.call::<Self>("child", peer);
        let ended = child.checkout(&context::id(), "ok", DAY_MS).wait();
        ended.or_else(|error| Ok(format!("child:{}", error.code())))
    }

    /// Posts a refund to the URL, after a `caught` failure or as an `explicit` compensation. Then
    /// waits for ever.
    pub fn refund(flow: &Flow<Self>, url: &str, how: &str) -> Ended {
        let refund = || flow.task::<Self>("refund").work(url).wait();
        if how == "explicit" {
            flow.compensate(refund)?;
        } else if flow.task::<Self>("charge").work("refuse").wait().is_err() {
            refund()?;
        }
        flow.step("refunded", |saga| saga.append("refunded"));
        signal(flow, "never").wait()
    }

    /// Asks the URL for each step of an order with a fallback card, and undoes it if the shipment
    /// fails. That `waits` for the signal `packed`, or is `interruptible`. Returns the steps that
    /// have succeeded, and the code of the failure.
    pub fn order(flow: &Flow<Self>, url: &str, how: &str) -> Ended {
        let begin = |step| flow.task::<Self>(step).work(&format!("ask {url}"));
        let ask = |step| begin(step).wait().map(|_| step.to_owned());
        let ship = || match how {
            "waits" => signal(flow, "packed").wait().and_then(|_| ask("ship")),
            "interruptible" => begin("ship").interruptible().wait(),
            _ => ask("ship"),
        };

        let mut trail = vec![ask("card").or_else(|_| ask("fallback"))?];
        match ship() {
            Ok(shipped) => trail.push(shipped),
            Err(error) => {
                trail.push(error.code().to_owned());
                trail.push(ask("refund")?);
                flow.compensate(|| flow.signal::<String>("veto", Some(SOON)).wait_or_timeout())?;
                trail.push(ask("release")?);
            }
        }
        trail.push(ask("unlock")?);
        Ok(trail.join(","))
    }

    /// Waits for a task that fails and for a signal, and returns the code of the failure.
    pub fn siblings(flow: &Flow<Self>) -> Ended {
        let steps = [flow.task::<Self>("a").work("refuse"), signal(flow, "never")];
        let all: Ended = steps.into_iter().map(Step::wait).collect();
        all.or_else(|error| Ok(error.code().to_owned()))
    }

    /// Stores 100 KB, runs local steps with values of this size, and waits for `go`. Returns the
    /// size of all values.
    pub fn long(flow: &Flow<Self>, steps: u32, bytes: u32) -> Ended {
        flow.step("fill", |saga| *saga.ballast = vec!["x".repeat(100); 1000]);
        let mut sum = 0;
        for step in 0..steps {
            let value = flow.step(&step.to_string(), |saga| {
                saga.increment();
                "x".repeat(bytes as usize)
            });
            sum += value.len();
        }
        signal(flow, "go").wait()?;
        Ok(sum.to_string())
    }

    /// Runs this number of tasks, one after the other. Then, for each of `rounds`, waits for `go`
    /// and adds 1 to the count. Returns the counts.
    pub fn row(flow: &Flow<Self>, tasks: u32, rounds: u32) -> Ended {
        for task in 0..tasks {
            flow.task::<Self>(&format!("task {task}"))
                .work("ok")
                .wait()?;
        }
        let mut counts = Vec::new();
        for round in 0..rounds {
            let go = flow.signal_as::<String>(&format!("go {round}"), "go", None);
            go.wait()?;
            let count = flow.step(&format!("count {round}"), Self::increment);
            counts.push(count.to_string());
        }
        Ok(counts.join(","))
    }

    /// For each of `pages`, sleeps and then counts to `rounds`. Then waits for `go`. The edition
    /// `v2` never comes to that wait.
    pub fn grind(flow: &Flow<Self>, pages: u32, rounds: u32) -> Ended {
        // With this number of steps, the workflow stays in its instance.
        for step in 0..16 {
            flow.step(&format!("step {step}"), Self::increment);
        }
        for page in 0..pages {
            flow.sleep(&format!("page {page}"), SOON).wait()?;
            for round in 0..rounds {
                black_box(round);
            }
        }
        while black_box(is_new()) {}
        signal(flow, "go").wait()
    }

    fn append(&mut self, text: &str) {
        self.log.push_back(text.to_owned());
    }

    fn increment(&mut self) -> u32 {
        self.count += 1;
        self.count
    }
}

fn ask(url: &str) -> Result<String, String> {
    let response = Request::post(url).send().expect("the bank answers");
    if response.body.starts_with(b"no") {
        return Err("refused".to_owned());
    }
    Ok("agreed".to_owned())
}

fn pay(url: &str, attempt: u32) -> String {
    let mut people = ["ann", "bob"];
    if attempt > 1 {
        people.reverse();
    }
    for person in people {
        let response = Request::post(format!("{url}/{person}")).send();
        response.expect("the bank answers");
    }
    assert!(attempt > 1, "the first attempt has a bug");
    "paid".to_owned()
}

fn stamp() -> String {
    let now = UNIX_EPOCH.elapsed().expect("it is after 1970");
    let random = wasip2::random::random::get_random_u64;
    format!("{} {} {}", now.as_millis(), random(), random())
}

fn signal<'f>(flow: &'f Flow, name: &str) -> Step<'f, String> {
    flow.signal(name, None)
}

fn charge_and_ship(flow: &Flow, mode: &str, patience: Duration) -> Result<String, StepError> {
    let charge = flow.task::<Saga>("charge").work(mode).wait()?;
    let parcel: String = flow.signal("shipped", Some(patience)).wait()?;
    Ok(format!("{charge}:{parcel}"))
}

fn call_note<'f>(flow: &'f Flow, step: &str, peer: &str, text: &str) -> Step<'f, String> {
    flow.call::<Saga>(step, peer).note(text)
}

/// Tests replace the mark in the component, so the compiler must keep it whole.
fn edition() -> String {
    black_box("saga-edition-v1")["saga-edition-".len()..].to_owned()
}

fn is_new() -> bool {
    edition().ends_with('2')
}
