//! `/classes/{class}/config` and `/classes/{class}/secrets`: lists and changes what the code of a class reads as its
//! configuration. No response contains a secret.

use std::collections::BTreeMap;
use std::fmt;

use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::catalog::{ConfigEntry, ConfigValue};
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::limits::{CONFIG_BYTES_MAX, CONFIG_VALUES_MAX};
use oprc_types::wire::{Answer, ChangeConfig, ClassAddress, Op, Revision};
use schemars::JsonSchema;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserializer as _, Serialize};

use crate::handlers::audit::change_catalog;
use crate::handlers::page_json::Listing;
use crate::http::api_error::ApiError;
use crate::http::request::body::RequestBody;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, empty, json};

/// Maximum size of a request body. JSON can need several bytes for a character.
const BODY_BYTES_MAX: usize = 8 * CONFIG_BYTES_MAX;
/// Maximum of entries in a request body. A change can remove all values, and set as many others.
const ENTRIES_MAX: usize = 2 * CONFIG_VALUES_MAX;

/// A value that is not secret.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ConfigValue")]
pub(crate) struct ValueDocument {
    name: String,
    value: String,
    /// When the value was set, in milliseconds since the Unix epoch; null if it is from the manifest.
    changed_at_ms: Option<u64>,
}

/// A secret, without its value.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Secret")]
pub(crate) struct SecretDocument {
    name: String,
    /// When the secret was set, in milliseconds since the Unix epoch.
    changed_at_ms: u64,
    /// Identifies the key that encrypts the secret.
    #[schemars(regex(pattern = "^[0-9a-f]{16}$"))]
    key_id: String,
}

/// `GET .../config`: all values, ordered by name.
pub(crate) async fn list_values(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let value = |entry: ConfigEntry| match entry.value {
        Some(ConfigValue::Text(value)) => {
            let changed_at_ms = Some(entry.changed_at_ms).filter(|ms| *ms > 0);
            Some(ValueDocument {
                name: entry.name,
                value,
                changed_at_ms,
            })
        }
        _ => None,
    };
    let items = read(context, class)
        .await?
        .into_iter()
        .filter_map(value)
        .collect();
    Ok(json(StatusCode::OK, &Listing::complete(items))?)
}

/// `GET .../secrets`: the names of all secrets, in order.
pub(crate) async fn list_secrets(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let secret = |entry: ConfigEntry| match entry.value {
        Some(ConfigValue::Secret(secret)) => Some(SecretDocument {
            name: entry.name,
            changed_at_ms: entry.changed_at_ms,
            key_id: format!("{:016x}", secret.key_id),
        }),
        _ => None,
    };
    let items = read(context, class)
        .await?
        .into_iter()
        .filter_map(secret)
        .collect();
    Ok(json(StatusCode::OK, &Listing::complete(items))?)
}

