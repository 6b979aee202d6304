//! The timer that ends the time of an object. Each object of a class with `expire_after_hours` has one. Its
//! message deletes the object.

use super::message::{Message, OutgoingMessage};

/// The name of the timer. Guests and clients can neither see nor cancel it, because their names have no control
/// characters.
pub const EXPIRY_TIMER: &str = "\0expiry";
/// The sender of its message, in place of a class. So the message has a delivery queue of its own.
const EXPIRY_SENDER: &str = "$expiry";
/// What listings show in place of a method.
const EXPIRY_METHOD: &str = "expire";

impl OutgoingMessage {
    /// The timer of an object in the partition `group`. It replaces an earlier one.
    pub fn expiry(class: &str, object: &str, group: u64, due_ms: u64) -> Self {
        let message = Message {
            from_class: EXPIRY_SENDER.to_owned(),
            from_object: object.to_owned(),
            class: class.to_owned(),
            object: object.to_owned(),
            method: EXPIRY_METHOD.to_owned(),
            ..Message::default()
        };
        Self {
            message,
            to_group: group,
            due_ms,
            key: Some(EXPIRY_TIMER.to_owned()),
        }
    }
}

impl Message {
    /// Whether the message deletes its receiver instead of calling a method.
    pub fn is_expiry(&self) -> bool {
        self.from_class == EXPIRY_SENDER
    }
}
