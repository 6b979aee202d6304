//! Events that a method or task emits.

use serde::Serialize;

use crate::host::events;
use crate::value::to_json;

/// Emits an event of this object, with a value as JSON. Clients get that of a method when its
/// changes are committed, and that of a [task](crate::task) while it runs.
///
/// # Panics
/// If the value has no JSON form. This ends the call.
pub fn emit(topic: &str, value: &(impl Serialize + ?Sized)) {
    events::emit(topic, to_json(topic, value).as_bytes());
}