async fn read(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<Vec<ConfigEntry>, ApiError> {
    Query::parse(context.query(), &[])?;
    let deadline = context.deadline.at;
    context
        .state
        .load_catalog(deadline)
        .await?
        .check_class_config()?;
    let operation = |_| {
        Op::ReadConfig(ClassAddress {
            class: class.as_str().to_owned(),
        })
    };
    match context
        .state
        .call_admitted(Target::Catalog, deadline, Idempotency::Natural, operation)
        .await?
    {
        Answer::Config(read) => Ok(read.items),
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// `PATCH .../config`.
pub(crate) async fn change_values(
    context: &RequestContext<'_>,
    class: &ClassName,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    change(context, class, body, false).await
}

/// `PATCH .../secrets`.
pub(crate) async fn change_secrets(
    context: &RequestContext<'_>,
    class: &ClassName,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    change(context, class, body, true).await
}

/// Changes the configuration. Responds once this gateway has the new revision of the class, so that the client's next call reads
/// the new configuration.
async fn change(
    context: &RequestContext<'_>,
    class: &ClassName,
    body: RequestBody,
    secret: bool,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let body = context.read_json(body, BODY_BYTES_MAX).await?;
    let changes = parse(&body.bytes)?;
    let deadline = context.deadline.at;
    context
        .state
        .load_catalog(deadline)
        .await?
        .check_class_config()?;
    let mut change = ChangeConfig {
        class: class.as_str().to_owned(),
        secret,
        deployable: context.caller.deployable_classes(),
        scopes: context.caller.deployment_scopes(),
        ..ChangeConfig::default()
    };
    for (name, value) in changes {
        match value {
            Some(text) => {
                let value = Some(ConfigValue::Text(text));
                change.set.push(ConfigEntry {
                    name,
                    value,
                    changed_at_ms: 0,
                });
            }
            None => change.removed.push(name),
        }
    }
    let answer = change_catalog(
        context,
        Op::ChangeConfig(change),
        deadline,
        Idempotency::None,
    )
    .await?;
    let Answer::ConfigChanged(Revision { revision }) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    if !context
        .state
        .wait_for_revision(revision, None, deadline)
        .await
    {
        tracing::warn!(%class, "this gateway has not received the new configuration yet");
    }
    Ok(empty(StatusCode::NO_CONTENT))
}

/// The new values by name; `None` removes one.
fn parse(body: &[u8]) -> Result<BTreeMap<String, Option<String>>, ApiError> {
    let mut changes = ChangeCollector::default();
    let mut parser = serde_json::Deserializer::from_slice(body);
    let parsed = parser.deserialize_map(&mut changes);
    if changes.entries > ENTRIES_MAX {
        let detail = format!("the request changes more than {ENTRIES_MAX} names");
        return Err(ApiError::new(Code::PayloadTooLarge, detail));
    }
    parsed.and_then(|()| parser.end()).map_err(|error| {
        // the parser's message can contain a secret
        let place = format!("line {}, column {}", error.line(), error.column());
        ApiError::invalid(format!(
            "the request body is not an object of texts: {place}"
        ))
        .hint("send {\"NAME\": \"value\", ...}; null removes a name")
    })?;
    Ok(changes.by_name)
}

/// Collects the entries of a body, and stops after the first one beyond [`ENTRIES_MAX`]. A body has room for 50,000, which
/// would occupy a worker for tens of milliseconds.
#[derive(Default)]
struct ChangeCollector {
    by_name: BTreeMap<String, Option<String>>,
    /// Includes repeated names.
    entries: usize,
}

impl<'de> Visitor<'de> for &mut ChangeCollector {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of texts")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some((name, value)) = map.next_entry()? {
            self.entries += 1;
            if self.entries > ENTRIES_MAX {
                return Err(A::Error::custom("too many entries"));
            }
            self.by_name.insert(name, value);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn null_removes_a_name() {
        let changes = parse(br#"{"A": "1", "B": null}"#).unwrap();
        assert_eq!(
            (changes["A"].as_deref(), changes["B"].as_deref()),
            (Some("1"), None)
        );
    }

    #[test]
    fn parsing_stops_past_the_limit_on_entries() {
        let body = |count: usize, end: &str| {
            let entries: Vec<_> = (0..count).map(|n| format!("\"A{n}\": null")).collect();
            format!("{{{}{end}", entries.join(","))
        };
        let changes = parse(body(ENTRIES_MAX, "}").as_bytes()).unwrap();
        assert_eq!(changes.len(), ENTRIES_MAX);
        for end in ["}", ", not parsed"] {
            let error = parse(body(ENTRIES_MAX + 1, end).as_bytes()).unwrap_err();
            assert_eq!(error.problem().kind(), Code::PayloadTooLarge);
        }
    }

    #[test]
    fn error_does_not_repeat_a_value() {
        for body in [
            r#"{"A": 12345}"#,
            r#"{"A": ["12345"]}"#,
            r#""12345""#,
            "12345",
            r#"{"A": "12345"#,
            "{} 12345",
        ] {
            let error = parse(body.as_bytes()).unwrap_err();
            assert!(
                !error.problem().to_string().contains("12345"),
                "{}",
                error.problem()
            );
        }
    }
}
