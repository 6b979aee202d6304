//! `oprc invoke`: calls a method or a function and prints its result.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use oprc_gateway::documents::InvocationDocument;
use oprc_types::id::MethodName;
use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::arguments::address::{Address, Source};
use crate::arguments::consistency::Consistency;
use crate::arguments::{duration, input_file};
use crate::client::own_key::own_key;
use crate::client::{Client, JSON, OCTETS};
use crate::failure::Result;
use crate::terminal::output;

/// `oprc invoke`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc invoke Counter/alice increment '{\"by\": 5}'\n  oprc invoke Counter/alice value\n  \
    oprc invoke Echo echo - --raw < FILE"
)]
pub(crate) struct InvokeArgs {
    /// An object to call a method, or a class to call a function
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// Name of the method or function
    pub(crate) method: MethodName,
    /// Arguments as JSON; @FILE reads a file, - reads standard input
    #[arg(value_name = "JSON|@FILE|-", allow_negative_numbers = true)]
    pub(crate) payload: Option<String>,
    /// Send and receive bytes (application/octet-stream) instead of JSON
    #[arg(long)]
    pub(crate) raw: bool,
    /// Deduplicate the call: another call with the same key returns the first result
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: Option<String>,
    /// Deadline of the call, such as 5s or 500ms
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
    /// Return at once and print the id of the call, for `oprc work show --call`. The call of a
    /// workflow is always asynchronous
    #[arg(long = "async", conflicts_with = "consistency")]
    pub(crate) asynchronous: bool,
    /// Consistency of a read-only method's reads [default: the gateway's default]
    #[arg(long, value_name = "CONSISTENCY")]
    pub(crate) consistency: Option<Consistency>,
}

pub(crate) async fn run(client: &Client, args: InvokeArgs) -> Result<()> {
    let object = args.address.object.as_ref();
    let kind = object.map_or("functions", |_| "invoke");
    let media_type = if args.raw { OCTETS } else { JSON };
    let source = Source::payload(&args.payload.unwrap_or_default());
    let payload = if args.raw {
        input_file::read(source)?
    } else {
        input_file::text(source)?.into()
    };
    // With a key, the call can be repeated at the next server if one fails.
    let needs_key = object.is_some() && client.has_several_servers();
    let random_key = needs_key.then(own_key);
    let timeout_ms = args.timeout.map(|time| time.as_millis().max(1));
    let response = client
        .post(&args.address.path(&[kind, args.method.as_str()]))
        .query("consistency", args.consistency)
        .header("Idempotency-Key", args.idempotency_key.or(random_key))
        .header("X-Request-Timeout-Ms", timeout_ms)
        .header("Prefer", args.asynchronous.then_some("respond-async"))
        .accept(media_type)
        .body(media_type, payload)
        .send()
        .await
        .map_err(|failure| failure.of_object(object))?;
    if response.status == StatusCode::ACCEPTED {
        if !args.asynchronous {
            client.note("started a workflow; for its result: oprc work show --wait 1m --call ID");
        }
        return client.show(&response, |call: InvocationDocument| call.id);
    }
    client.note_staleness(args.consistency, &response);
    match response.header("content-type") {
        Some(given) if given.starts_with(JSON) => output::json_text(&response.body),
        _ if !client.prints_json => output::raw(&response.body),
        _ if response.body.is_empty() => output::json(&Value::Null),
        _ => output::json(&bytes_as_json(&response.body)),
    }
}

/// Bytes in the JSON form that fields have, too.
fn bytes_as_json(bytes: &[u8]) -> Value {
    json!({ "$base64": STANDARD.encode(bytes) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_encoded_as_base64() {
        assert_eq!(bytes_as_json(&[0, 255]), json!({ "$base64": "AP8=" }));
    }
}
