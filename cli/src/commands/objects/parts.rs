//! Writes a copy of an object, from a backup or an export. A large object takes several requests:
//! the first replaces the object, and each further one adds fields if the object is unchanged.

use std::collections::BTreeMap;
use std::time::SystemTime;

use oprc_types::id::{ClassName, ObjectId};
use reqwest::Method;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::set::exact_value;
use crate::arguments::address::class_path;
use crate::client::{Client, Request};
use crate::failure::Failure;

/// The body of one request.
#[derive(Default, Serialize)]
pub(crate) struct Part {
    fields: Map<String, Value>,
    expires_at_ms: BTreeMap<String, Option<u64>>,
    pub(crate) object_expires_at_ms: Option<u64>,
    /// The values come from a backup or an export, and not from a file of another origin. So the
    /// server is to accept all that a method can store.
    #[serde(skip)]
    pub(crate) was_stored: bool,
}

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
        self.fields.insert(key.to_owned(), exact_value(value));
        self.expires_at_ms.insert(key.to_owned(), expires_at_ms);
    }

    /// Deletes a field that an earlier part has set.
    pub(crate) fn delete(&mut self, key: &str) {
        self.fields
            .insert(key.to_owned(), json!({ "$delete": true }));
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
        let request = |method| {
            let request = client.request(method, &path).query("batch", [&batch.name]);
            let request = request.switch("skip_triggers", batch.skips_triggers);
            let request = request.header("prefer", self.was_stored.then_some("handling=lenient"));
            request.switch("force", batch.force).json(&self)
        };
        match effect {
            PartEffect::Create => request(Method::PUT).header("if-none-match", Some("*")),
            PartEffect::Replace(etag) => request(Method::PUT).header("if-match", etag.as_ref()),
            PartEffect::Extend(etag) => request(Method::PATCH).header("if-match", Some(etag)),
        }
    }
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
