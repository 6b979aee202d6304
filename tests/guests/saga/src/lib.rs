//! Tasks, requests and workflows with the Rust SDK. `wit/world.wit` describes the methods.

use std::hint::black_box;
use std::io::BufRead as _;
use std::time::Duration;

use oprc_sdk::http::Request;
use oprc_sdk::task::{self, Task};
use oprc_sdk::workflow::{self, Flow, Step, StepError};
use oprc_sdk::{Due, Field, FieldList, Object, context};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:saga/saga", generate_all });

oprc_sdk::class! {
    struct Saga {
        fn work(mode: &str) -> Result<String, String>;
    }
}

const COUNT: Field<u32> = Field::new("count");
const LOG: FieldList<String> = FieldList::new("log");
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
        match mode.as_str() {
            "ok" => {
                task::publish("token", &"a");
                task::publish("token", &"b");
                Ok("done".to_owned())
            }
            "refuse" => Err("refused".to_owned()),
            "flaky" => {
                let attempt = task::current().expect("this is a task").attempt;
                assert!(attempt > 1, "the first attempt has a bug");
                Ok(format!("attempt {attempt}"))
            }
            url => {
                let response = Request::post(url).stream().expect("the model answers");
                let mut lines = 0;
                for line in response.body.lines() {
                    task::publish("token", &line.expect("the answer is complete"));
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
        saga(&peer).request("ask", "finished", "note", (text,));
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
            let pause = |name| flow.signal::<String>(name, None).wait();
            pause("s1")?;
            flow.step("one", || {
                increment();
                LOG.push_back(&edition());
            });
            pause("s2")?;
            call_note(flow, "two", &peer, &edition()).wait()?;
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
            let first = flow.race([flow.signal("left", None), flow.signal("right", None)])?;
            let again = flow.signal_as("again", "left", None);
            again.map(|last| [a, b, first, last].join(",")).wait()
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
                _ => {
                    sleep("a")?;
                    assert!(edition().ends_with('2'), "this edition has a bug");
                }
            }
            Ok(Ok("fixed".to_owned()))
        })
    }
}

export!(Component);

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

/// An object of this class, which each test deploys under another name.
fn saga(id: &str) -> Object {
    Object::new(this().class, id)
}

fn this() -> context::ObjectRef {
    context::self_().expect("this is a method")
}
