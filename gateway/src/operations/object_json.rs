//! Converts objects to JSON documents and back. Field values are bytes; their form in JSON depends
//! on the content:
//!
//! | bytes | JSON |
//! | --- | --- |
//! | JSON text | the same text |
//! | other UTF-8 | `{"$text": "..."}` |
//! | other bytes | `{"$base64": "..."}` |
//!
//! An object with a single key that begins with `$` would be ambiguous, so it is written as `$text`
//! too. A document that was read can be written back without changes; only white space around a
//! JSON text is lost.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_types::error::{Code, excerpt};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::json;
use oprc_types::json::{JsonMembers, ReservedKey, reserved_key};
use oprc_types::limits::FIELD_VALUE_BYTES_MAX;
use oprc_types::wire::{Field, FieldWrite, WriteObject};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::error::{ApiError, Result};

/// The value of a field: any JSON text, `{"$text": "..."}` for other UTF-8, or `{"$base64": "..."}`
/// for other bytes. In a PATCH, `{"$delete": true}` deletes the field.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(value_type = Value)]
pub struct FieldValue(pub Box<RawValue>);

/// An object with all its fields.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = StoredObject)]
pub struct ObjectDocument<'a> {
    pub class: Cow<'a, str>,
    pub id: Cow<'a, str>,
    /// The number of commits.
    pub version: u64,
    #[schema(value_type = HashMap<String, FieldValue>)]
    pub fields: Box<RawValue>,
}

impl<'a> ObjectDocument<'a> {
    /// # Errors
    /// Those of [`field_map`].
    pub(crate) fn new(
        class: &'a ClassName,
        object: &'a ObjectId,
        version: u64,
        fields: &[Field],
    ) -> Result<Self> {
        Ok(Self {
            class: class.as_str().into(),
            id: object.as_str().into(),
            version,
            fields: field_map(fields)?,
        })
    }
}

/// The values of some fields by their keys, as a member of a larger document.
///
/// # Errors
/// `internal` if the gateway wrote invalid JSON.
pub(crate) fn field_map(fields: &[Field]) -> Result<Box<RawValue>> {
    let pairs = fields.iter().map(|field| (&*field.key, &*field.value));
    let mut out = Vec::new();
    json::write_fields(&mut out, pairs);
    serde_json::from_slice(&out)
        .map_err(|error| ApiError::new(Code::Internal, format!("the fields of an object: {error}")))
}

/// The fields to write. The other members allow clients to send back a document that they read.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WriteObjectRequest)]
pub(crate) struct WriteRequest<'a> {
    /// Must be the class in the path.
    class: Option<String>,
    /// Must be the id in the path.
    id: Option<String>,
    /// Ignored. Use `If-Match` for a precondition.
    #[serde(rename = "version")]
    _version: Option<u64>,
    #[serde(borrow)]
    #[schema(value_type = HashMap<String, FieldValue>)]
    fields: JsonMembers<'a>,
    /// When some of `fields` expire, in milliseconds since the Unix epoch; null for never. The
    /// other written fields do not expire.
    #[serde(default)]
    expires_at_ms: BTreeMap<String, Option<u64>>,
    /// When the object expires unless it is written again. Only for a class with
    /// `expire_after_hours`.
    object_expires_at_ms: Option<u64>,
}

/// A checked [`WriteRequest`].
#[derive(Debug)]
pub(crate) struct WriteDocument {
    pub(crate) fields: Vec<FieldWrite>,
    pub(crate) expires_at_ms: BTreeMap<String, u64>,
    pub(crate) object_expires_at_ms: Option<u64>,
}

/// The kind of a write request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// PUT: the document contains all fields of the object.
    Replace,
    /// PATCH: the document contains the fields to change; `{"$delete": true}` deletes a field.
    Merge,
}

