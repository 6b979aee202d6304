//! `oprc key`: manages API keys.

use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand};
use oprc_gateway::documents::{
    CreateKeyRequest, KeyDocument, LimitsDocument, Listing, TokenDocument,
};
use oprc_types::access::{Scope, Scopes};
use oprc_types::id::KeyName;
use oprc_types::limits::{BURST, CONCURRENCY, LimitSetting, PAYLOAD_KIB, RATE};
use reqwest::Method;
use serde_json::json;

use crate::arguments::duration;
use crate::client::{Client, ClientArgs, Remote, class_names};
use crate::failure::{Failure, Result};
use crate::server::authentication::new_token;
use crate::terminal::relative_time::{age, expiry};
use crate::terminal::{message, output};

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Create a key and print its token, which is shown only once
    Create(Remote<CreateKeyArgs>),
    /// List the keys
    Ls(ClientArgs),
    /// Replace the token of a key and print the new one, which is shown only once
    Rotate(Remote<RotateKeyArgs>),
    /// Make a key valid that was created while the gateway ran without --auth
    ///
    /// `oprc key ls` marks these keys as unconfirmed. Anyone who could reach the gateway may have
    /// created these keys.
    Confirm(Remote<KeyNameArgs>),
    /// Revoke a key; it stops working within a second
    Revoke(Remote<RevokeKeyArgs>),
    /// Print a new token for --root-key-file without sending a request
    Token,
}

/// `oprc key create`.
#[derive(Debug, Args)]
pub(crate) struct CreateKeyArgs {
    /// Name of the key
    pub(crate) name: KeyName,
    /// What the key allows: read, call, write, deploy, http, metrics or admin; can be repeated
    ///
    /// `call` runs methods; `write` can also write objects directly.
    /// `read:Counter` is limited to one class, `read:Shop*` to the classes
    /// whose names begin with Shop. `http:https://api.example.com` lets the classes that the key
    /// deploys send requests there.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', required = true, value_parser = scope)]
    pub(crate) scopes: Vec<String>,
    /// Time after which the key expires, such as 12h or 90d [default: never]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) expires_in: Option<Duration>,
    /// Maximum rate of calls at each gateway [default: no limit]
    #[arg(long, value_name = "CALLS_PER_S", value_parser = up_to(RATE))]
    pub(crate) rate: Option<u64>,
    /// Maximum burst of calls after a pause [default: the calls of one second]
    #[arg(long, value_name = "CALLS", requires = "rate", value_parser = up_to(BURST))]
    pub(crate) burst: Option<u64>,
    /// Maximum number of concurrent calls at each gateway [default: no limit]
    #[arg(long, value_name = "CALLS", value_parser = up_to(CONCURRENCY))]
    pub(crate) concurrency: Option<u64>,
    /// Maximum body of a call, in KiB [default: the limit of the class]
    #[arg(long, value_name = "KIB", value_parser = up_to(PAYLOAD_KIB))]
    pub(crate) payload_kib: Option<u64>,
}

/// `oprc key rotate`.
#[derive(Debug, Args)]
pub(crate) struct RotateKeyArgs {
    /// Name of the key
    pub(crate) name: KeyName,
    /// Time during which the old token stays valid, such as 1h [default: none]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) grace: Option<Duration>,
}

/// `oprc key revoke`.
#[derive(Debug, Args)]
pub(crate) struct RevokeKeyArgs {
    /// Name of the key
    pub(crate) name: KeyName,
    /// Also stop the code of a stolen key: remove all classes that the key can deploy
    ///
    /// The objects of these classes are kept, and are available when you deploy the classes again.
    /// The classes are then read-only, until `oprc class read-only CLASS off`. This flag is refused
    /// for a key that can deploy all classes.
    #[arg(long)]
    pub(crate) remove_classes: bool,
}

/// `oprc key confirm`.
#[derive(Debug, Args)]
pub(crate) struct KeyNameArgs {
    /// Name of the key
    pub(crate) name: KeyName,
}

pub(crate) async fn run(command: KeyCommand) -> Result<()> {
    match command {
        KeyCommand::Create(command) => command.run(create).await,
        KeyCommand::Ls(client) => client.run(list).await,
        KeyCommand::Rotate(command) => command.run(rotate).await,
        KeyCommand::Confirm(command) => command.run(confirm).await,
        KeyCommand::Revoke(command) => command.run(revoke).await,
        KeyCommand::Token => output::line(new_token()?.reveal()),
    }
}

async fn create(client: &Client, args: CreateKeyArgs) -> Result<()> {
    let body = CreateKeyRequest {
        name: args.name.to_string(),
        scopes: args.scopes,
        expires_in_s: args.expires_in.map(|time| time.as_secs()),
        limits: Some(LimitsDocument {
            rate: args.rate,
            burst: args.burst,
            concurrency: args.concurrency,
            payload_kib: args.payload_kib,
        }),
    };
    client.post(&["keys"]).json(&body).show(show_token).await
}

