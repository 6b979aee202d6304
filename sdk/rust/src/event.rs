//! Events that a method or task emits.

use serde::Serialize;

use crate::bindings::oprc::odgm::events;
use crate::{IS_COMPONENT, storage};

/// Emits an event of this object, with a value as JSON. Clients get that of a method when its
/// changes are committed, and that of a [task](crate::task) while it runs.
///
/// # Panics
/// If the value has no JSON form. This ends the call.
pub fn emit(topic: &str, value: &impl Serialize) {
    let payload = storage::to_json(topic, value);
    if IS_COMPONENT {
        events::emit(topic, &payload);
    }
}
