//! `GET /audit`: lists the records of the audit log.

use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::error::Code;
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{Answer, AuditPage, AuditRecord, Op, ReadAuditLog};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::record::is_supported;
use crate::handlers::classes::hex;
use crate::handlers::page_json::Listing;
use crate::http::api_error::ApiError;
use crate::http::request::page_token::ListingKind;
use crate::http::request::query_params::{Page, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

const PARAMETERS: &[&str] = &[
    "limit", "cursor", "order", "after", "since_ms", "class", "caller",
];

/// An operation of an administrator or deployer that has changed the cluster. Members that do not apply are absent.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "AuditRecord")]
pub(crate) struct AuditRecordDocument {
    /// Counts the records of the cluster from 1.
    number: u64,
    /// Milliseconds since the Unix epoch; never less than in the record before.
    at_ms: u64,
    /// The authenticated client, such as `key:ci` or `jwt:alice`; null without authentication.
    caller: Option<String>,
    /// The address of the client.
    address: Option<String>,
    /// The address of the gateway that has received the request.
    gateway: Option<String>,
    /// The name of the operation, such as `deploy` or `revoke-key`.
    operation: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    class: Option<String>,
    /// The object, whose turn was held.
    #[serde(skip_serializing_if = "Option::is_none")]
    object: Option<String>,
    /// The name of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The id of the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    /// The version of the class that the operation has deployed.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// SHA-256 of its component.
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
    /// Further properties of the operation, such as the `scopes` of a key or the `percent` of a canary.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Map<String, Value>>")]
    details: Option<Box<RawValue>>,
}

impl From<AuditRecord> for AuditRecordDocument {
    fn from(record: AuditRecord) -> Self {
        let AuditRecord {
            number,
            at_ms,
            operation,
            version,
            digest,
        } = record;
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        Self {
            number,
            at_ms,
            caller: text(operation.initiator.caller),
            address: text(operation.initiator.address),
            gateway: text(operation.initiator.gateway),
            operation: operation.name,
            class: text(operation.class),
            object: text(operation.object),
            key: text(operation.key),
            host: Some(operation.host)
                .filter(|host| *host > 0)
                .map(|host| NodeId(host).to_string()),
            version: Some(version).filter(|version| *version > 0),
            digest: text(hex(&digest)),
            details: serde_json::from_str(&operation.details).ok(),
        }
    }
}

/// `GET /audit`.
pub(crate) async fn list(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(context.query(), PARAMETERS)?;
    let page = Page::from_query(&query, ListingKind::AuditRecord)?;
    let mut read = parse(&query)?;
    if !page.after.is_empty() {
        let position = page.after.parse();
        let position =
            position.map_err(|_| ApiError::invalid("the cursor is not from this listing"))?;
        continue_after(&mut read, position);
    }
    if !is_supported(context).await? {
        let detail = "some hosts run an older version, which does not know the audit log";
        return Err(ApiError::new(Code::Unavailable, detail).hint("upgrade all hosts first"));
    }
    let mut items: Vec<AuditRecordDocument> = Vec::new();
    loop {
        read.limit = (page.limit - items.len()) as u32;
        let AuditPage {
            items: found,
            position,
            more,
        } = read_page(context, &read).await?;
        items.extend(found.into_iter().map(AuditRecordDocument::from));
        if !more || items.len() == page.limit {
            let listing = Listing::page(ListingKind::AuditRecord, items, more, |_| {
                position.to_string()
            });
            return Ok(json(StatusCode::OK, &listing)?);
        }
        continue_after(&mut read, position);
    }
}

/// The records that the query selects.
fn parse(query: &Query<'_>) -> Result<ReadAuditLog, ApiError> {
    let newest_first = match query.one("order")? {
        None | Some("oldest") => false,
        Some("newest") => true,
        Some(_) => {
            return Err(ApiError::invalid(
                "query parameter order must be oldest or newest",
            ));
        }
    };
    let class = query.one("class")?.map(ClassName::parse).transpose()?;
    Ok(ReadAuditLog {
        after: query.number("after")?.unwrap_or_default(),
        since_ms: query.number("since_ms")?.unwrap_or_default(),
        newest_first,
        class: class.map_or_else(String::new, |class| class.as_str().to_owned()),
        caller: query.one("caller")?.unwrap_or_default().to_owned(),
        ..ReadAuditLog::default()
    })
}

/// Continues with the records that follow the one with the number `position`, in the order of the request.
fn continue_after(read: &mut ReadAuditLog, position: u64) {
    if read.newest_first {
        read.before = position;
    } else {
        read.after = read.after.max(position);
    }
}

async fn read_page(
    context: &RequestContext<'_>,
    read: &ReadAuditLog,
) -> Result<AuditPage, ApiError> {
    let operation = |_| Op::ReadAuditLog(read.clone());
    match context
        .state
        .call_admitted(
            Target::Catalog,
            context.deadline.at,
            Idempotency::Natural,
            operation,
        )
        .await?
    {
        Answer::AuditLog(page) => Ok(page),
        _ => Err(ApiError::unexpected_answer()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::wire::AuditedOperation;
    use serde_json::json;

    #[test]
    fn document_omits_what_does_not_apply() {
        let operation = AuditedOperation {
            name: "create-key".into(),
            key: "ci".into(),
            details: r#"{"scopes":["read"]}"#.into(),
            ..AuditedOperation::default()
        };
        let record = AuditRecord {
            number: 7,
            at_ms: 5,
            operation,
            ..AuditRecord::default()
        };
        let document = serde_json::to_value(AuditRecordDocument::from(record)).unwrap();
        let expected = json!({
            "number": 7, "at_ms": 5, "caller": null, "address": null, "gateway": null,
            "operation": "create-key", "key": "ci", "details": { "scopes": ["read"] },
        });
        assert_eq!(document, expected);
    }

    #[test]
    fn query_selects_records() {
        let parse = |text: &str| parse(&Query::parse(Some(text), PARAMETERS).unwrap());
        let read = parse("order=newest&after=5&since_ms=6&class=A&caller=key:ci").unwrap();
        let expected = ReadAuditLog {
            after: 5,
            since_ms: 6,
            newest_first: true,
            class: "A".into(),
            caller: "key:ci".into(),
            ..ReadAuditLog::default()
        };
        assert_eq!(read, expected);
        assert!(!parse("order=oldest").unwrap().newest_first);
        for invalid in ["order=new", "class=1", "class=", "after=x"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