async fn rotate(client: &Client, args: RotateKeyArgs) -> Result<()> {
    let body = json!({ "grace_s": args.grace.unwrap_or_default().as_secs() });
    let request = client.post(&["keys", args.name.as_str(), "rotate"]);
    request.json(&body).show(show_token).await
}

/// Standard output gets only the token, so that it can be redirected to a file or assigned to a
/// variable.
fn show_token(key: KeyDocument) -> String {
    message::print(
        "this token is shown only once; pass it as OPRC_KEY or in the header `Authorization: Bearer`:",
    );
    key.token.unwrap_or_default()
}

async fn list(client: &Client) -> Result<()> {
    let keys: Listing<_> = client.get(&["keys"]).read().await?;
    client.print(&keys, &table(&keys.items))
}

fn table(keys: &[KeyDocument]) -> String {
    let token = |token: &TokenDocument| {
        let mark = token.unconfirmed.then_some(" (unconfirmed)");
        format!("{}{}", token.id, mark.unwrap_or_default())
    };
    let rows = keys.iter().map(|key| {
        [
            key.name.clone(),
            key.scopes.join(" "),
            limits(&key.limits),
            age(key.created_at_ms),
            key.expires_at_ms.map_or_else(|| "never".to_owned(), expiry),
            key.tokens.iter().map(token).collect::<Vec<_>>().join(" "),
        ]
    });
    let header = ["name", "scopes", "limits", "age", "expires", "tokens"];
    output::table(header, rows)
}

fn limits(of: &LimitsDocument) -> String {
    let rate = of.rate.map(|calls| match of.burst {
        Some(burst) => format!("{calls}/s (burst {burst})"),
        None => format!("{calls}/s"),
    });
    let concurrency = of.concurrency.map(|calls| format!("{calls} concurrent"));
    let payload = of.payload_kib.map(|kib| format!("{kib} KiB"));
    let limits: Vec<_> = [rate, concurrency, payload].into_iter().flatten().collect();
    output::list_or(&limits, "none")
}

async fn confirm(client: &Client, KeyNameArgs { name }: KeyNameArgs) -> Result<()> {
    let request = client.post(&["keys", name.as_str(), "confirm"]);
    let text = |it: KeyDocument| format!("confirmed {name}, which allows {}", it.scopes.join(" "));
    request.show(text).await
}

async fn revoke(client: &Client, args: RevokeKeyArgs) -> Result<()> {
    let name = &args.name;
    let scopes = match scopes(client, name).await {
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
    client.delete(&["keys", name.as_str()]).send().await?;
    let report = |line: String| client.report(&line);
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
            let mut classes = class_names(client).await.map_err(incomplete)?;
            classes.retain(|class| patterns.contain(class));
            for class in &classes {
                // so that the next deployment does not run the timers and messages of the thief
                let read_only = client.request(Method::PUT, &["classes", class, "read-only"]);
                for request in [read_only, client.delete(&["classes", class])] {
                    request.send().await.map_err(incomplete)?;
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
    if client.prints_json {
        output::json(&document)?;
    }
    Ok(())
}

/// The scopes of a key. An unknown key has none.
async fn scopes(client: &Client, name: &KeyName) -> Result<Scopes> {
    let keys: Listing<KeyDocument> = client.get(&["keys"]).read().await?;
    let key = keys.items.iter().filter(|key| key.name == name.as_str());
    let words = key.flat_map(|key| &key.scopes).map(String::as_str);
    Ok(Scopes::from_words(words))
}

fn scope(text: &str) -> Result<String, String> {
    Scope::parse(text)
        .map(|scope| scope.to_string())
        .map_err(|error| error.to_string())
}

/// Accepts the numbers from 1 to the cap of `setting`.
fn up_to(setting: LimitSetting) -> RangedU64ValueParser {
    RangedU64ValueParser::new().range(1..=setting.cap)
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
            { "name": "shop", "scopes": ["write:Order", "read:Shop*"], "created_at_ms": now_ms - 3 * DAY_MS,
              "expires_at_ms": now_ms + 91 * DAY_MS - 60_000, "tokens": [{ "id": "0011" }, { "id": "0022" }],
              "limits": { "rate": 100, "burst": 200, "concurrency": 20, "payload_kib": 64 } },
            { "name": "slow", "scopes": ["read"], "created_at_ms": now_ms - 3 * DAY_MS, "expires_at_ms": 1,
              "tokens": [{ "id": "0033", "unconfirmed": true }], "limits": { "rate": 5 } },
            { "name": "root", "scopes": ["admin"], "created_at_ms": now_ms - 3 * DAY_MS, "tokens": [], "limits": {} },
        ]);
        insta::assert_snapshot!(table(&serde_json::from_value::<Vec<_>>(keys).unwrap()));
    }
}
