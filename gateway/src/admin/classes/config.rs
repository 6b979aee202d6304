//! `/classes/{class}/config` and `/classes/{class}/secrets`: lists and changes what the code of a
//! class reads as its configuration. No response contains a secret.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::catalog::{ConfigEntry, ConfigValue};
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::limits::{CONFIG_BYTES_MAX, CONFIG_VALUES_MAX};
use oprc_types::wire::{ChangeConfig, ReadConfig};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::admin::requests::{await_revision, send};
use crate::audit::change_catalog;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, JsonText, Listing, Path};

/// Maximum size of a request body. JSON can need several bytes for a character.
pub(crate) const BODY_BYTES_MAX: usize = 8 * CONFIG_BYTES_MAX;

/// Maximum of entries in a request body. A change can remove all values, and set as many others.
const ENTRIES_MAX: usize = 2 * CONFIG_VALUES_MAX;

/// A value that is not secret.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = ConfigValue)]
pub struct ValueDocument {
    pub name: String,
    pub value: String,
    /// When the value was set, in milliseconds since the Unix epoch; null if it is from the
    /// manifest.
    pub changed_at_ms: Option<u64>,
}

/// A secret, without its value.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Secret)]
pub struct SecretDocument {
    pub name: String,
    /// When the secret was set, in milliseconds since the Unix epoch.
    pub changed_at_ms: u64,
    /// Identifies the key that encrypts the secret.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub key_id: String,
}

/// List the configuration of a class, ordered by name
#[utoipa::path(get, path = "/api/v1/classes/{class}/config", operation_id = "listConfig",
    responses((status = 200, description = "All values.", body = Listing<ValueDocument>)))]
pub(crate) async fn values(
    context: Context,
    Path(class): Path<ClassName>,
) -> Result<Json<Listing<ValueDocument>>> {
    let value = |entry: ConfigEntry| match entry.value {
        Some(ConfigValue::Text(value)) => Some(ValueDocument {
            name: entry.name,
            value,
            changed_at_ms: Some(entry.changed_at_ms).filter(|ms| *ms > 0),
        }),
        _ => None,
    };
    let entries = read(&context, &class).await?.into_iter();
    Ok(Json(Listing::complete(entries.filter_map(value).collect())))
}

/// List the secrets of a class without their values
#[utoipa::path(get, path = "/api/v1/classes/{class}/secrets", operation_id = "listSecrets",
    responses((status = 200, description = "All secrets.", body = Listing<SecretDocument>)))]
pub(crate) async fn secrets(
    context: Context,
    Path(class): Path<ClassName>,
) -> Result<Json<Listing<SecretDocument>>> {
    let secret = |entry: ConfigEntry| match entry.value {
        Some(ConfigValue::Secret(secret)) => Some(SecretDocument {
            name: entry.name,
            changed_at_ms: entry.changed_at_ms,
            key_id: format!("{:016x}", secret.key_id),
        }),
        _ => None,
    };
    let entries = read(&context, &class).await?.into_iter();
    let items = entries.filter_map(secret).collect();
    Ok(Json(Listing::complete(items)))
}

async fn read(context: &Context, class: &ClassName) -> Result<Vec<ConfigEntry>> {
    let class = class.to_string();
    let op = ReadConfig { class };
    let read = send(context, Target::Catalog, op).await?;
    Ok(read.items)
}

/// Set or remove values of a class's configuration
#[utoipa::path(patch, path = "/api/v1/classes/{class}/config", operation_id = "changeConfig",
    request_body(content = BTreeMap<String, Option<String>>, description = "The new values by name; null removes one."),
    responses((status = 204, description = "The change has taken effect.")))]
pub(crate) async fn set_values(
    context: Context,
    Path(class): Path<ClassName>,
    JsonText(body): JsonText,
) -> Result<StatusCode> {
    change(&context, &class, &body, false).await
}

/// Set or remove secrets of a class
#[utoipa::path(patch, path = "/api/v1/classes/{class}/secrets", operation_id = "changeSecrets",
    request_body(content = BTreeMap<String, Option<String>>, description = "The new values by name; null removes one."),
    responses((status = 204, description = "The change has taken effect.")))]
pub(crate) async fn set_secrets(
    context: Context,
    Path(class): Path<ClassName>,
    JsonText(body): JsonText,
) -> Result<StatusCode> {
    change(&context, &class, &body, true).await
}

async fn change(
    context: &Context,
    class: &ClassName,
    body: &[u8],
    secret: bool,
) -> Result<StatusCode> {
    let mut change = ChangeConfig {
        class: class.to_string(),
        secret,
        scopes: context.caller.deployment_scopes(),
        ..ChangeConfig::default()
    };
    for (name, value) in parse(body)? {
        match value {
            Some(text) => change.set.push(ConfigEntry {
                name,
                value: Some(ConfigValue::Text(text)),
                changed_at_ms: 0,
            }),
            None => change.removed.push(name),
        }
    }
    let changed = change_catalog(context, change, Idempotency::None).await?;
    await_revision(context, changed.revision, None).await;
    Ok(StatusCode::NO_CONTENT)
}

/// The new values by name; `None` removes one.
fn parse(body: &[u8]) -> Result<BTreeMap<String, Option<String>>> {
    let changes: BTreeMap<_, _> = serde_json::from_slice(body).map_err(|error| {
        // the parser's message can contain a secret
        let at = format!("line {}, column {}", error.line(), error.column());
        ApiError::invalid(format!(
            "the request body is not an object of strings: {at}"
        ))
        .hint("send {\"NAME\": \"value\", ...}; null removes a name")
    })?;
    if changes.len() > ENTRIES_MAX {
        let detail = format!("the request changes more than {ENTRIES_MAX} names");
        return Err(ApiError::new(Code::PayloadTooLarge, detail));
    }
    Ok(changes)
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
    fn too_many_entries_are_rejected() {
        let body = |count: usize| {
            let entries: Vec<_> = (0..count).map(|n| format!("\"A{n}\": null")).collect();
            format!("{{{}}}", entries.join(","))
        };
        let changes = parse(body(ENTRIES_MAX).as_bytes()).unwrap();
        assert_eq!(changes.len(), ENTRIES_MAX);

        let error = parse(body(ENTRIES_MAX + 1).as_bytes()).unwrap_err();
        assert_eq!(error.problem().kind(), Code::PayloadTooLarge);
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
