//! `oprc key`: manages API keys.

use std::fmt;
use std::time::Duration;

use oprc_types::access::{Scopes, Token};
use oprc_types::id::KeyName;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::classes;
use super::relative_time::{age, expiry};
use crate::args::{
    ClientArgs, CreateKeyArgs, Format, KeyAction, KeyArgs, KeyNameArgs, RevokeKeyArgs,
    RotateKeyArgs,
};
use crate::client::Client;
use crate::failure::Failure;
use crate::message;
use crate::output;

#[derive(Debug, Deserialize, Serialize)]
struct Keys {
    items: Vec<Key>,
    next: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
struct Key {
    name: String,
    scopes: Vec<String>,
    created_at_ms: u64,
    expires_at_ms: Option<u64>,
    #[serde(default)]
    limits: Limits,
    tokens: Vec<TokenInfo>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Limits {
    #[serde(skip_serializing_if = "Option::is_none")]
    calls_per_s: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    burst: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    concurrency: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_kib: Option<u64>,
}

impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = self.calls_per_s.map(|calls| match self.burst {
            Some(burst) => format!("{calls}/s (burst {burst})"),
            None => format!("{calls}/s"),
        });
        let concurrency = self.concurrency.map(|calls| format!("{calls} concurrent"));
        let payload = self.payload_kib.map(|kib| format!("{kib} KiB"));
        let limits: Vec<_> = [rate, concurrency, payload].into_iter().flatten().collect();
        if limits.is_empty() {
            f.write_str("none")
        } else {
            f.write_str(&limits.join(", "))
        }
    }
}

#[derive(Debug, Deserialize, Serialize)]
struct TokenInfo {
    id: String,
    until_ms: Option<u64>,
    /// An administrator has yet to confirm the token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    unconfirmed: bool,
}

impl fmt::Display for TokenInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id)?;
        if self.unconfirmed {
            f.write_str(" (unconfirmed)")
        } else {
            Ok(())
        }
    }
}

/// The response to `create` and `rotate`.
#[derive(Debug, Deserialize)]
struct NewToken {
    token: String,
}

pub(crate) async fn run(args: KeyArgs) -> Result<(), Failure> {
    match args.action {
        KeyAction::Create(args) => create(args).await,
        KeyAction::Ls(client) => list(client).await,
        KeyAction::Rotate(args) => rotate(args).await,
        KeyAction::Confirm(args) => confirm(args).await,
        KeyAction::Revoke(args) => revoke(args).await,
        KeyAction::Token => output::line(new_token()?.reveal()),
    }
}

/// Generates a random token.
pub(crate) fn new_token() -> Result<Token, Failure> {
    let failed = |error| Failure::operation("reading random numbers from the system", error);
    oprc_gateway::new_token().map_err(failed)
}

async fn create(args: CreateKeyArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let body = json!({
        "name": args.name.as_str(),
        "scopes": args.scopes,
        "expires_in_s": args.expires_in.map(|time| time.as_secs()),
        "limits": Limits {
            calls_per_s: args.rate,
            burst: args.burst,
            concurrency: args.concurrency,
            payload_kib: args.payload_kib,
        },
    });
    let response = client
        .send(client.request(Method::POST, &["keys"]).json(&body))
        .await?;
    show_token(&client, &args.client, &response.body)
}

async fn rotate(args: RotateKeyArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let body = json!({ "grace_s": args.grace.as_ref().map_or(0, Duration::as_secs) });
    let path = ["keys", args.name.as_str(), "rotate"];
    let response = client
        .send(client.request(Method::POST, &path).json(&body))
        .await?;
    show_token(&client, &args.client, &response.body)
}

/// Prints only the token on standard output, so that it can be redirected to a file or assigned to a
/// variable.
fn show_token(client: &Client, args: &ClientArgs, body: &[u8]) -> Result<(), Failure> {
    match args.output {
        Format::Json => output::json_text(body),
        Format::Table => {
            let new: NewToken = client.parse(body)?;
            message::print(
                "this token is shown only once; pass it as OPRC_KEY or in the header `Authorization: Bearer`:",
            );
            output::line(&new.token)
        }
    }
}

async fn list(args: ClientArgs) -> Result<(), Failure> {
    let client = Client::new(&args)?;
    let keys: Keys = client.parse(&client.get(&["keys"], &[]).await?.body)?;
    if args.output == Format::Json {
        return output::json(&keys);
    }
    output::line(&table(&keys.items))
}

