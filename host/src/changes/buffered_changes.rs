//! Everything that a run has changed so far.

use std::collections::BTreeMap;

use oprc_types::catalog::ClassLimits;
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::limits::{EMITTED_BYTES_MAX, EMITTED_EVENTS_MAX};
use oprc_types::wire::Emitted;
use oprc_wasm::GuestMessage;

use super::write_buffer::WriteBuffer;
use crate::problems::check_limit;

/// The memory of an item besides its contents: its entry in a half-full B-tree node, and the
/// allocations of its key and value.
pub(crate) const ITEM_MEMORY_BYTES: usize = 192;

/// What a run has changed so far. Nothing of it is committed.
#[derive(Debug, Default, Clone)]
pub(crate) struct BufferedChanges {
    pub(crate) fields: WriteBuffer,
    /// The deletion in `fields` also erases the history of the object.
    pub(crate) erases: bool,
    /// A method that is not read-only has run. That renews the lifetime of the object, even if the
    /// method has changed nothing: the host cannot see the assignment of an equal value.
    pub(crate) has_writing_call: bool,
    pub(crate) expirations: FieldExpirations,
    pub(crate) events: EmittedEvents,
    pub(crate) messages: SentMessages,
}

impl BufferedChanges {
    /// Size of all writes, times of fields, events and messages, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.fields.bytes() + self.expirations.bytes + self.events.bytes + self.messages.bytes
    }

    /// Number of all writes, times of fields, events, messages and cancelled timers.
    pub(crate) fn items(&self) -> usize {
        self.fields.items()
            + self.expirations.due_ms.len()
            + self.events.items.len()
            + self.messages.items()
    }

    /// The approximate size in memory. For small items it is far larger than [`Self::bytes`].
    pub(crate) fn memory_bytes(&self) -> usize {
        // Messages count twice: they have several names, and an entry in a second map.
        self.bytes() + (self.items() + self.messages.items()) * ITEM_MEMORY_BYTES
    }
}

/// The events that a turn has emitted so far. They are published if the turn commits.
#[derive(Debug, Default, Clone)]
pub(crate) struct EmittedEvents {
    pub(crate) items: Vec<Emitted>,
    /// Size of all topics and payloads.
    bytes: usize,
}

impl EmittedEvents {
    /// Adds an event.
    ///
    /// # Errors
    /// `write-limit` if the turn emits too many events or bytes.
    pub(crate) fn add(&mut self, emitted: Emitted) -> Result<(), Problem> {
        let bytes = self.bytes + emitted.topic.len() + emitted.payload.len();
        if self.items.len() == EMITTED_EVENTS_MAX || bytes > EMITTED_BYTES_MAX {
            let detail = format!(
                "the turn emits more than {EMITTED_EVENTS_MAX} events or {EMITTED_BYTES_MAX} bytes"
            );
            return Err(Problem::new(Code::WriteLimit, detail)
                .hint("emit a reference, and write the rest into fields"));
        }
        self.bytes = bytes;
        self.items.push(emitted);
        Ok(())
    }
}

/// Counted for each time in addition to the field's key.
const EXPIRY_OVERHEAD_BYTES: usize = 64;

/// The times that a turn has set for the deletion of fields.
#[derive(Debug, Default, Clone)]
pub(crate) struct FieldExpirations {
    /// In milliseconds since the Unix epoch. `None` if the field is to remain.
    due_ms: BTreeMap<FieldKey, Option<u64>>,
    bytes: usize,
}

impl FieldExpirations {
    /// Whether a field gets a time.
    pub(crate) fn has_time(&self) -> bool {
        self.due_ms.values().any(Option::is_some)
    }

    /// The time that the turn has set for a field, or `committed` if the turn has neither set nor
    /// removed one.
    ///
    /// # Errors
    /// Those of `committed`.
    pub(crate) fn get_or(
        &self,
        key: &FieldKey,
        committed: impl FnOnce() -> Result<Option<u64>, Problem>,
    ) -> Result<Option<u64>, Problem> {
        self.due_ms.get(key).copied().map_or_else(committed, Ok)
    }

