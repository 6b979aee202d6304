//! Events that a method publishes.

use serde::Serialize;

use crate::{IS_COMPONENT, bindings, storage};

/// Publishes an event with the changes of this method. The value is sent as JSON.
///
/// # Panics
/// If the value has no JSON form. This ends the call.
pub fn emit(topic: &str, value: &impl Serialize) {
    emit_bytes(topic, &storage::to_json(topic, value));
}

pub(crate) fn emit_bytes(topic: &str, payload: &[u8]) {
    if IS_COMPONENT {
        bindings::oprc::odgm::events::emit(topic, payload);
    }
}
