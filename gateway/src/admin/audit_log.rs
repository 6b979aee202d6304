//! `/audit`: lists the records of the audit log.

use oprc_mesh::cluster_client::Target;
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{AuditRecord, ReadAuditLog};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use super::requests::send;
use super::text::non_empty;
use crate::context::Context;
use crate::error::Result;
use crate::http::{Json, Listing, ListingKind, PageParams, Query, other_listing};

/// An operation of an administrator or deployer that has changed the cluster. Members that do not
/// apply are absent.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = AuditRecord)]
pub struct AuditRecordDocument {
    /// Counts the records of the cluster from 1.
    pub number: u64,
    /// Milliseconds since the Unix epoch; never less than in the record before.
    pub at_ms: u64,
    /// The authenticated client, such as `key:ci` or `jwt:alice`; null without authentication.
    pub caller: Option<String>,
    /// The address of the client.
    pub address: Option<String>,
    /// The address of the gateway that has received the request.
    pub gateway: Option<String>,
    /// The name of the operation, such as `deploy` or `revoke-key`.
    pub operation: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The object whose lock was changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// The name of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The id of the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The version of the class that the operation has deployed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// SHA-256 of its component.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Further properties of the operation, such as the `scopes` of a key or the `percent` of a
    /// canary.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub details: Option<Box<RawValue>>,
}

impl From<AuditRecord> for AuditRecordDocument {
    fn from(record: AuditRecord) -> Self {
        let operation = record.operation;
        Self {
            number: record.number,
            at_ms: record.at_ms,
            caller: non_empty(operation.initiator.caller),
            address: non_empty(operation.initiator.address),
            gateway: non_empty(operation.initiator.gateway),
            operation: operation.name,
            class: non_empty(operation.class),
            object: non_empty(operation.object),
            key: non_empty(operation.key),
            host: (operation.host > 0).then(|| NodeId(operation.host).to_string()),
            version: Some(record.version).filter(|version| *version > 0),
            digest: non_empty(hex::encode(&record.digest)),
            details: serde_json::from_str(&operation.details).ok(),
        }
    }
}

/// Which records to list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct AuditParams {
    /// Whether the oldest or the newest records come first; by default the oldest.
    #[param(inline)]
    order: Option<Order>,
    /// Only records with a higher number.
    after: Option<u64>,
    /// Only records from this time on, in milliseconds since the Unix epoch.
    since_ms: Option<u64>,
    /// Only operations that concern this class.
    #[param(pattern = "^[A-Za-z][A-Za-z0-9_-]{0,63}$")]
    class: Option<String>,
    /// Only operations of this client, such as `key:ci`. A name without a prefix selects both keys
    /// and subjects of JWTs.
    caller: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Order {
    Oldest,
    Newest,
}

impl AuditParams {
    fn to_read(&self) -> Result<ReadAuditLog> {
        self.class.as_deref().map(ClassName::parse).transpose()?;
        Ok(ReadAuditLog {
            after: self.after.unwrap_or_default(),
            since_ms: self.since_ms.unwrap_or_default(),
            newest_first: matches!(self.order, Some(Order::Newest)),
            class: self.class.clone().unwrap_or_default(),
            caller: self.caller.clone().unwrap_or_default(),
            ..ReadAuditLog::default()
        })
    }
}

/// Read the audit log
///
/// Returns which operations of administrators and deployers have changed the cluster, who requested
/// them, and from where. Calls and writes of objects are not recorded.
#[utoipa::path(get, path = "/api/v1/audit", operation_id = "readAuditLog", params(PageParams, AuditParams),
    responses((status = 200, description = "A page.", body = Listing<AuditRecordDocument>)))]
pub(crate) async fn list(
    context: Context,
    Query(page): Query<PageParams>,
    Query(selection): Query<AuditParams>,
) -> Result<Json<Listing<AuditRecordDocument>>> {
    let kind = ListingKind::AuditRecord;
    let page = page.page(kind)?;
    let mut read = selection.to_read()?;
    if !page.after.is_empty() {
        continue_after(&mut read, page.after.parse().map_err(|_| other_listing())?);
    }
    let mut items = Vec::new();
    loop {
        read.limit = (page.limit - items.len()) as u32;
        let found = send(&context, Target::Catalog, read.clone()).await?;
        items.extend(found.items.into_iter().map(AuditRecordDocument::from));
        if !found.more || items.len() == page.limit {
            let position = found.position.to_string();
            return Ok(Json(Listing::page(kind, items, found.more, |_| position)));
        }
        continue_after(&mut read, found.position);
    }
}

/// Continues with the records that follow the one with the number `position`, in the order of the
/// request.
fn continue_after(read: &mut ReadAuditLog, position: u64) {
    if read.newest_first {
        read.before = position;
    } else {
        read.after = read.after.max(position);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::query;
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
        let parse = |text: &str| query::<AuditParams>(text)?.to_read();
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
        for invalid in ["order=new", "class=1", "after=x"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