    /// Sets when a field is deleted.
    ///
    /// # Errors
    /// `write-limit` above the class's `write_keys`.
    pub(crate) fn set(
        &mut self,
        key: FieldKey,
        due_ms: Option<u64>,
        limits: &ClassLimits,
    ) -> Result<(), Problem> {
        let bytes = key.as_str().len() + EXPIRY_OVERHEAD_BYTES;
        if self.due_ms.insert(key, due_ms).is_none() {
            self.bytes += bytes;
        }
        let excess =
            |max| format!("the turn sets the expiry of more than write_keys = {max} fields");
        check_limit(self.due_ms.len(), limits.write_keys, excess, "set fewer")
    }

    /// The fields with their times.
    pub(crate) fn into_times(self) -> impl Iterator<Item = (FieldKey, Option<u64>)> {
        self.due_ms.into_iter()
    }
}

/// Counted for each message and each cancelled timer in addition to its texts and payload.
const OVERHEAD_BYTES: usize = 64;

/// The messages that a turn has sent and cancelled so far.
#[derive(Debug, Default, Clone)]
pub(crate) struct SentMessages {
    /// By number, in the order of sending.
    messages: BTreeMap<u64, GuestMessage>,
    next_number: u64,
    named: BTreeMap<FieldKey, NamedMessage>,
    /// Number of committed timers that the turn has cancelled.
    cancelled_timers: usize,
    bytes: usize,
}

/// What the turn did to the timer of one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct NamedMessage {
    /// Number of the message that the turn sent under the name.
    sent: Option<u64>,
    /// The turn cancelled a committed timer.
    cancelled: bool,
}

impl SentMessages {
    /// Number of messages and cancelled timers.
    pub(crate) fn items(&self) -> usize {
        self.messages.len() + self.cancelled_timers
    }

    /// Adds a message. It replaces the one that this turn sent under the same name.
    ///
    /// # Errors
    /// `write-limit` above the class's `messages_max` or `write_kib`.
    pub(crate) fn send(
        &mut self,
        message: GuestMessage,
        limits: &ClassLimits,
    ) -> Result<(), Problem> {
        let number = self.next_number;
        self.next_number += 1;
        if let Some(key) = &message.key {
            let named = self.named.entry(key.clone()).or_default();
            let replaced = named.sent.replace(number);
            self.remove(replaced);
        }
        self.bytes += bytes(&message);
        self.messages.insert(number, message);
        let count = self.messages.len();
        let excess = |max| format!("the turn sends more than messages_max = {max} messages");
        check_limit(count, limits.messages_max, excess, "send fewer")?;
        self.check_bytes(limits)
    }

    fn check_bytes(&self, limits: &ClassLimits) -> Result<(), Problem> {
        let what = "the messages and cancelled timers of the turn";
        let excess = |max| format!("{what} take more than write_kib = {max} KiB");
        let kib = self.bytes.div_ceil(1024);
        check_limit(kib, limits.write_kib, excess, "send or cancel less")
    }

    /// Cancels the timer of that name. `committed` says whether the committed state has one.
    /// Returns whether there was one.
    ///
    /// # Errors
    /// `write-limit` above the class's `write_kib`, and those of `committed`.
    pub(crate) fn cancel(
        &mut self,
        key: &FieldKey,
        limits: &ClassLimits,
        committed: impl FnOnce() -> Result<bool, Problem>,
    ) -> Result<bool, Problem> {
        let before = self.named.get(key).copied().unwrap_or_default();
        let exists = !before.cancelled && committed()?;
        self.remove(before.sent);
        if before.cancelled || exists {
            let named = self.named.entry(key.clone()).or_default();
            named.sent = None;
            named.cancelled = true;
        } else {
            self.named.remove(key);
        }

        if exists {
            self.cancelled_timers += 1;
            self.bytes += key.as_str().len() + OVERHEAD_BYTES;
            self.check_bytes(limits)?;
        }
        Ok(before.sent.is_some() || exists)
    }

