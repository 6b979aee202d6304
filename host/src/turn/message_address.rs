//! Turns a message of a guest or a trigger into a record of the commit, addressed to the receiver's partition.

use oprc_odgm::{Message, OutgoingMessage};
use oprc_types::catalog::CatalogView;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::PayloadForm;
use oprc_wasm::GuestMessage;
use oprc_wasm::value::is_json;

/// The object that sends.
pub(super) struct MessageSender<'a> {
    pub(super) class: &'a ClassName,
    pub(super) object: &'a ObjectId,
    /// The Raft group of the sender's partition.
    pub(super) group: u64,
}

impl MessageSender<'_> {
    /// Addresses a message to the partition of its receiver. A message to a function stays in the sender's partition. So
    /// does one to a class that is not deployed: it fails there until the class is.
    pub(super) fn address(
        &self,
        catalog: &CatalogView,
        message: GuestMessage,
        trigger_depth: u32,
        triggered: bool,
    ) -> OutgoingMessage {
        let located = message.object.as_ref().and_then(|object| {
            let class = catalog.class(message.class.as_str())?;
            catalog.locate(class, &message.class, object)
        });
        let to_group = located.map_or(self.group, |info| info.group);
        let json =
            message.payload.is_empty() || std::str::from_utf8(&message.payload).is_ok_and(is_json);
        let due_ms = message.due_ms;
        let key = message.key.map(|key| key.as_str().to_owned());
        let message = Message {
            id: String::new(),
            from_class: self.class.as_str().to_owned(),
            from_object: self.object.as_str().to_owned(),
            class: message.class.as_str().to_owned(),
            object: message
                .object
                .map_or_else(String::new, |object| object.as_str().to_owned()),
            method: message.method.as_str().to_owned(),
            payload: message.payload,
            form: if json {
                PayloadForm::Json
            } else {
                PayloadForm::Raw
            } as i32,
            depth: trigger_depth,
            sent_ms: 0,
            triggered,
            async_invocation: None,
            dead_letter_retries: 0,
            traceparent: String::new(),
            delayed: false,
            sender_number: None,
            class_number: None,
        };
        OutgoingMessage {
            message,
            to_group,
            due_ms,
            key,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use oprc_types::id::MethodName;

    #[test]
    fn message_to_an_unknown_class_stays_in_the_senders_partition() {
        let message = |text: &'static str| GuestMessage {
            class: ClassName::parse("C").unwrap(),
            object: ObjectId::parse("o").ok(),
            method: MethodName::parse("m").unwrap(),
            payload: text.into(),
            due_ms: 0,
            key: None,
        };
        let catalog = CatalogView::default();
        let class = ClassName::parse("S").unwrap();
        let object = ObjectId::parse("s").unwrap();
        let sender = MessageSender {
            class: &class,
            object: &object,
            group: 5,
        };
        let depth = 3;
        let outgoing = sender.address(&catalog, message("{}"), depth, false);
        assert_eq!((outgoing.to_group, outgoing.message.depth), (5, 3));
        assert_eq!(outgoing.message.form, PayloadForm::Json as i32);
        let raw = sender.address(&catalog, message("x"), depth, true);
        assert_eq!(raw.message.form, PayloadForm::Raw as i32);
    }
}
