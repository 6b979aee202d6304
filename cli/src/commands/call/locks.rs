//! `oprc call locks`: shows, retries or releases turns that have locked their objects because they
//! called others.

use clap::Subcommand;
use oprc_gateway::documents::{ObjectLockDocument, TurnEffectDocument, TurnEffectsDocument};

use crate::arguments::address::{OfClass, OfObject, address_text, class_path};
use crate::client::Client;
use crate::failure::Result;
use crate::terminal::output::{self, cell};
use crate::terminal::relative_time::age;

#[derive(Debug, Subcommand)]
pub(crate) enum LockCommand {
    /// List the locked objects of a class
    Ls(OfClass),
    /// Show the turn that has locked an object
    Show(OfObject),
    /// Run the turn again now
    Retry {
        #[command(flatten)]
        of: OfObject,
        /// Continue with the newest code of the class, not the code that began the turn
        #[arg(long)]
        latest: bool,
        /// Permit calls to be made again whose outcomes the called objects no longer store
        #[arg(long)]
        repeat_calls: bool,
    },
    /// Give the turn up: its call fails, and the object is free
    Release(OfObject),
}

/// The names of the [`facts`] of a turn.
const HEADER: [&str; 8] = [
    "object",
    "method",
    "invocation",
    "caller",
    "held for",
    "state",
    "failed runs",
    "last problem",
];

pub(super) async fn run(client: &Client, command: LockCommand) -> Result<()> {
    let (request, of, result) = match &command {
        LockCommand::Ls(of) => {
            let request = client.get(&class_path(&of.class, &["locks"]));
            return request.list("locked objects", |it| table(&it)).await;
        }
        LockCommand::Show(of) => {
            let text = |turn| description(&turn, of.address.class.as_str());
            return client.get(&path(of, &[])).show(text).await;
        }
        LockCommand::Retry {
            of,
            latest,
            repeat_calls,
        } => {
            let retry = client.post(&path(of, &["retry"])).switch("latest", *latest);
            let retry = retry.switch("repeat_calls", *repeat_calls);
            (retry, of, "runs again")
        }
        LockCommand::Release(of) => {
            let release = client.post(&path(of, &["release"]));
            (release, of, "is given up, and the object is free")
        }
    };
    let object = format!("{}/{}", of.address.class, of.address.object);
    let text =
        |it: ObjectLockDocument| format!("{object}.{} ({}) {result}", it.method, it.invocation);
    request.show(text).await
}

fn path<'a>(of: &'a OfObject, below: &[&'a str]) -> Vec<&'a str> {
    let lock = ["locks", of.address.object.as_str()];
    class_path(&of.address.class, &[&lock, below].concat())
}

fn facts(turn: &ObjectLockDocument) -> [String; 8] {
    let caller = match (&turn.called_by, &turn.caller) {
        (Some(by), _) => address_text(&by.class, by.object.as_deref()),
        (None, Some(caller)) => caller.clone(),
        (None, None) if turn.is_message => "(a message)".to_owned(),
        (None, None) => "(a client)".to_owned(),
    };
    let problem = turn.problem.as_ref();
    [
        turn.object.clone(),
        turn.method.clone(),
        turn.invocation.clone(),
        caller,
        age(turn.held_since_ms),
        turn.state.clone(),
        turn.failed_runs.to_string(),
        cell(problem.map(|it| format!("{}: {}", it.code, it.detail))),
    ]
}

fn table(turns: &[ObjectLockDocument]) -> String {
    output::table(HEADER, turns.iter().map(facts))
}

fn description(turn: &ObjectLockDocument, class: &str) -> String {
    let mut facts = facts(turn);
    facts[0] = format!("{class}/{}", turn.object);
    let mut rows: Vec<_> = HEADER.into_iter().zip(facts).collect();
    rows.insert(2, ("class version", turn.class_version.to_string()));
    let rows = rows.into_iter().map(|(name, fact)| [name.to_owned(), fact]);
    let mut parts = vec![output::table_without_header(rows)];
    parts.extend(turn.effects.as_ref().map(effects));
    parts.join("\n\n")
}

/// A table of the calls and requests that a turn has made.
pub(super) fn effects(effects: &TurnEffectsDocument) -> String {
    let row = |it: &TurnEffectDocument| [&it.target, &it.id, &it.state].map(String::clone);
    let mut table = output::table(["effect", "id", "state"], effects.items.iter().map(row));
    table.extend((!effects.is_complete).then_some("\nThe turn may have had further effects."));
    table
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::clock::now_ms;
    use serde_json::json;

    #[test]
    fn turns_are_shown_with_their_callers_and_problems() {
        let held_since_ms = now_ms() - 3 * 86_400_000;
        let turns = json!([
            { "object": "alice", "method": "transfer", "invocation": "k1", "caller": "key:shop", "called_by": null,
              "is_message": false, "class_version": 2, "held_since_ms": held_since_ms, "state": "stuck",
              "failed_runs": 3, "problem": { "code": "wall-limit", "detail": "the function took too long" } },
            { "object": "bob", "method": "pay", "invocation": "k2", "caller": null,
              "called_by": { "class": "Order", "object": "7" }, "is_message": false, "class_version": 2,
              "held_since_ms": held_since_ms, "state": "running", "failed_runs": 0, "problem": null },
        ]);
        let turns: Vec<_> = serde_json::from_value(turns).unwrap();
        let description = description(&turns[0], "Account");
        insta::assert_snapshot!(format!("{}\n\n{description}", table(&turns)));
    }
}
