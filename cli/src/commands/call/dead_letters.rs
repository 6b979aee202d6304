//! `oprc call dead-letters`: lists, retries or deletes messages that could not be delivered.

use std::collections::HashSet;

use clap::{Args, ValueEnum};
use oprc_gateway::documents::{DeadLetterCount, DeadLetterDocument, SenderDocument};
use oprc_types::id::ClassName;
use serde_json::value::RawValue;

use super::locks;
use crate::arguments::address::{class_path, method_text};
use crate::client::Client;
use crate::failure::Result;
use crate::quoting::lines_below;
use crate::terminal::output::{self, counted};
use crate::terminal::relative_time::age;

/// `oprc call dead-letters`.
#[derive(Debug, Args)]
pub(crate) struct DeadLettersArgs {
    /// What to do with the messages
    #[arg(value_name = "ls|retry|purge")]
    pub(crate) action: DeadLetterAction,
    /// The class that the messages were sent to
    pub(crate) class: ClassName,
    /// Ids of messages, as `oprc call dead-letters ls` shows them [default: all messages of the
    /// class]
    #[arg(value_name = "ID")]
    pub(crate) ids: Vec<String>,
}

/// Actions of `oprc call dead-letters`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum DeadLetterAction {
    /// List them
    Ls,
    /// Deliver them again
    Retry,
    /// Delete them
    Purge,
}

pub(super) async fn run(client: &Client, args: DeadLettersArgs) -> Result<()> {
    let mut path = class_path(&args.class, &["dead-letters"]);
    let chosen = |mut letters: Vec<DeadLetterDocument>| {
        letters.retain(|letter| args.ids.is_empty() || args.ids.contains(&letter.id));
        table(letters)
    };
    let (action, result) = match args.action {
        DeadLetterAction::Ls => return client.get(&path).list("messages", chosen).await,
        DeadLetterAction::Retry => ("retry", "will be delivered again"),
        DeadLetterAction::Purge => ("purge", "deleted"),
    };
    path.push(action);
    let text = |DeadLetterCount { count }| format!("{} {result}", counted(count, "message"));
    client.post(&path).query("id", &args.ids).show(text).await
}

fn table(letters: Vec<DeadLetterDocument>) -> String {
    let released: String = letters.iter().filter_map(released_turn).collect();
    let causes = causes(&letters);
    let header = ["id", "for", "from", "attempts", "age", "problem"];
    output::table(header, letters.into_iter().map(row)) + &causes + &released
}

/// A paragraph for each stack or error of a method. Many letters often have the same one, so only
/// the first of them gets it.
fn causes(letters: &[DeadLetterDocument]) -> String {
    let mut seen = HashSet::new();
    let paragraphs = letters.iter().filter_map(|letter| {
        let DeadLetterDocument { id, problem, .. } = letter;
        let error = problem.error.as_deref().map(RawValue::get);
        let cause = error.or(problem.backtrace.as_deref())?;
        seen.insert(cause)
            .then(|| format!("\n\n{id}: {}{}", problem.detail, lines_below(cause)))
    });
    paragraphs.collect()
}

/// The paragraph below the table for the dead letter of a released turn.
fn released_turn(letter: &DeadLetterDocument) -> Option<String> {
    let effects = locks::effects(letter.effects.as_ref()?);
    let retry = if letter.is_synchronous {
        "It was a synchronous call, and cannot be retried."
    } else {
        "It is retried only by its id, and then repeats its effects."
    };
    Some(format!(
        "\n\n{} is a released turn. {retry}\n{effects}",
        letter.id
    ))
}

fn row(letter: DeadLetterDocument) -> [String; 6] {
    let sender = |it: SenderDocument| format!("{}/{}", it.class, it.object);
    [
        letter.id,
        method_text(letter.object.as_deref(), &letter.method),
        letter.sender.map_or("(a client)".to_owned(), sender),
        letter.attempts.to_string(),
        age(letter.dead_at_ms),
        format!("{}: {}", letter.problem.code, letter.problem.detail),
    ]
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::clock::now_ms;
    use serde_json::{Value, json};

    fn parsed(letters: Value) -> Vec<DeadLetterDocument> {
        let defaults = json!([{ "message": "", "payload": 0, "triggered": false, "sent_at_ms": 0, "is_synchronous": false }]);
        crate::testing::document(letters, &defaults)
    }

    #[test]
    fn stack_follows_the_table_once() {
        let problem =
            json!({ "code": "trap", "detail": "KeyError: 1", "backtrace": "a.py:1\na.py:2" });
        let letter = |id| json!({ "id": id, "method": "m", "attempts": 1, "problem": problem, "dead_at_ms": 0 });
        let text = table(parsed(json!([letter("01"), letter("02")])));
        assert!(
            text.ends_with("\n\n01: KeyError: 1\n  a.py:1\n  a.py:2"),
            "{text}"
        );
    }

    #[test]
    fn table_has_receiver_sender_and_problem() {
        let problem = json!({ "code": "trap", "detail": "unreachable" });
        let dead_at_ms = now_ms() - 3 * 86_400_000;
        let letters = json!([
            { "id": "01ab", "object": "alice", "method": "notify", "sender": { "class": "Order", "object": "7" },
              "attempts": 12, "problem": problem, "dead_at_ms": dead_at_ms },
            { "id": "01ac", "method": "report", "attempts": 1, "problem": problem, "dead_at_ms": dead_at_ms },
        ]);
        insta::assert_snapshot!(table(parsed(letters)));
    }
}
