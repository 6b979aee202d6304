//! The JSON of a commit, for the OpenAPI document. [`oprc_types::events::write_members`] writes it.
#![expect(dead_code, reason = "only the OpenAPI document uses these types")]

use std::collections::HashMap;

use utoipa::ToSchema;

use crate::operations::object_json::FieldValue;

/// A commit.
#[derive(ToSchema)]
pub(super) struct Event {
    /// The position in the stream, for `since` and `Last-Event-ID`.
    id: String,
    class: String,
    object: String,
    version: u64,
    /// Distinguishes the object from an earlier one with the same id.
    incarnation: u64,
    #[schema(pattern = "^(create|update|replace|delete|recreate|none)$")]
    action: String,
    /// The changed fields.
    changes: Vec<FieldChange>,
    /// The number of further changed fields.
    #[schema(nullable = false, minimum = 1)]
    unlisted: Option<u64>,
    #[schema(nullable = false)]
    values: Option<EventValues>,
    #[schema(nullable = false)]
    task: Option<TaskRun>,
    /// Events that the method emitted, in order.
    emitted: Vec<EmittedEvent>,
}

/// The task whose output an event contains.
#[derive(ToSchema)]
struct TaskRun {
    /// Its name within the object.
    key: String,
    /// A new attempt starts its output from the beginning.
    #[schema(minimum = 1)]
    attempt: u32,
}

/// A field that a commit has changed.
#[derive(ToSchema)]
struct FieldChange {
    key: String,
    #[schema(pattern = "^(create|update|delete)$")]
    action: String,
}

/// The values of the changed fields, with `values=true`. They are those of this commit if version
/// and incarnation are the same; otherwise a newer version was read.
#[derive(ToSchema)]
struct EventValues {
    /// 0 if the object no longer exists.
    version: u64,
    incarnation: u64,
    /// Those of the changed fields that exist in this version.
    fields: HashMap<String, FieldValue>,
    /// The keys of fields that are too large.
    #[schema(nullable = false)]
    omitted: Option<Vec<String>>,
}

/// An event that a method has emitted.
#[derive(ToSchema)]
struct EmittedEvent {
    topic: String,
    payload: FieldValue,
}
