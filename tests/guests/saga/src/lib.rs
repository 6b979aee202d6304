//! Tasks, requests and workflows with the Rust SDK. `wit/world.wit` describes the methods.

use std::hint::black_box;
use std::io::BufRead as _;
use std::time::{Duration, UNIX_EPOCH};

use oprc_sdk::http::Request;
use oprc_sdk::task::{self, Running, Task};
use oprc_sdk::workflow::{self, Flow, Step, StepError};
use oprc_sdk::{Due, Field, FieldList, Object, Reply, config, context, emit, functions};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:saga/saga", generate_all });

oprc_sdk::class! {
    struct Saga {
        fn work(mode: &str) -> Result<String, String>;
    }

    /// The deployment that has workers.
    struct RustSaga {
        fn shout_now(text: &str, times: u32) -> String;
        fn shout_later(text: &str, times: u32) -> String;
    }
}

const COUNT: Field<u32> = Field::new("count");
const LOG: FieldList<String> = FieldList::new("log");
const BALLAST: Field<Vec<String>> = Field::new("ballast");
const DAY_MS: u32 = 86_400_000;
const SOON: Due = Due::After(Duration::from_millis(1));

struct Component;

impl Guest for Component {
    fn note(text: String) -> Result<String, String> {
        if text == "bad" {
            return Err("refused".to_owned());
        }
        LOG.push_back(&text);
        Ok(text)
    }

    fn notes() -> Vec<String> {
        LOG.iter().collect()
    }

    fn total() -> u32 {
        COUNT.get()
    }

    fn notify(name: String, text: String) {
        workflow::signal(&name, &text);
    }

    fn give_up() {
        workflow::cancel();
    }

