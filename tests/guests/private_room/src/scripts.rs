//! The words of `act` and `speak`.

use std::thread::sleep;
use std::time::Duration;

use crate::oprc::odgm::connections::{self, Receiver};
use crate::oprc::odgm::messages::{self, Due, Options};
use crate::oprc::odgm::types::ObjectRef;
use crate::oprc::odgm::{context, events, fields, objects, tasks};
use crate::{Guest as _, Room, call, own};

const TASK_KEY: &str = "speech";

pub fn act(word: &str) {
    let send = |due| messages::send(&own(), "post", br#"["sent"]"#, &Options { due, key: None });
    match word.split_once(':').unwrap_or((word, "")) {
        ("start", words) => {
            let arguments = format!("[{words:?}]");
            tasks::start("speak", arguments.as_bytes(), Some(TASK_KEY), Some("heard"));
        }
        ("cancel", _) => tasks::cancel(TASK_KEY),
        ("send", _) => send(Due::Now),
        ("remind", _) => send(Due::Delay(3_600_000)),
        ("request", room) => {
            let other = ObjectRef {
                id: room.into(),
                ..own()
            };
            messages::request(&other, "post", br#"["asked"]"#, "heard", "answer");
        }
        (verb @ ("tell" | "nudge"), room) => {
            let other = ObjectRef {
                id: room.into(),
                ..own()
            };
            let due = Due::Delay(u64::from(verb == "nudge"));
            messages::send(&other, "post", br#"["told"]"#, &Options { due, key: None });
        }
        ("consult", room) => {
            let arguments = format!(r#"[{room:?}, "post"]"#);
            messages::request(
                &own(),
                "consult",
                arguments.as_bytes(),
                "heard",
                "consulted",
            );
        }
        ("relay", room) => {
            let arguments = format!(r#"["request:{room}"]"#);
            let now = Options {
                due: Due::Now,
                key: None,
            };
            messages::send(&own(), "act", arguments.as_bytes(), &now);
        }
        ("flow", _) => messages::request(&own(), "whoami-later", b"", "heard", "flow"),
        ("clear", _) => fields::clear(),
        ("erase", "") => fields::erase(),
        ("erase", room) => {
            call(room, "act", r#"["erase"]"#).expect("the script");
        }
        ("post", _) => {
            Room::post("posted".into());
        }
        _ => context::abort(context::AbortKind::Trap, "a secret accident", ""),
    }
}

pub fn speak(word: &str) -> Result<(), String> {
    let owner = tasks::current().expect("a task").owner;
    match word {
        "wait" => {
            let gate = ObjectRef {
                id: "gate".into(),
                ..owner
            };
            let ask = || objects::invoke(&gate, "has-member", br#"["open"]"#);
            while !ask().is_ok_and(|answer| answer == b"true") {
                sleep(Duration::from_millis(100));
            }
        }
        "post" => {
            objects::invoke(&owner, "post", br#"["spoken"]"#).map_err(|_| "refused")?;
        }
        "intrude" => {
            let other = ObjectRef {
                id: "private".into(),
                ..owner
            };
            objects::invoke(&other, "post", br#"["intruded"]"#).map_err(|_| "refused")?;
        }
        "whisper" => connections::send_text(&Receiver::All, "psst"),
        "flood" => (0..1_200).for_each(|_| events::emit("noise", &[b'x'; 8 * 1024])),
        "fail" => return Err("hoarse".into()),
        "trap" => context::abort(context::AbortKind::Trap, "a secret accident", ""),
        _ => events::emit("word", format!("{word:?}").as_bytes()),
    }
    Ok(())
}
