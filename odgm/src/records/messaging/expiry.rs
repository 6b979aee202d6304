//! The timers that end the time of objects and of single fields. Their messages delete them.

use oprc_types::id::PartitionId;
use prost::Message as _;

use super::message::{Message, OutgoingMessage};

/// The name of an object's timer. Guests and clients can neither see nor cancel it, because their
/// names have no control characters.
pub const EXPIRY_TIMER: &str = "\0expiry";
/// The sender of its message, in place of a class. So the message has a delivery queue of its own.
pub(crate) const EXPIRY_SENDER: &str = "$expiry";
/// What listings show in place of a method.
const EXPIRY_METHOD: &str = "expire";

/// The name of the one timer that deletes all expiring fields of an object. Needs
/// `Feature::ValueExpiry`.
pub const DUE_FIELDS_TIMER: &str = "\0due-fields";
/// The sender of its message, in place of a class. Needs `Feature::ValueExpiry`.
pub(crate) const DUE_FIELDS_SENDER: &str = "$due-fields";
/// What listings show in place of a method. Needs `Feature::ValueExpiry`.
const DUE_FIELDS_METHOD: &str = "expire-fields";

/// Before cluster version 33, each expiring field got a timer of its own. Its name begins with
/// this, and the key of the field follows. Guests and clients can neither see nor cancel it,
/// because their names have no control characters.
const TIMER_PREFIX: &str = "\0field/";
/// The sender of its message, in place of a class. So these messages have a delivery queue of their
/// own.
const FIELD_SENDER: &str = "$field-expiry";
/// What listings show in place of a method.
const FIELD_METHOD: &str = "expire-field";

/// The name of the timer that marks an object whose deletion waits for its workflows.
pub const DELETION_TIMER: &str = "\0deletion";
/// The sender of its message, in place of a class.
const DELETION_SENDER: &str = "$deletion";
/// What listings show in place of a method.
const DELETION_METHOD: &str = "delete";
/// The same for a deletion that erases the object.
const ERASURE_METHOD: &str = "erase";

/// The payload of an object's timer. With it, the time of the deletion can be computed for any
/// `expire_after_hours`. Needs `Feature::ValueExpiry`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct IdleTime {
    /// The lifetime counts from this time, in milliseconds since the Unix epoch. A writing call
    /// after it replaces the timer.
    #[prost(uint64, tag = "1")]
    pub since_ms: u64,
    /// The `lifetime_since_ms` that the class had when the timer was set.
    #[prost(uint64, tag = "2")]
    pub lifetime_since_ms: u64,
}

/// The name of the timer that deletes the field with this key.
pub fn field_timer(key: &str) -> String {
    format!("{TIMER_PREFIX}{key}")
}

impl OutgoingMessage {
    /// The timer of an object in `partition`. It replaces an earlier one.
    pub fn expiry(class: &str, object: &str, partition: PartitionId, due_ms: u64) -> Self {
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
            to_partition: partition,
            due_ms,
            key: Some(EXPIRY_TIMER.to_owned()),
        }
    }

    /// Marks an object in `partition` for deletion, and cancels its workflows. The partition sends
    /// the message when they have ended.
    pub fn deletion(class: &str, object: &str, partition: PartitionId) -> Self {
        let mut timer = Self::expiry(class, object, partition, 0);
        timer.message.from_class = DELETION_SENDER.into();
        timer.message.method = DELETION_METHOD.into();
        timer.key = Some(DELETION_TIMER.to_owned());
        timer
    }

    /// Like [`Self::deletion`], and the deletion erases the object.
    pub fn erasure(class: &str, object: &str, partition: PartitionId) -> Self {
        let mut timer = Self::deletion(class, object, partition);
        timer.message.method = ERASURE_METHOD.into();
        timer
    }

    /// The timer that deletes the due fields of an object in `partition`, beginning at the
    /// [position](crate::DueField::position) `from`. It replaces an earlier one.
    pub fn due_fields(
        class: &str,
        object: &str,
        partition: PartitionId,
        from: &str,
        due_ms: u64,
    ) -> Self {
        let mut timer = Self::expiry(class, object, partition, due_ms);
        timer.message.from_class = DUE_FIELDS_SENDER.into();
        timer.message.method = DUE_FIELDS_METHOD.into();
        timer.message.payload = from.to_owned().into();
        timer.key = Some(DUE_FIELDS_TIMER.to_owned());
        timer
    }

    /// The timer of a field, for an object in `partition`. It replaces an earlier one.
    pub fn field_expiry(
        class: &str,
        object: &str,
        partition: PartitionId,
        key: &str,
        due_ms: u64,
    ) -> Self {
        let mut timer = Self::expiry(class, object, partition, due_ms);
        timer.message.from_class = FIELD_SENDER.into();
        timer.message.method = FIELD_METHOD.into();
        timer.message.payload = key.to_owned().into();
        timer.key = Some(field_timer(key));
        timer
    }
}

impl Message {
    /// Whether the message deletes its receiver or one of its fields, instead of calling a method.
    pub fn deletes_state(&self) -> bool {
        self.is_deletion()
            || self.is_expiry()
            || self.due_fields_from().is_some()
            || self.expired_field().is_some()
    }

    /// Whether the message deletes a receiver that has waited for its workflows.
    pub fn is_deletion(&self) -> bool {
        self.from_class == DELETION_SENDER
    }

    /// Whether it also erases that receiver.
    pub(crate) fn is_erasure(&self) -> bool {
        self.is_deletion() && self.method == ERASURE_METHOD
    }

    /// Whether the message deletes a receiver whose time is over.
    pub fn is_expiry(&self) -> bool {
        self.from_class == EXPIRY_SENDER
    }

    /// What the message of an object's timer knows about the last call. `None` if the timer was
    /// set before cluster version 33.
    pub fn idle_time(&self) -> Option<IdleTime> {
        let payload = Some(&self.payload[..]).filter(|payload| !payload.is_empty())?;
        IdleTime::decode(payload).ok()
    }

    /// The position from which the message deletes due fields. `None` for all other messages.
    pub fn due_fields_from(&self) -> Option<&str> {
        let from = (self.from_class == DUE_FIELDS_SENDER).then_some(&self.payload)?;
        std::str::from_utf8(from).ok()
    }

    /// The key of the field that the message deletes. `None` if it calls a method, or deletes the
    /// whole object.
    pub fn expired_field(&self) -> Option<&str> {
        let key = (self.from_class == FIELD_SENDER).then_some(&self.payload)?;
        std::str::from_utf8(key).ok()
    }
}
