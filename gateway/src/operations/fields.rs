//! Reads single fields, and pages of the fields of an object.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassId, ClassName, FieldKey, ObjectId};
use oprc_types::json::{write_string, write_value};
use oprc_types::limits::FIELD_KEY_BYTES_MAX;
use oprc_types::portable_json::write_exact;
use oprc_types::version::Feature;
use oprc_types::wire::{Consistency, FieldPage, FieldRead, ListFields, ReadField};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::object_json::FieldValue;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{ListingKind, Page, page_token};

/// A field of an object.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Field)]
pub struct FieldDocument {
    pub key: String,
    pub value: FieldValue,
    /// When the field expires, in milliseconds since the Unix epoch; absent for never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
}

/// A page of the fields of an object.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct FieldListing {
    pub items: Vec<FieldDocument>,
    /// The cursor of the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
    /// When the object expires unless it is written before; absent for never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object_expires_at_ms: Option<u64>,
    /// The number of timers and delayed messages that the object's methods have set. Only the last
    /// page of a listing with `exact` has it, from cluster version 33 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timers: Option<u64>,
}

/// The size of a [`FieldDocument`] in JSON, without its key and its value.
const FIELD_SYNTAX_BYTES: usize = 20;
/// The usual size of a [`FieldListing`] in JSON, without its items.
const LISTING_SYNTAX_BYTES: usize = 128;

/// Writes a page as a [`FieldListing`]. With `is_exact`, each value keeps all its bytes.
pub(crate) fn listing_json(page: &FieldPage, is_exact: bool) -> Vec<u8> {
    let sizes = (page.items.iter()).map(|it| it.key.len() + it.value.len() + FIELD_SYNTAX_BYTES);
    let mut out = Vec::with_capacity(sizes.sum::<usize>() + LISTING_SYNTAX_BYTES);
    out.extend_from_slice(b"{\"items\":[");
    for (at, field) in page.items.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        out.extend_from_slice(b"{\"key\":");
        write_string(&mut out, &field.key);
        out.extend_from_slice(b",\"value\":");
        if is_exact {
            write_exact(&mut out, &field.value);
        } else {
            write_trimmed(&mut out, &field.value);
        }
        let expires_at_ms = page.expires_at_ms.get(&field.key).copied();
        write_member(&mut out, "expires_at_ms", expires_at_ms);
        out.push(b'}');
    }

    out.extend_from_slice(b"],\"next\":");
    match page.items.last() {
        Some(last) if page.more => {
            write_string(&mut out, &page_token::encode(ListingKind::Field, &last.key));
        }
        _ => out.extend_from_slice(b"null"),
    }
    write_member(&mut out, "object_expires_at_ms", page.object_expires_at_ms);
    write_member(&mut out, "timers", page.timers);
    out.push(b'}');
    out
}

/// Writes a value without the white space around its JSON text.
fn write_trimmed(out: &mut Vec<u8>, value: &[u8]) {
    let start = out.len();
    write_value(out, value);
    out.truncate(out.trim_ascii_end().len());
    let text_start = out.len() - out[start..].trim_ascii_start().len();
    out.drain(start..text_start);
}

/// Writes a further member of an object, if it has a value.
fn write_member(out: &mut Vec<u8>, name: &str, value: Option<u64>) {
    if let Some(value) = value {
        out.extend_from_slice(format!(",\"{name}\":{value}").as_bytes());
    }
}

/// Reads a field from the cluster, by default with the gateway's consistency.
pub(crate) async fn fetch(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    key: &FieldKey,
    consistency: Option<Consistency>,
) -> Result<FieldRead> {
    let consistency = context.state.consistency(consistency);
    let operation = |revision| ReadField {
        session: None,
        class: class.to_string(),
        object: object.to_string(),
        key: key.to_string(),
        consistency: consistency as i32,
        revision,
        class_id: ClassId::NONE,
    };
    let target = Target::object_read(class, object, consistency);
    context.call(target, Idempotency::Safe, operation).await
}

/// Reads a page of fields from the cluster. With `counts_timers`, the last page also has the number
/// of the object's timers, if the active cluster version has that feature.
pub(crate) async fn fetch_page(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    page: &Page,
    counts_timers: bool,
) -> Result<FieldPage> {
    if page.prefix.len() > FIELD_KEY_BYTES_MAX || page.prefix.chars().any(char::is_control) {
        return Err(
            ApiError::invalid("no valid field key can begin with this prefix").hint(format!(
                "send up to {FIELD_KEY_BYTES_MAX} bytes of UTF-8 without control characters"
            )),
        );
    }
    page.check_after(FIELD_KEY_BYTES_MAX)?;
    let consistency = context.state.consistency(page.consistency);
    let counts_timers = counts_timers
        && context
            .load_catalog()
            .await?
            .version()
            .has(Feature::ObjectCopies);
    let operation = |revision| ListFields {
        counts_timers,
        class: class.to_string(),
        object: object.to_string(),
        prefix: page.prefix.clone(),
        after: page.after.clone(),
        limit: page.limit as u32,
        consistency: consistency as i32,
        revision,
        class_id: ClassId::NONE,
    };
    let target = Target::object_read(class, object, consistency);
    context.call(target, Idempotency::Safe, operation).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::Field;

    use super::*;

    #[test]
    fn listing_has_the_json_of_its_document() {
        let field = |(key, value): (&str, &'static [u8])| Field {
            key: key.into(),
            value: value.into(),
        };
        let fields: [(&str, &[u8]); 3] = [("a\"", b" [1, 2]\n"), ("b", b" x "), ("c", b"\xff")];
        let page = FieldPage {
            items: fields.map(field).into(),
            more: true,
            expires_at_ms: [("b".into(), 7)].into(),
            object_expires_at_ms: Some(8),
            timers: Some(0),
            ..FieldPage::default()
        };
        for (is_exact, first) in [(false, "[1, 2]"), (true, r#"{"$text":" [1, 2]\n"}"#)] {
            let json = listing_json(&page, is_exact);
            let listing: FieldListing = serde_json::from_slice(&json).unwrap();
            assert_eq!(serde_json::to_vec(&listing).unwrap(), json);

            let values: Vec<_> = listing.items.iter().map(|it| it.value.0.get()).collect();
            assert_eq!(
                values,
                [first, r#"{"$text":" x "}"#, r#"{"$base64":"/w=="}"#]
            );
            assert_eq!(listing.items[1].expires_at_ms, Some(7));
            assert_eq!(
                (listing.object_expires_at_ms, listing.timers),
                (Some(8), Some(0))
            );
            let after = page_token::decode(ListingKind::Field, &listing.next.unwrap());
            assert_eq!(after.unwrap(), "c");
        }
        let empty = listing_json(&FieldPage::default(), false);
        assert_eq!(empty, br#"{"items":[],"next":null}"#);
    }
}
