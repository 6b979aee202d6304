//! `oprc call dead-letters`: lists, retries or deletes messages that could not be delivered.

use std::collections::HashSet;

use reqwest::Method;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::pagination;
use super::relative_time::age;
use super::turn_effects::TurnEffects;
use crate::args::{DeadLetterAction, DeadLettersArgs, Format};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

#[derive(Debug, Deserialize)]
struct DeadLetter {
    id: String,
    object: Option<String>,
    method: String,
    sender: Option<Sender>,
    attempts: u32,
    problem: Problem,
    dead_at_ms: u64,
    effects: Option<TurnEffects>,
    #[serde(default)]
    is_synchronous: bool,
}

#[derive(Debug, Deserialize)]
struct Sender {
    class: String,
    object: String,
}

#[derive(Debug, Deserialize)]
struct Problem {
    code: String,
    detail: String,
    /// The method's own error.
    error: Option<Box<RawValue>>,
    #[serde(default)]
    backtrace: String,
}

/// The response to `retry` and `purge`.
#[derive(Debug, Deserialize)]
struct Changed {
    count: u64,
}

pub(crate) async fn run(args: DeadLettersArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    match args.action {
        DeadLetterAction::Ls => list(&client, &args).await,
        DeadLetterAction::Retry => change(&client, &args, "retry", "will be delivered again").await,
        DeadLetterAction::Purge => change(&client, &args, "purge", "deleted").await,
    }
}

async fn list(client: &Client, args: &DeadLettersArgs) -> Result<(), Failure> {
    let path = ["classes", args.class.as_str(), "dead-letters"];
    let chosen = |mut letters: Vec<DeadLetter>| {
        letters.retain(|letter| args.ids.is_empty() || args.ids.contains(&letter.id));
        table(letters)
    };
    pagination::show(client, args.client.output, &path, "messages", chosen).await
}

fn table(letters: Vec<DeadLetter>) -> String {
    let released: String = letters.iter().filter_map(released_turn).collect();
    let causes = causes(&letters);
    let header = ["id", "for", "from", "attempts", "age", "problem"];
    output::table(header, letters.into_iter().map(row)) + &causes + &released
}

/// A paragraph for each stack or error of a method. Many letters often have the same one, so only the first of them gets it.
fn causes(letters: &[DeadLetter]) -> String {
    let mut seen = HashSet::new();
    let paragraphs = letters.iter().filter_map(|DeadLetter { id, problem, .. }| {
        let cause = problem
            .error
            .as_deref()
            .map_or(problem.backtrace.as_str(), RawValue::get);
        (!cause.is_empty() && seen.insert(cause))
            .then(|| format!("\n\n{id}: {}{}", problem.detail, output::lines_below(cause)))
    });
    paragraphs.collect()
}

/// The paragraph below the table for the dead letter of a released turn.
fn released_turn(letter: &DeadLetter) -> Option<String> {
    let effects = letter.effects.as_ref()?.table();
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

fn row(letter: DeadLetter) -> [String; 6] {
    let target = match &letter.object {
        Some(object) => format!("{object}.{}", letter.method),
        None => letter.method.clone(),
    };
    let sender = letter.sender.map_or_else(
        || "(a client)".to_owned(),
        |sender| format!("{}/{}", sender.class, sender.object),
    );
    let problem = format!("{}: {}", letter.problem.code, letter.problem.detail);
    [
        letter.id,
        target,
        sender,
        letter.attempts.to_string(),
        age(letter.dead_at_ms),
        problem,
    ]
}

async fn change(
    client: &Client,
    args: &DeadLettersArgs,
    action: &str,
    result: &str,
) -> Result<(), Failure> {
    let path = ["classes", args.class.as_str(), "dead-letters", action];
    let ids: Vec<_> = args.ids.iter().map(|id| ("id", id.as_str())).collect();
    let response = client
        .send(client.request(Method::POST, &path).query(&ids))
        .await?;
    match args.client.output {
        Format::Json => output::json_text(&response.body),
        Format::Table => {
            let Changed { count } = client.parse(&response.body)?;
            let messages = if count == 1 { "message" } else { "messages" };
            output::line(&format!("{count} {messages} {result}"))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::clock::now_ms;
    use serde_json::json;

    #[test]
    fn stack_follows_the_table_once() {
        let problem =
            json!({ "code": "trap", "detail": "KeyError: 1", "backtrace": "a.py:1\na.py:2" });
        let letter = |id| json!({ "id": id, "method": "m", "attempts": 1, "problem": problem, "dead_at_ms": 0 });
        let text = table(serde_json::from_value(json!([letter("01"), letter("02")])).unwrap());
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
        insta::assert_snapshot!(table(serde_json::from_value(letters).unwrap()));
    }
}
