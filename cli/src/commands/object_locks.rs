//! `oprc call locks`: shows, retries or releases turns that hold their objects because they called others.

use oprc_types::id::ObjectId;
use reqwest::Method;
use serde::Deserialize;

use super::pagination;
use super::relative_time::age;
use super::turn_effects::TurnEffects;
use crate::args::{Format, LockAction, LocksArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

#[derive(Debug, Deserialize)]
struct ObjectLock {
    object: String,
    method: String,
    invocation: String,
    caller: Option<String>,
    called_by: Option<WaitingCaller>,
    is_message: bool,
    class_version: u64,
    held_since_ms: u64,
    state: String,
    failed_runs: u64,
    problem: Option<Problem>,
    effects: Option<TurnEffects>,
}

#[derive(Debug, Deserialize)]
struct WaitingCaller {
    class: String,
    object: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Problem {
    code: String,
    detail: String,
}

impl ObjectLock {
    /// Who made the call.
    fn caller(&self) -> String {
        match (&self.called_by, &self.caller) {
            (
                Some(WaitingCaller {
                    class,
                    object: Some(object),
                }),
                _,
            ) => format!("{class}/{object}"),
            (
                Some(WaitingCaller {
                    class,
                    object: None,
                }),
                _,
            ) => class.clone(),
            (None, Some(caller)) => caller.clone(),
            (None, None) if self.is_message => "(a message)".to_owned(),
            (None, None) => "(a client)".to_owned(),
        }
    }

    fn problem(&self) -> String {
        self.problem.as_ref().map_or_else(
            || "-".to_owned(),
            |problem| format!("{}: {}", problem.code, problem.detail),
        )
    }

    fn row(self) -> [String; 8] {
        let caller = self.caller();
        let problem = self.problem();
        [
            self.object,
            self.method,
            self.invocation,
            caller,
            age(self.held_since_ms),
            self.state,
            self.failed_runs.to_string(),
            problem,
        ]
    }

    fn description(&self, class: &str) -> String {
        let rows = [
            ["object", &format!("{class}/{}", self.object)],
            ["method", &self.method],
            ["class version", &self.class_version.to_string()],
            ["invocation", &self.invocation],
            ["caller", &self.caller()],
            ["held for", &age(self.held_since_ms)],
            ["state", &self.state],
            ["failed runs", &self.failed_runs.to_string()],
            ["last problem", &self.problem()],
        ];
        let facts = output::table_without_header(rows.map(|row| row.map(str::to_owned)));
        let Some(effects) = &self.effects else {
            return facts;
        };
        format!("{facts}\n\n{}", effects.table())
    }
}

pub(crate) async fn run(args: LocksArgs) -> Result<(), Failure> {
    if args.action != LockAction::Retry && (args.latest || args.repeat_calls) {
        return Err(Failure::Usage(
            "--latest and --repeat-calls belong to retry".into(),
        ));
    }
    let client = Client::new(&args.client)?;
    match (args.action, &args.address.object) {
        (LockAction::Ls, None) => list(&client, &args).await,
        (LockAction::Ls, Some(_)) => Err(Failure::Usage(
            "ls needs a class: use `oprc call locks ls CLASS`".into(),
        )),
        (_, None) => Err(Failure::Usage(format!(
            "{} names a class; an object is CLASS/ID",
            args.address
        ))),
        (LockAction::Show, Some(object)) => show(&client, &args, object).await,
        (LockAction::Retry, Some(object)) => {
            change(&client, &args, object, "retry", "runs again").await
        }
        (LockAction::Release, Some(object)) => {
            change(
                &client,
                &args,
                object,
                "release",
                "is given up, and the object is free",
            )
            .await
        }
    }
}

async fn list(client: &Client, args: &LocksArgs) -> Result<(), Failure> {
    let path = ["classes", args.address.class.as_str(), "locks"];
    pagination::show(client, args.client.output, &path, "locked objects", table).await
}

fn table(turns: Vec<ObjectLock>) -> String {
    let header = [
        "object",
        "method",
        "invocation",
        "caller",
        "held for",
        "state",
        "failed runs",
        "last problem",
    ];
    output::table(header, turns.into_iter().map(ObjectLock::row))
}

async fn show(client: &Client, args: &LocksArgs, object: &ObjectId) -> Result<(), Failure> {
    let class = args.address.class.as_str();
    let response = client
        .get(&["classes", class, "locks", object.as_str()], &[])
        .await?;
    match args.client.output {
        Format::Json => output::json_text(&response.body),
        Format::Table => output::line(
            &client
                .parse::<ObjectLock>(&response.body)?
                .description(class),
        ),
    }
}

async fn change(
    client: &Client,
    args: &LocksArgs,
    object: &ObjectId,
    action: &str,
    result: &str,
) -> Result<(), Failure> {
    let path = [
        "classes",
        args.address.class.as_str(),
        "locks",
        object.as_str(),
        action,
    ];
    let mut query = Vec::new();
    query.extend(args.latest.then_some(("latest", "true")));
    query.extend(args.repeat_calls.then_some(("repeat_calls", "true")));
    let response = client
        .send(client.request(Method::POST, &path).query(&query))
        .await?;
    match args.client.output {
        Format::Json => output::json_text(&response.body),
        Format::Table => {
            let ObjectLock {
                method, invocation, ..
            } = client.parse(&response.body)?;
            output::line(&format!(
                "{}.{method} ({invocation}) {result}",
                args.address
            ))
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
        let turns: Vec<ObjectLock> = serde_json::from_value(turns).unwrap();
        let description = turns[0].description("Account");
        insta::assert_snapshot!(format!("{}\n\n{description}", table(turns)));
    }
}
