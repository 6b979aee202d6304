//! `oprc call timers`: lists and cancels the timers of an object.

use clap::Subcommand;
use oprc_gateway::documents::TimerDocument;
use oprc_types::clock::now_ms;

use crate::arguments::address::{OfObject, address_text};
use crate::client::Client;
use crate::failure::Result;
use crate::terminal::output;
use crate::terminal::relative_time::expiry;

#[derive(Debug, Subcommand)]
pub(crate) enum TimerCommand {
    /// List the timers of an object
    Ls(OfObject),
    /// Cancel a timer
    Cancel {
        #[command(flatten)]
        of: OfObject,
        /// The name of the timer
        name: String,
    },
}

pub(super) async fn run(client: &Client, command: TimerCommand) -> Result<()> {
    match command {
        TimerCommand::Ls(of) => {
            let path = of.address.path(&["timers"]);
            client.get(&path).list("timers", table).await
        }
        TimerCommand::Cancel { of, name } => {
            let path = of.address.path(&["timers", &name]);
            client.delete(&path).send().await.map(drop)
        }
    }
}

fn table(timers: Vec<TimerDocument>) -> String {
    let row = |timer: TimerDocument| {
        let receiver = address_text(&timer.class, timer.object.as_deref());
        let future = Some(timer.due_at_ms).filter(|ms| *ms > now_ms());
        let due = future.map_or_else(|| "now".to_owned(), expiry);
        [timer.name, due, format!("{receiver}.{}", timer.method)]
    };
    output::table(["name", "due", "calls"], timers.into_iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_time_and_receiver() {
        let timer = |object: Option<&str>, due_at_ms| TimerDocument {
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
