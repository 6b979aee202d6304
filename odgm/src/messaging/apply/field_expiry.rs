//! The timers that end the time of single fields. Their messages delete the fields.

use super::message::{Message, OutgoingMessage};

/// The name of a field's timer begins with this. The key of the field follows. Guests and clients can neither see nor cancel
/// it, because their names have no control characters.
const TIMER_PREFIX: &str = "\0field/";
/// The sender of its message, in place of a class. So these messages have a delivery queue of their own.
const SENDER: &str = "$field-expiry";
/// What listings show in place of a method.
const METHOD: &str = "expire-field";

/// The name of the timer that deletes the field with this key.
pub fn field_timer(key: &str) -> String {
    format!("{TIMER_PREFIX}{key}")
}

impl OutgoingMessage {
    /// The timer of a field, for an object in the partition `group`. It replaces an earlier one.
    pub fn field_expiry(class: &str, object: &str, group: u64, key: &str, due_ms: u64) -> Self {
        let message = Message {
            from_class: SENDER.to_owned(),
            from_object: object.to_owned(),
            class: class.to_owned(),
            object: object.to_owned(),
            method: METHOD.to_owned(),
            payload: key.to_owned().into(),
            ..Message::default()
        };
        Self {
            message,
            to_group: group,
            due_ms,
            key: Some(field_timer(key)),
        }
    }
}

impl Message {
    /// The key of the field that the message deletes. `None` if it calls a method, or deletes the whole object.
    pub fn expired_field(&self) -> Option<&str> {
        if self.from_class == SENDER {
            std::str::from_utf8(&self.payload).ok()
        } else {
            None
        }
    }
}
