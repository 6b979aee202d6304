//! `oprc call timers`: lists and cancels the timers of an object.

use reqwest::Method;
use serde::Deserialize;

use super::pagination;
use super::relative_time::expiry;
use crate::args::{TimerAction, TimersArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

#[derive(Debug, Deserialize)]
struct Timer {
    name: String,
    due_at_ms: u64,
    class: String,
    object: Option<String>,
    method: String,
}

pub(crate) async fn run(args: TimersArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let path = [
        "classes",
        args.object.class.as_str(),
        "objects",
        args.object.object.as_str(),
        "timers",
    ];
    match (args.action, &args.name) {
        (TimerAction::Ls, Some(_)) => Err(Failure::Usage(
            "ls shows all timers of the object, and takes no name".into(),
        )),
        (TimerAction::Cancel, Some(name)) => {
            let path = [&path[..], &[name.as_str()]].concat();
            client
                .send(client.request(Method::DELETE, &path))
                .await
                .map(drop)
        }
        (TimerAction::Ls | TimerAction::Cancel, None) => {
            pagination::show(&client, args.client.output, &path, "timers", table).await
        }
    }
}

fn table(timers: Vec<Timer>) -> String {
    let row = |timer: Timer| {
        let receiver = match &timer.object {
            Some(object) => format!("{}/{object}.{}", timer.class, timer.method),
            None => format!("{}.{}", timer.class, timer.method),
        };
        let due = if timer.due_at_ms <= oprc_types::clock::now_ms() {
            "now".to_owned()
        } else {
            expiry(timer.due_at_ms)
        };
        [timer.name, due, receiver]
    };
    output::table(["name", "due", "calls"], timers.into_iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_time_and_receiver() {
        let timer = |object: Option<&str>, due_at_ms| Timer {
            name: "k".into(),
            due_at_ms,
            class: "C".into(),
            object: object.map(str::to_owned),
            method: "m".into(),
        };
        let table = table(vec![timer(Some("a"), 1), timer(None, u64::MAX)]);
        assert!(
            table.contains("now") && table.contains("C/a.m") && table.contains("C.m"),
            "{table}"
        );
    }
}