    fn remove(&mut self, number: Option<u64>) {
        if let Some(message) = number.and_then(|number| self.messages.remove(&number)) {
            self.bytes -= bytes(&message);
        }
    }

    /// The messages in the order of sending, and the names of the committed timers to cancel.
    pub(crate) fn into_changes(self) -> (Vec<GuestMessage>, Vec<String>) {
        let cancelled = self.named.into_iter().filter(|(_, named)| named.cancelled);
        let cancelled = cancelled.map(|(key, _)| key.as_str().to_owned());
        (self.messages.into_values().collect(), cancelled.collect())
    }
}

fn bytes(message: &GuestMessage) -> usize {
    let names = message.class.as_str().len()
        + message.object.as_ref().map_or(0, |id| id.as_str().len())
        + message.method.as_str().len()
        + message.key.as_ref().map_or(0, |key| key.as_str().len());
    message.payload.len() + names + OVERHEAD_BYTES
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod emitted_events_tests {
    use super::*;

    fn emitted(bytes: usize) -> Emitted {
        Emitted {
            topic: "t".into(),
            payload: vec![0; bytes - 1].into(),
            notice: None,
        }
    }

    #[test]
    fn number_of_events_is_limited() {
        let mut events = EmittedEvents::default();
        for _ in 0..EMITTED_EVENTS_MAX {
            events.add(emitted(1)).unwrap();
        }
        assert_eq!(events.add(emitted(1)).unwrap_err().kind(), Code::WriteLimit);
        assert_eq!(events.items.len(), EMITTED_EVENTS_MAX);
    }

    #[test]
    fn bytes_of_events_are_limited() {
        let mut events = EmittedEvents::default();
        assert_eq!(
            events
                .add(emitted(EMITTED_BYTES_MAX + 1))
                .unwrap_err()
                .kind(),
            Code::WriteLimit
        );
        events.add(emitted(EMITTED_BYTES_MAX - 1)).unwrap();
        assert_eq!(events.add(emitted(2)).unwrap_err().kind(), Code::WriteLimit);
        events.add(emitted(1)).unwrap();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod field_expirations_tests {
    use super::*;

    fn key(name: &str) -> FieldKey {
        FieldKey::parse(name).unwrap()
    }

    #[test]
    fn last_time_of_a_field_counts_and_their_number_is_limited() {
        let limits = ClassLimits {
            write_keys: 2,
            ..ClassLimits::default()
        };
        let mut expirations = FieldExpirations::default();
        expirations.set(key("a"), Some(5), &limits).unwrap();
        expirations.set(key("b"), Some(6), &limits).unwrap();
        let bytes = expirations.bytes;
        expirations.set(key("a"), None, &limits).unwrap();
        assert_eq!(expirations.bytes, bytes);
        let times: Vec<_> = expirations.clone().into_times().collect();
        assert_eq!(times, [(key("a"), None), (key("b"), Some(6))]);
        assert_eq!(
            expirations.set(key("c"), None, &limits).unwrap_err().kind(),
            Code::WriteLimit
        );
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod sent_messages_tests {
    use super::*;
    use oprc_types::id::{ClassName, MethodName, ObjectId};

    fn message(text: &str, key: Option<&str>) -> GuestMessage {
        GuestMessage {
            class: ClassName::parse("C").unwrap(),
            object: ObjectId::parse("o").ok(),
            method: MethodName::parse("m").unwrap(),
            payload: text.to_owned().into(),
            due_ms: 0,
            purpose: oprc_wasm::Purpose::Send,
            key: key.map(|key| FieldKey::parse(key).unwrap()),
        }
    }

    fn limits(messages_max: u64) -> ClassLimits {
        ClassLimits {
            messages_max,
            write_kib: 1,
            ..ClassLimits::default()
        }
    }

    fn changes(messages: SentMessages) -> (Vec<String>, Vec<String>) {
        let (sent, cancelled) = messages.into_changes();
        let texts = sent
            .iter()
            .map(|message| String::from_utf8(message.payload.to_vec()).unwrap());
        (texts.collect(), cancelled)
    }

    #[test]
    fn messages_of_a_turn_are_limited() {
        let mut messages = SentMessages::default();
        messages.send(message("a", None), &limits(2)).unwrap();
        messages.send(message("b", Some("k")), &limits(2)).unwrap();
        messages.send(message("c", Some("k")), &limits(2)).unwrap(); // replaces the second
        assert_eq!(
            messages
                .send(message("d", None), &limits(2))
                .unwrap_err()
                .kind(),
            Code::WriteLimit
        );
        let mut messages = SentMessages::default();
        messages
            .send(message(&"x".repeat(1024 - 67), None), &limits(9))
            .unwrap();
        assert_eq!(
            messages
                .send(message("", None), &limits(9))
                .unwrap_err()
                .kind(),
            Code::WriteLimit
        );
    }

    #[test]
    fn names_of_timers_count_for_the_write_limit() {
        let cancel_all = |name_bytes: usize| {
            let mut messages = SentMessages::default();
            let named = message("", Some(&"s".repeat(256 - 67)));
            messages.send(named, &limits(9)).unwrap();
            for name in ["a".repeat(192), "b".repeat(192), "c".repeat(name_bytes)] {
                let key = FieldKey::parse(&name).unwrap();
                messages.cancel(&key, &limits(9), || Ok(true))?;
            }
            Ok::<_, Problem>(messages.bytes)
        };
        assert_eq!(cancel_all(192), Ok(1024));
        assert_eq!(cancel_all(193).unwrap_err().kind(), Code::WriteLimit);
    }

    #[test]
    fn replaced_and_cancelled_messages_take_no_memory() {
        let mut messages = SentMessages::default();
        for n in 0..100 {
            messages.send(message("a", Some("k")), &limits(1)).unwrap();
            messages
                .cancel(
                    &FieldKey::parse(&format!("k{n}")).unwrap(),
                    &limits(1),
                    || Ok(false),
                )
                .unwrap();
        }
        assert_eq!((messages.messages.len(), messages.named.len()), (1, 1));
    }

    #[test]
    fn cancelled_message_is_not_sent() {
        let key = FieldKey::parse("k").unwrap();
        let mut messages = SentMessages::default();
        assert!(
            !messages.cancel(&key, &limits(9), || Ok(false)).unwrap(),
            "there is none"
        );
        assert!(messages.cancel(&key, &limits(9), || Ok(true)).unwrap());
        assert!(
            !messages.cancel(&key, &limits(9), || Ok(true)).unwrap(),
            "it is cancelled already"
        );
        messages.send(message("a", Some("k")), &limits(9)).unwrap();
        messages.send(message("b", None), &limits(9)).unwrap();
        assert!(
            messages.cancel(&key, &limits(9), || Ok(true)).unwrap(),
            "the turn's own"
        );
        assert_eq!(messages.items(), 2);
        assert_eq!(
            changes(messages),
            (vec!["b".to_owned()], vec!["k".to_owned()])
        );
        // the commit itself replaces a timer of the same name
        let mut messages = SentMessages::default();
        messages.send(message("a", Some("k")), &limits(9)).unwrap();
        assert_eq!(changes(messages), (vec!["a".to_owned()], vec![]));
        let mut messages = SentMessages::default();
        messages.send(message("a", Some("k")), &limits(9)).unwrap();
        assert!(
            messages.cancel(&key, &limits(9), || Ok(true)).unwrap(),
            "both the committed one and the turn's own"
        );
        assert_eq!(changes(messages), (vec![], vec!["k".to_owned()]));
    }
}