/// Reads the document of a write request. The values reference the memory of `body` where possible.
///
/// # Errors
/// `invalid` for a malformed document, an invalid or repeated key, a malformed `$` form, or a class
/// or id that differs from the path; `payload-too-large` for a value that exceeds its limit.
pub(crate) fn read_object(
    body: &Bytes,
    class: &ClassName,
    object: &ObjectId,
    kind: WriteKind,
) -> Result<WriteDocument> {
    let document: WriteRequest<'_> = json::parse_document(body, "fields").map_err(|error| {
        ApiError::invalid(format!("the body is not an object document: {error}"))
            .hint("send {\"fields\": {\"key\": value, ...}}; class, id and version are optional")
    })?;
    for (member, given, path) in [
        ("class", document.class, class.as_str()),
        ("id", document.id, object.as_str()),
    ] {
        if given.as_ref().is_some_and(|given| given != path) {
            return Err(ApiError::invalid(format!(
                "member {member} differs from {path:?} in the path"
            )));
        }
    }
    let mut writes = FieldWrites::default();
    for (key, json) in &document.fields.0 {
        let value = read_value(body, key, json, kind)?;
        writes.add(key.to_string(), value)?;
    }
    if let Some(key) = document
        .expires_at_ms
        .keys()
        .find(|key| !writes.keys.contains(*key))
    {
        let detail = format!(
            "expires_at_ms names {:?}, which is not in fields",
            excerpt(key)
        );
        return Err(ApiError::invalid(detail));
    }
    let times = document.expires_at_ms.into_iter();
    let times = times.map(|(key, at_ms)| (key, at_ms.unwrap_or(WriteObject::NEVER)));
    Ok(WriteDocument {
        fields: writes.finish(),
        expires_at_ms: times.collect(),
        object_expires_at_ms: document.object_expires_at_ms,
    })
}

/// Collects the fields that a request writes, and checks that each key is valid and unique.
#[derive(Default)]
pub(crate) struct FieldWrites {
    keys: HashSet<String>,
    writes: Vec<FieldWrite>,
}

impl FieldWrites {
    /// Adds a field to write, or to delete if `value` is `None`.
    ///
    /// # Errors
    /// `invalid` for an invalid or repeated key; `payload-too-large` for a value that exceeds its
    /// limit.
    pub(crate) fn add(&mut self, key: String, value: Option<Bytes>) -> Result<()> {
        FieldKey::parse(&key)?;
        if !self.keys.insert(key.clone()) {
            return Err(ApiError::invalid(format!(
                "the request contains field {key:?} twice"
            )));
        }
        if value
            .as_ref()
            .is_some_and(|value| value.len() > FIELD_VALUE_BYTES_MAX)
        {
            let detail =
                format!("field {key:?} exceeds the limit of {FIELD_VALUE_BYTES_MAX} bytes");
            return Err(ApiError::new(Code::PayloadTooLarge, detail));
        }
        self.writes.push(FieldWrite { key, value });
        Ok(())
    }

    pub(crate) fn finish(self) -> Vec<FieldWrite> {
        self.writes
    }
}

/// Reads the value of a field; `None` if the request deletes the field.
pub(crate) fn read_value(
    body: &Bytes,
    key: &str,
    json: &RawValue,
    kind: WriteKind,
) -> Result<Option<Bytes>> {
    let text = json.get();
    match reserved_key(text) {
        ReservedKey::None => Ok(Some(body.slice_ref(text.as_bytes()))),
        ReservedKey::Repeated => Err(malformed_form(
            key,
            "the object contains one key twice",
            kind,
        )),
        ReservedKey::Single(name) => match (&*name, kind) {
            ("$text", _) => {
                let form: TextForm<'_> = serde_json::from_str(text).map_err(|_| {
                    malformed_form(
                        key,
                        "$text must be a string without unpaired surrogates",
                        kind,
                    )
                })?;
                Ok(Some(Bytes::from(form.text.into_owned())))
            }
            ("$base64", _) => {
                let malformed = || {
                    malformed_form(
                        key,
                        "$base64 must be a string of standard base64 with padding",
                        kind,
                    )
                };
                let form: Base64Form<'_> = serde_json::from_str(text).map_err(|_| malformed())?;
                let bytes = STANDARD.decode(&*form.base64).map_err(|_| malformed())?;
                Ok(Some(Bytes::from(bytes)))
            }
            ("$delete", WriteKind::Merge) => match serde_json::from_str::<DeleteForm<'_>>(text) {
                Ok(form) if form.delete.get() == "true" => Ok(None),
                _ => Err(malformed_form(key, "$delete must be true", kind)),
            },
            ("$delete", WriteKind::Replace) => {
                Err(malformed_form(key, "$delete is only for PATCH", kind))
            }
            (name, _) => Err(malformed_form(
                key,
                &format!("the key {:?} is reserved", excerpt(name)),
                kind,
            )),
        },
    }
}

#[derive(Deserialize)]
struct TextForm<'a> {
    #[serde(rename = "$text", borrow)]
    text: Cow<'a, str>,
}

