//! Writes a copy of an object, from a backup or an export. A large object takes several requests:
//! the first replaces the object, and each further one adds fields if the object is unchanged.

use std::collections::BTreeMap;
use std::time::SystemTime;

use oprc_types::id::{ClassName, ObjectId};
use oprc_types::json::{write_name, write_text, write_value};
use reqwest::Method;

use crate::arguments::address::class_path;
use crate::client::{Client, JSON, Request};
use crate::failure::Failure;

/// The body of one request.
#[derive(Default)]
pub(crate) struct Part {
    /// The value and the expiry time of each key. A field without a value is deleted.
    fields: BTreeMap<String, (Option<Vec<u8>>, Option<u64>)>,
    pub(crate) object_expires_at_ms: Option<u64>,
    /// The values come from a backup or an export, and not from a file of another origin. So the
    /// server is to accept all that a method can store.
    pub(crate) was_stored: bool,
}

/// The key, the value and the expiry time of a field. A field without a value is deleted.
pub(crate) type PartField<'a> = (&'a str, Option<&'a [u8]>, Option<u64>);

/// What all writes of one command have in common.
pub(crate) struct Batch {
    /// What the audit log records in place of the writes.
    name: String,
    /// The values are not checked against the state that the class declares.
    force: bool,
    /// The writes fire no triggers.
    pub(crate) skips_triggers: bool,
}

impl Batch {
    /// Begins the task that `title` describes. The time tells it from an earlier run.
    pub(crate) fn new(title: &str, force: bool) -> Self {
        let now = humantime::format_rfc3339_millis(SystemTime::now());
        Self {
            name: format!("{title}, begun {now}"),
            force,
            skips_triggers: false,
        }
    }

    /// Adds the options of the batch, and the JSON `body`, to a write. See [`Part::was_stored`].
    pub(crate) fn write<'c>(
        &self,
        request: Request<'c>,
        was_stored: bool,
        body: Vec<u8>,
    ) -> Request<'c> {
        request
            .query("batch", [&self.name])
            .switch("skip_triggers", self.skips_triggers)
            .header("prefer", was_stored.then_some("handling=lenient"))
            .switch("force", self.force)
            .body(JSON, body.into())
    }
}

/// What a part does to its object.
#[derive(Clone)]
pub(crate) enum PartEffect {
    /// Creates the object, and fails with `version-mismatch` if it exists.
    Create,
    /// Replaces the object; with an `ETag`, only at that version.
    Replace(Option<String>),
    /// Adds to the object, which must have this `ETag`.
    Extend(String),
}

impl Part {
    /// Adds a field. Without a time it never expires, even if the field that it replaces would.
    pub(crate) fn set(&mut self, key: &str, value: &[u8], expires_at_ms: Option<u64>) {
        self.fields
            .insert(key.to_owned(), (Some(value.to_vec()), expires_at_ms));
    }

    /// Deletes a field that an earlier part has set.
    pub(crate) fn delete(&mut self, key: &str) {
        self.fields.insert(key.to_owned(), (None, None));
    }

    /// The request that writes the part.
    pub(crate) fn into_request<'c>(
        self,
        client: &'c Client,
        class: &ClassName,
        object: &ObjectId,
        effect: &PartEffect,
        batch: &Batch,
    ) -> Request<'c> {
        let path = class_path(class, &["objects", object.as_str()]);
        let fields = self.fields.iter();
        let fields = fields.map(|(key, (value, at_ms))| (key.as_str(), value.as_deref(), *at_ms));
        let is_new = matches!(effect, PartEffect::Create);
        let mut body = Vec::new();
        write_document(&mut body, fields, self.object_expires_at_ms, is_new);
        let request = |method| batch.write(client.request(method, &path), self.was_stored, body);
        match effect {
            PartEffect::Create => request(Method::PUT).header("if-none-match", Some("*")),
            PartEffect::Replace(etag) => request(Method::PUT).header("if-match", etag.as_ref()),
            PartEffect::Extend(etag) => request(Method::PATCH).header("if-match", Some(etag)),
        }
    }
}

/// Appends the JSON document of a write, which preserves the bytes of each value. Unless the object
/// `is_new`, the document also names the fields that never expire: before cluster version 33, they
/// would keep the times of their old values.
pub(crate) fn write_document<'a>(
    out: &mut Vec<u8>,
    fields: impl Iterator<Item = PartField<'a>>,
    object_expires_at_ms: Option<u64>,
    is_new: bool,
) {
    let mut times = Vec::new();
    out.extend_from_slice(b"{\"fields\":{");
    for (key, value, at_ms) in fields {
        write_name(out, key);
        let Some(value) = value else {
            out.extend_from_slice(br#"{"$delete":true}"#);
            continue;
        };
        match str::from_utf8(value) {
            // The white space around a JSON text would be lost.
            Ok(text) if text.trim_ascii() != text => write_text(out, text),
            _ => write_value(out, value),
        }
        if at_ms.is_some() || !is_new {
            times.push((key, at_ms));
        }
    }
    out.push(b'}');

    if !times.is_empty() {
        out.extend_from_slice(b",\"expires_at_ms\":{");
        for (key, at_ms) in times {
            write_name(out, key);
            let time = at_ms.map(|at_ms| at_ms.to_string());
            out.extend_from_slice(time.as_deref().unwrap_or("null").as_bytes());
        }
        out.push(b'}');
    }
    if let Some(at_ms) = object_expires_at_ms {
        write_name(out, "object_expires_at_ms");
        out.extend_from_slice(at_ms.to_string().as_bytes());
    }
    out.push(b'}');
}

/// Whether the writes of other objects would fail alike.
pub(crate) fn concerns_all_objects(failure: &Failure) -> bool {
    match failure {
        Failure::Problem(_) => failure.concerns_class(),
        // A server can close the connection while it receives a body that is too large.
        Failure::Transport { .. } => false,
        _ => true,
    }
}