fn table(keys: &[Key]) -> String {
    let rows = keys.iter().map(|key| {
        let expires = key.expires_at_ms.map_or_else(|| "never".to_owned(), expiry);
        let tokens: Vec<_> = key.tokens.iter().map(TokenInfo::to_string).collect();
        let limits = key.limits.to_string();
        [
            key.name.clone(),
            key.scopes.join(" "),
            limits,
            age(key.created_at_ms),
            expires,
            tokens.join(" "),
        ]
    });
    output::table(
        ["name", "scopes", "limits", "age", "expires", "tokens"],
        rows,
    )
}

async fn confirm(args: KeyNameArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let path = ["keys", args.name.as_str(), "confirm"];
    let response = client.send(client.request(Method::POST, &path)).await?;
    match args.client.output {
        Format::Json => output::json_text(&response.body),
        Format::Table => {
            let Key { name, scopes, .. } = client.parse(&response.body)?;
            output::line(&format!(
                "confirmed {name}, which allows {}",
                scopes.join(" ")
            ))
        }
    }
}

async fn revoke(args: RevokeKeyArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let name = &args.name;
    let scopes = match scopes(&client, name).await {
        Err(failure) if args.remove_classes => return Err(failure),
        // only a hint needs them, which must not prevent the revocation
        scopes => scopes.unwrap_or_default(),
    };
    let deployable = scopes.deployable_classes();
    if args.remove_classes && deployable.is_none() {
        return Err(Failure::Usage(format!(
            "{name} is NOT revoked: it can deploy all classes, so --remove-classes would stop all of them; \
             repeat without the flag, and see `oprc cluster audit --by key:{name}`"
        )));
    }
    // first, so that the key cannot deploy the classes again
    client
        .send(client.request(Method::DELETE, &["keys", name.as_str()]))
        .await?;
    let report = |line: String| match args.client.output {
        Format::Table => output::line(&line),
        Format::Json => Ok(()),
    };
    report(format!("revoked {name}"))?;
    let mut document = json!({ "name": name.as_str() });
    match deployable {
        Some(patterns) if args.remove_classes => {
            let incomplete = |failure: Failure| {
                let patterns = patterns.patterns.join(", ");
                let state = format!(
                    "{name} is revoked, but its classes ({patterns}) may still run; stop each with `oprc class read-only CLASS on` and `oprc rm CLASS`"
                );
                Failure::operation(state, failure)
            };
            let mut classes = classes::names(&client).await.map_err(incomplete)?;
            classes.retain(|class| patterns.contain(class));
            for class in &classes {
                // so that the next deployment does not run the timers and messages of the thief
                let read_only = client.request(Method::PUT, &["classes", class, "read-only"]);
                for request in [
                    read_only,
                    client.request(Method::DELETE, &["classes", class]),
                ] {
                    client.send(request).await.map_err(incomplete)?;
                }
                report(format!(
                    "removed {class}; its next deployment brings its objects back, read-only"
                ))?;
            }
            document["removed_classes"] = json!(classes);
        }
        Some(patterns) if patterns.patterns.is_empty() => {}
        _ => message::print(&format!(
            "code that this key has deployed still runs: `oprc cluster audit --by key:{name}` shows it; `oprc class read-only CLASS on` and `oprc rm CLASS` stop it"
        )),
    }
    match args.client.output {
        Format::Table => Ok(()),
        Format::Json => output::json(&document),
    }
}

/// The scopes of a key. An unknown key has none.
async fn scopes(client: &Client, name: &KeyName) -> Result<Scopes, Failure> {
    let keys: Keys = client.parse(&client.get(&["keys"], &[]).await?.body)?;
    let key = keys.items.iter().filter(|key| key.name == name.as_str());
    let words = key.flat_map(|key| &key.scopes).map(String::as_str);
    Ok(Scopes::from_words(words))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::clock::now_ms;

    #[test]
    fn keys_are_listed_with_limits_and_times() {
        const DAY_MS: u64 = 86_400_000;
        let now_ms = now_ms();
        let keys = json!([
            { "name": "shop", "scopes": ["invoke:Order", "read:Shop*"], "created_at_ms": now_ms - 3 * DAY_MS,
              "expires_at_ms": now_ms + 91 * DAY_MS - 60_000, "tokens": [{ "id": "0011" }, { "id": "0022" }],
              "limits": { "calls_per_s": 100, "burst": 200, "concurrency": 20, "payload_kib": 64 } },
            { "name": "slow", "scopes": ["read"], "created_at_ms": now_ms - 3 * DAY_MS, "expires_at_ms": 1,
              "tokens": [{ "id": "0033", "unconfirmed": true }], "limits": { "calls_per_s": 5 } },
            { "name": "root", "scopes": ["admin"], "created_at_ms": now_ms - 3 * DAY_MS, "tokens": [] },
        ]);
        insta::assert_snapshot!(table(&serde_json::from_value::<Vec<Key>>(keys).unwrap()));
    }
}