    fn work(mode: String) -> Result<String, String> {
        let Running { id, attempt, .. } = task::current().expect("this is a task");
        if let Some(url) = mode.strip_prefix("pay ") {
            return Ok(pay(url, attempt));
        }
        match mode.as_str() {
            "ok" => {
                emit("token", &"a");
                emit("token", &"b");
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

    fn begin(mode: String) {
        let task = Task::new().key("job").reply("finished");
        task.start::<Saga>().work(&mode);
    }

    fn stop() {
        task::cancel("job");
    }

    fn ask(peer: String, text: String) {
        saga(&peer).send(Reply::to("finished").key("ask"), "note", (text,));
    }

    fn begin_external(text: String) {
        let task = Task::new().key("job").reply("finished");
        task.start::<RustSaga>().shout_later(&text, 2);
    }

    fn call_external(text: String) -> String {
        let result = functions::<RustSaga>().shout_now(&text, 2);
        result.expect("the worker returns a text")
    }

    fn finished(outcome: Outcome) {
        let end = match outcome.failure {
            None => format!("ok:{}", outcome.value.expect("a success has a value")),
            Some(Failure { code, error, .. }) => match error {
                Some(json) => format!("{code}:{}", json.trim_matches('"')),
                None => code,
            },
        };
        LOG.push_back(&format!("{}:{end}", outcome.key));
    }

    fn checkout(peer: String, mode: String, patience: u32) -> String {
        workflow::run(|flow| {
            let opened = flow.step("open", increment);
            call_note(flow, "reserve", &peer, "reserve").wait()?;
            match charge_and_ship(flow, &mode, Duration::from_millis(patience.into())) {
                Ok(receipt) => {
                    flow.step("close", increment);
                    Ok(format!("{opened}:{receipt}:{}", edition()))
                }
                Err(error) => {
                    call_note(flow, "release", &peer, "release").wait()?;
                    flow.step("undone", || LOG.push_back(&"undone".to_owned()));
                    Ok(format!("undone:{}", error.code()))
                }
            }
        })
    }

    fn relay(peer: String) -> String {
        workflow::run(|flow| {
            let pause = |name| signal(flow, name).wait();
            pause("s1")?;
            flow.step("one", || {
                increment();
                LOG.push_back(&edition());
            });
            pause("s2")?;
            let text = flow.step("edition", edition);
            call_note(flow, "two", &peer, &text).wait()?;
            pause("s3")?;
            flow.task::<Saga>("three").work("ok").wait()?;
            pause("s4")?;
            flow.sleep("four", SOON).wait()?;
            flow.step("five", increment);
            Ok(edition())
        })
    }

    fn fan(peer: String) -> String {
        workflow::run(|flow| {
            let [a, b] = ["a", "b"].map(|name| call_note(flow, name, &peer, name));
            // `a` ends first, so the SDK has to keep its result.
            let b = b.wait()?;
            let a = a.wait()?;
            let first: String =
                flow.race([flow.signal("left", None), flow.signal("right", None)])?;
            let again = flow.signal_as("again", "left", None);
            let joined = again.map(|last: String| format!("{a},{b},{first},{last}"));
            joined.wait()
        })
    }

    fn chain(peer: String, steps: u32) {
        workflow::run(|flow| {
            for step in 0..steps {
                call_note(flow, &step.to_string(), &peer, "x").wait()?;
            }
            Ok(())
        });
    }

    fn wrong(how: String) -> Result<String, String> {
        workflow::run(|flow| {
            let sleep = |name| flow.sleep(name, SOON).wait();
            match how.as_str() {
                "twice" => {
                    sleep("nap")?;
                    sleep("nap")?;
                }
                "loose" => {
                    sleep("a")?;
                    increment();
                    sleep("b")?;
                }
                "uncaught" => {
                    flow.step("mark", increment);
                    call_note(flow, "bad", &this().id, "bad").wait()?;
                }
                "own" => {
                    sleep("a")?;
                    flow.step("mark", increment);
                    return Ok(Err("refused".to_owned()));
                }
                "read" => {
                    COUNT.get(); // the stale read
                    sleep("a")?;
                }
                "config" => {
                    config("LIMIT");
                    sleep("a")?;
                }
                "unawaited" => drop(flow.task::<Saga>("mail").work("ok")),
                "forgotten" => {
                    let _mail = flow.task::<Saga>("mail").work("refuse");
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
        })
    }

    fn limited(mode: String, attempts: u32, timeout: u32) -> String {
        workflow::run(|flow| {
            let timeout = Duration::from_millis(timeout.into());
            let charge = flow.task::<Saga>("charge").work(&mode);
            charge.attempts(attempts).timeout(timeout).wait()
        })
    }

    fn outsourced(text: String) -> String {
        workflow::run(|flow| flow.task::<RustSaga>("shout").shout_later(&text, 2).wait())
    }

    fn replayed(peer: String) -> String {
        workflow::run(|flow| {
            let before = stamp();
            println!("before the wait");
            let first = [before, flow.step("inside", stamp), stamp()].join(",");
            call_note(flow, "first", &peer, &first).wait()?;

            signal(flow, "go").wait()?;
            println!("after the wait");
            let second = stamp();
            call_note(flow, "second", &peer, &second).wait()?;
            Ok(format!("{first},{second}"))
        })
    }

    fn changed(peer: String, how: String) -> String {
        workflow::run(|flow| {
            let note = |step, text: &str| call_note(flow, step, &peer, text).wait().map(drop);
            match (how.as_str(), is_new()) {
                ("arguments", _) => note("charge", &edition())?,
                ("shape", false) => _ = flow.step("quote", || 1),
                ("shape", true) => _ = flow.step("quote", || "one".to_owned()),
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
        })
    }

    fn rounds(how: String, left: u32) -> String {
        workflow::run(|flow| {
            signal(flow, "go").wait()?;
            for index in 0..2 {
                let job = flow
                    .signal_as(&format!("take {index}"), "job", None)
                    .wait()?;
                flow.step(&format!("do {index}"), || LOG.push_back(&job));
            }
            if left == 1 {
                return Ok(flow.id());
            }
            if how == "new" {
                flow.continue_as_new((how, left - 1));
            }
            saga(&this().id).send(Due::Now, "rounds", (how, left - 1));
            Ok("handed over".to_owned())
        })
    }

    fn approval(how: String) -> String {
        workflow::run(|flow| {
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
        })
    }

    fn parent(peer: String) -> String {
        workflow::run(|flow| {
            let arguments = (this().id, "ok", DAY_MS);
            let child = flow.call_object("child", &saga(&peer), "checkout", arguments);
            child
                .wait()
                .or_else(|error| Ok(format!("child:{}", error.code())))
        })
    }

    fn refund(url: String, how: String) -> String {
        workflow::run(|flow| {
            let refund = || flow.task::<Saga>("refund").work(&url).wait();
            if how == "explicit" {
                flow.compensate(refund)?;
            } else if flow.task::<Saga>("charge").work("refuse").wait().is_err() {
                refund()?;
            }
            flow.step("refunded", || LOG.push_back(&"refunded".to_owned()));
            signal(flow, "never").wait()
        })
    }

    fn ship(url: String) -> String {
        workflow::run(|flow| {
            let veto = flow.signal("veto", Some(Duration::from_millis(1)));
            match veto.wait_or_timeout()? {
                Some(reason) => Ok(reason),
                None => flow.task::<Saga>("ship").work(&url).wait(),
            }
        })
    }

    fn siblings() -> String {
        workflow::run(|flow| {
            let steps = [flow.task::<Saga>("a").work("refuse"), signal(flow, "never")];
            let all: Result<String, _> = steps.into_iter().map(Step::wait).collect();
            all.or_else(|error| Ok(error.code().to_owned()))
        })
    }

    fn long(steps: u32, bytes: u32) -> String {
        workflow::run(|flow| {
            flow.step("fill", || BALLAST.set(&vec!["x".repeat(100); 1000]));
            let mut sum = 0;
            for step in 0..steps {
                let value = flow.step(&step.to_string(), || {
                    increment();
                    "x".repeat(bytes as usize)
                });
                sum += value.len();
            }
            signal(flow, "go").wait()?;
            Ok(sum.to_string())
        })
    }
}

export!(Component);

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
    flow.call_object(step, &saga(peer), "note", (text,))
}

fn increment() -> u32 {
    let count = COUNT.get() + 1;
    COUNT.set(&count);
    count
}

/// Tests replace the mark in the component, so the compiler must keep it whole.
fn edition() -> String {
    black_box("saga-edition-v1")["saga-edition-".len()..].to_owned()
}

fn is_new() -> bool {
    edition().ends_with('2')
}

/// An object of this class, which each test deploys under another name.
fn saga(id: &str) -> Object {
    Object::new(this().class, id)
}

fn this() -> context::ObjectRef {
    context::self_().expect("this is a method")
}