#[derive(Deserialize)]
struct Base64Form<'a> {
    #[serde(rename = "$base64", borrow)]
    base64: Cow<'a, str>,
}

#[derive(Deserialize)]
struct DeleteForm<'a> {
    /// Not a `bool`: the error of serde would repeat a string of any size.
    #[serde(rename = "$delete", borrow)]
    delete: &'a RawValue,
}

fn malformed_form(key: &str, reason: &str, kind: WriteKind) -> ApiError {
    let delete = if kind == WriteKind::Merge {
        ", {\"$delete\": true}"
    } else {
        ""
    };
    let key = excerpt(key);
    ApiError::invalid(format!("field {key:?}: {reason}")).hint(format!(
        "an object with a single key that begins with $ must be {{\"$text\": \"...\"}} or \
         {{\"$base64\": \"...\"}}{delete}; send other JSON of this kind as the string of $text"
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::json::write_value;
    use oprc_types::portable_json::write_exact;
    use proptest::prelude::*;
    use serde::de::IgnoredAny;

    fn names() -> (ClassName, ObjectId) {
        (
            ClassName::parse("A").unwrap(),
            ObjectId::parse("b").unwrap(),
        )
    }

    fn to_json(value: &[u8]) -> String {
        let mut out = Vec::new();
        write_value(&mut out, value);
        String::from_utf8(out).unwrap()
    }

    fn read(body: &str, kind: WriteKind) -> Result<Vec<FieldWrite>, ApiError> {
        let (class, object) = names();
        let body = Bytes::copy_from_slice(body.as_bytes());
        Ok(read_object(&body, &class, &object, kind)?.fields)
    }

    fn from_json(value: &str) -> Option<Vec<u8>> {
        let writes = read(
            &format!("{{\"fields\":{{\"k\":{value}}}}}"),
            WriteKind::Merge,
        )
        .unwrap();
        writes[0].value.as_ref().map(|value| value.to_vec())
    }

    fn error_of(body: &str, kind: WriteKind) -> String {
        read(body, kind).unwrap_err().problem().to_string()
    }

    #[test]
    fn document_with_too_many_fields_is_rejected() {
        let document = |fields: usize| {
            let fields: Vec<_> = (0..fields).map(|n| format!("\"{n}\":1")).collect();
            format!("{{\"fields\":{{{}}}}}", fields.join(","))
        };
        assert_eq!(
            read(&document(100_000), WriteKind::Merge).unwrap().len(),
            100_000
        );
        assert!(error_of(&document(100_001), WriteKind::Merge).contains("more than 100000 fields"));
    }

    #[test]
    fn json_text_is_unchanged() {
        for text in [
            "5",
            "null",
            "\"x\"",
            "[1,  2]",
            "{\"b\":1,\"a\" :1.50}",
            "{}",
            "1e999",
            "{\"$a\":1,\"b\":2}",
        ] {
            assert_eq!(to_json(text.as_bytes()), text);
            assert_eq!(from_json(text).unwrap(), text.as_bytes());
        }
    }

    #[test]
    fn other_bytes_become_text_or_base64() {
        assert_eq!(to_json(b"hello"), r#"{"$text":"hello"}"#);
        assert_eq!(to_json(b""), r#"{"$text":""}"#);
        assert_eq!(to_json(b"{\"a\":"), r#"{"$text":"{\"a\":"}"#);
        assert_eq!(to_json(b"NaN"), r#"{"$text":"NaN"}"#);
        assert_eq!(to_json(&[0xff, 0]), r#"{"$base64":"/wA="}"#);
    }

    #[test]
    fn json_that_looks_like_a_form_becomes_text() {
        for text in [
            r#"{"$text":"x"}"#,
            r#"{"$other":1}"#,
            r#" {"\u0024a":1} "#,
            r#"{"$a":1,"$a":2}"#,
        ] {
            assert!(
                to_json(text.as_bytes()).starts_with("{\"$text\":"),
                "{text}"
            );
            assert_eq!(
                from_json(&to_json(text.as_bytes())).unwrap(),
                text.as_bytes()
            );
        }
    }

    #[test]
    fn forms_are_converted_to_bytes() {
        assert_eq!(
            from_json(r#"{"$text":"h\u00e4llo"}"#).unwrap(),
            "hällo".as_bytes()
        );
        assert_eq!(from_json(r#"{"$base64":"/wA="}"#).unwrap(), [0xff, 0]);
        assert_eq!(from_json(r#"{ "$delete" : true }"#), None);
        assert_eq!(from_json("null").unwrap(), b"null");
    }

    #[test]
    fn malformed_forms_are_rejected() {
        for value in [
            r#"{"$text":5}"#,
            r#"{"$text":"\ud800"}"#,
            r#"{"$base64":"/wA"}"#,
            r#"{"$base64":"_-=="}"#,
            r#"{"$delete":false}"#,
            r#"{"$other":1}"#,
            r#"{"$text":"a","$text":"b"}"#,
        ] {
            assert!(
                error_of(
                    &format!("{{\"fields\":{{\"k\":{value}}}}}"),
                    WriteKind::Merge
                )
                .contains("\"k\""),
                "{value}"
            );
        }
        assert!(
            error_of(r#"{"fields":{"k":{"$delete":true}}}"#, WriteKind::Replace)
                .contains("only for PATCH")
        );
    }

    #[test]
    fn unknown_and_contradicting_members_are_rejected() {
        assert!(
            read(
                r#"{"class":"A","id":"b","version":7,"fields":{}}"#,
                WriteKind::Replace
            )
            .unwrap()
            .is_empty()
        );
        for (body, names) in [
            ("", "EOF"),
            ("[]", "object document"),
            ("{}", "fields"),
            (r#"{"count":5}"#, "count"),
            (r#"{"fields":{"":1}}"#, "field key"),
            (r#"{"fields":{"a":1,"a":2}}"#, "twice"),
            (r#"{"fields":{"a":1}} x"#, "trailing"),
            (r#"{"class":"B","fields":{}}"#, "class"),
            (r#"{"id":"c","fields":{}}"#, "id"),
            (r#"{"version":"7","fields":{}}"#, "u64"),
        ] {
            assert!(error_of(body, WriteKind::Replace).contains(names), "{body}");
        }
    }

    #[test]
    fn value_past_1_mib_is_rejected() {
        let body = |bytes: usize| format!("{{\"fields\":{{\"k\":\"{}\"}}}}", "x".repeat(bytes - 2));
        assert!(read(&body(FIELD_VALUE_BYTES_MAX), WriteKind::Merge).is_ok());
        let error = read(&body(FIELD_VALUE_BYTES_MAX + 1), WriteKind::Merge).unwrap_err();
        assert_eq!(error.problem().kind(), Code::PayloadTooLarge);
    }

    fn value() -> impl Strategy<Value = Vec<u8>> {
        let json = "[\\[\\]{}\",:$ a0-9.e+\\\\-]{0,24}";
        prop_oneof![
            proptest::collection::vec(any::<u8>(), 0..32),
            "\\PC{0,24}".prop_map(String::into_bytes),
            json.prop_map(String::into_bytes),
            "\\{\"\\$[a-z]{0,6}\":(1|\"x\"|true|\\{\\})\\}".prop_map(String::into_bytes),
        ]
    }

    proptest! {
        #[test]
        fn exact_value_reads_back_as_the_same_bytes(value in value(), end in "[ \n]?") {
            let value = [value, end.into_bytes()].concat();
            let mut json = Vec::new();
            write_exact(&mut json, &value);
            prop_assert!(!json.contains(&b'\n'));
            prop_assert_eq!(from_json(str::from_utf8(&json).unwrap()), Some(value));
        }

        #[test]
        fn written_documents_read_back_as_the_same_fields(
            fields in proptest::collection::btree_map("[^\\p{Cc}]{1,12}", value(), 0..6),
            version in any::<u64>(),
        ) {
            let (class, object) = names();
            let fields: Vec<_> =
                fields.into_iter().map(|(key, value)| Field { key, value: value.into() }).collect();
            let document = serde_json::to_vec(&ObjectDocument::new(&class, &object, version, &fields).unwrap()).unwrap();
            let writes = read_object(&document.into(), &class, &object, WriteKind::Replace).unwrap().fields;
            prop_assert_eq!(writes.len(), fields.len());
            for (write, field) in writes.iter().zip(&fields) {
                prop_assert_eq!(&write.key, &field.key);
                // only white space around JSON text may differ
                let json = serde_json::from_slice::<IgnoredAny>(&field.value).is_ok();
                let expected = if json { field.value.trim_ascii() } else { &field.value[..] };
                let same = write.value.as_deref() == Some(expected)
                    || write.value.as_deref() == Some(&field.value[..]);
                prop_assert!(same, "{:?} came back as {:?}", field, write);
            }
        }
    }
}
