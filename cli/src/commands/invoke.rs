//! `oprc invoke`: calls a method or a function and prints its result.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::{async_invocation, input_file};
use crate::args::{Format, InvokeArgs};
use crate::client::{Client, JSON, OCTETS};
use crate::consistency::Consistency;
use crate::failure::Failure;
use crate::object_address::Source;
use crate::{message, output};

pub(crate) async fn run(args: InvokeArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let class = args.address.class.as_str();
    let method = args.method.as_str();
    let media_type = if args.raw { OCTETS } else { JSON };
    let request = match &args.address.object {
        Some(object) => {
            let path = [
                "classes",
                class,
                "objects",
                object.as_str(),
                "invoke",
                method,
            ];
            client.request_as(Method::POST, &path, media_type)
        }
        None => client.request_as(
            Method::POST,
            &["classes", class, "functions", method],
            media_type,
        ),
    };
    let query = args.consistency.map(Consistency::query);
    let mut request = request
        .query(query.as_slice())
        .header(CONTENT_TYPE, media_type);
    if let Some(key) = &args.idempotency_key {
        request = request.header("Idempotency-Key", key);
    } else if args.address.object.is_some() && args.client.server.all().len() > 1 {
        // With a key, the call can be repeated at the next server if one fails.
        request = request.header(
            "Idempotency-Key",
            format!("{:032x}", rand::random::<u128>()),
        );
    }
    if let Some(timeout) = args.timeout {
        request = request.header(
            "X-Request-Timeout-Ms",
            timeout.as_millis().max(1).to_string(),
        );
    }
    if args.asynchronous {
        request = request.header("Prefer", "respond-async");
    }
    if let Some(payload) = args.payload.as_deref() {
        request = request.body(input_file::read(Source::payload(payload))?);
    }
    let response = client.send(request).await;
    let response = response.map_err(|failure| failure.of_object(args.address.object.as_ref()))?;
    if response.status == StatusCode::ACCEPTED {
        if !args.asynchronous && args.client.output == Format::Table {
            message::print("started a workflow; for its result: oprc call show --wait 1m ID");
        }
        return async_invocation::show_id(&client, args.client.output, &response);
    }
    output::note_staleness(args.client.output, args.consistency, &response);
    match args.client.output {
        Format::Table if !response.is_json() => output::raw(&response.body),
        Format::Json if !response.is_json() && !response.body.is_empty() => {
            output::json(&bytes_as_json(&response.body))
        }
        Format::Table | Format::Json => output::json_text(&response.body),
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
