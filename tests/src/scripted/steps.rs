//! The steps that the guest `scripted` runs. A method returns a list with the results of its steps.
//! Only the steps whose description begins with "Returns" have a result.

use serde_json::{Value, json};

use crate::{Class, Object};

/// Returns a field of the method's own object.
pub fn field(key: &str) -> Value {
    json!(["field", key])
}

/// Returns a field of any object, from `objects.get`.
pub fn get(object: &Object, key: &str) -> Value {
    json!(["get", object.class.name, object.id, key])
}

/// Returns the ids of all objects, from a listing with two objects on each page.
pub fn list(class: &Class) -> Value {
    json!(["list", class.name])
}

/// Returns the ids from all pages of `objects.find`. All members of `query` are optional:
///
/// | member | meaning |
/// | --- | --- |
/// | `where` | conditions such as `["n", ">=", 5]`, with `=`, `<`, `>=` or `has` |
/// | `order`, `scan` | as in WIT |
/// | `page` | the limit of each page |
/// | `first_page` | `true` stops after the first page |
/// | `field` | the result has the values of this field instead of the ids |
pub fn find(class: &Class, query: &Value) -> Value {
    json!(["find", class.name, query])
}

/// Returns the result of `objects.count`, for the `where` and `scan` of a query for [`find`].
pub fn count(class: &Class, query: &Value) -> Value {
    json!(["count", class.name, query])
}

/// The query for [`find`] or [`count`] with one condition: the field `key` has this value.
pub fn equal(key: &str, value: impl Into<Value>) -> Value {
    json!({ "where": [[key, "=", value.into()]] })
}

/// Returns the result of `objects.run-query`.
pub fn query(class: &Class, request: &Value) -> Value {
    json!(["query", class.name, request])
}

/// Returns the results of a call of `method`. If the call fails, returns `{"failed": ERROR}`, or
/// the `code` and `detail` of the problem.
pub fn ask(object: &Object, method: &str, steps: &[Value]) -> Value {
    json!(["ask", object.class.name, object.id, method, steps])
}

/// Calls the method `write`, and fails if the call fails.
pub fn call(object: &Object, steps: &[Value]) -> Value {
    json!(["call", object.class.name, object.id, "write", steps])
}

/// Like [`call`], for each id in the last result.
pub fn call_each(class: &Class, steps: &[Value]) -> Value {
    json!(["call-each", class.name, null, "write", steps])
}

/// Sends a message to the method `write`.
pub fn send(object: &Object, steps: &[Value]) -> Value {
    json!(["send", object.class.name, object.id, "write", steps])
}

/// Sets a field.
pub fn set(key: &str, value: impl Into<Value>) -> Value {
    json!(["set", { key: value.into() }])
}

/// Adds to a numeric field.
pub fn add(key: &str, delta: i64) -> Value {
    json!(["add", key, delta])
}

/// Sets a field to the last result.
pub fn store(key: &str) -> Value {
    json!(["store", key])
}

/// Deletes the method's own object.
pub fn delete() -> Value {
    json!(["delete"])
}

/// Sleeps. Unlike waiting at a gate, this sends no HTTP request.
pub fn sleep(ms: u64) -> Value {
    json!(["sleep", ms])
}

/// Fails unless the last result, or its length, is less than `limit`.
pub fn require_below(limit: u64) -> Value {
    json!(["require-below", limit])
}

/// Fails unless the last result, or its length, is at least `limit`.
pub fn require_at_least(limit: u64) -> Value {
    json!(["require-at-least", limit])
}

/// Fails unless the last two results are equal.
pub fn require_equal() -> Value {
    json!(["require-equal"])
}

/// Fails with the method's own error.
pub fn fail() -> Value {
    json!(["fail"])
}
