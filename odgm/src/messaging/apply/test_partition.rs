//! The messages of a partition in a map instead of the database, and messages for tests.

#![allow(clippy::unwrap_used)]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;

use oprc_types::id::{ClassId, PartitionId};
use prost::Message as _;

use super::*;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::ClassUsage;

/// The messages of a partition, and its log position.
#[derive(Default, Clone)]
pub(super) struct TestPartition {
    pub(super) stored: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) partition: PartitionId,
    pub(super) index: u64,
    /// See [`MessageTransaction::sequences_after`].
    pub(super) sequences_after: u64,
    /// A turn has locked every object.
    pub(super) is_locked: bool,
    /// Number of records that scans have returned.
    pub(super) scanned: Cell<usize>,
    /// The counters of all classes together.
    pub(super) usage: ClassUsage,
}

impl MessageStore for TestPartition {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, OdgmError> {
        Ok(self.stored.get(key).cloned())
    }

    fn scan(&self, from: &[u8], prefix: &[u8], limit: usize) -> Result<Records, OdgmError> {
        let rest = self
            .stored
            .range(from.to_vec()..)
            .take_while(|(key, _)| key.starts_with(prefix));
        Ok(rest
            .take(limit)
            .inspect(|_| self.scanned.set(self.scanned.get() + 1))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }

    fn first(&self, keys: Range<&[u8]>) -> Result<Option<Record>, OdgmError> {
        let mut rest = self.stored.range(keys.start.to_vec()..);
        let first = rest.next().filter(|(key, _)| &key[..] < keys.end);
        self.scanned.set(self.scanned.get() + first.iter().len());
        Ok(first.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn is_object_locked(&self, _: ClassId, _: &str) -> Result<bool, OdgmError> {
        Ok(self.is_locked)
    }
}

impl TestPartition {
    pub(super) fn new(partition: PartitionId) -> Self {
        Self {
            partition,
            ..Self::default()
        }
    }

    /// Applies one entry at `now_ms`.
    pub(super) fn entry<T>(
        &mut self,
        now_ms: u64,
        apply: impl FnOnce(&mut MessageTransaction<'_>) -> T,
    ) -> T {
        self.index += 1;
        let mut messages = MessageTransaction::new(&*self, self.partition, self.index, now_ms);
        messages.sequences_after = self.sequences_after;
        let result = apply(&mut messages);
        let usage = messages
            .usage
            .values()
            .copied()
            .fold(self.usage, ClassUsage::plus);
        let (changes, _) = messages.finish();
        self.usage = usage;
        for (key, value) in changes {
            match value {
                Some(value) => self.stored.insert(key, value),
                None => self.stored.remove(&key),
            };
        }
        result
    }

    pub(super) fn send(&mut self, now_ms: u64, outgoing: &OutgoingMessage) {
        self.entry(now_ms, |messages| {
            send(messages, ClassId(1), outgoing).unwrap();
        });
    }

    pub(super) fn settle(&mut self, now_ms: u64, settlement: &SettleMessage) {
        self.entry(now_ms, |messages| settle(messages, settlement).unwrap());
    }

    pub(super) fn cancel_timer(
        &mut self,
        now_ms: u64,
        class: ClassId,
        object: &str,
        name: &str,
    ) -> bool {
        self.entry(now_ms, |messages| {
            cancel_timer(messages, class, object, name).unwrap()
        })
    }

    pub(super) fn command(&mut self, now_ms: u64, operation: MessageOperation) -> MessageReply {
        let command = MessageCommand {
            term: 1,
            operation: Some(operation),
        };
        self.entry(now_ms, |messages| {
            apply_command(messages, &command, 1).unwrap()
        })
    }

    pub(super) fn fire_timers(&mut self, now_ms: u64, limit: u32) -> MessageReply {
        self.command(
            now_ms,
            MessageOperation::FireTimers(FireTimers { from_ms: 0, limit }),
        )
    }

    /// The messages that may run at `now_ms`, as (key, payload, attempts).
    pub(super) fn ready(&self, now_ms: u64) -> Vec<(ReadyKey, String, u32)> {
        let all = self.ready_messages();
        let all = all
            .into_iter()
            .map(|(key, ready, message)| (key, text(&message), ready.attempts));
        all.filter(|(key, ..)| key.at_ms <= now_ms).collect()
    }

    pub(super) fn ready_messages(&self) -> Vec<(ReadyKey, ReadyRecord, Message)> {
        let prefix = Vec::from(keys::READY_MESSAGE);
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            let key = keys::parse_at(&key).unwrap();
            let ready = ReadyRecord::decode(&*value).unwrap();
            let message = &self.stored[&keys::queued_message(&ready.queue, ready.number)];
            let message = Message::decode(&**message).unwrap();
            (key, ready, message)
        };
        self.scan(&prefix, &prefix, usize::MAX)
            .unwrap()
            .into_iter()
            .map(read)
            .collect()
    }

    /// How often each ready message was retried as a dead letter.
    pub(super) fn dead_letter_retries(&self) -> Vec<u32> {
        self.ready_messages()
            .iter()
            .map(|(.., message)| message.dead_letter_retries)
            .collect()
    }

    /// Runs the first ready message, and returns its payload.
    fn run_first(&mut self, now_ms: u64) -> Option<String> {
        let (key, payload, _) = self.ready(now_ms).into_iter().next()?;
        self.settle(now_ms, &settlement(key, SettleAction::Consumed));
        Some(payload)
    }

    pub(super) fn run_all(&mut self, now_ms: u64) -> Vec<String> {
        std::iter::from_fn(|| self.run_first(now_ms)).collect()
    }

    /// The messages in the outbox for `to_partition` from number `first` on.
    pub(super) fn outbox(
        &self,
        to_partition: PartitionId,
        first: u64,
        limit: usize,
    ) -> Vec<Message> {
        let from = keys::outbox_message(to_partition, first);
        let found = self
            .scan(&from, &keys::OUTBOX_MESSAGE.partition(to_partition), limit)
            .unwrap();
        found
            .into_iter()
            .map(|(_, value)| Message::decode(&*value).unwrap())
            .collect()
    }

    pub(super) fn dead_letters(&self, class: &str) -> Vec<(DeadLetterKey, DeadLetterRecord)> {
        let prefix = keys::DEAD_LETTER.text(class);
        let found = self.scan(&prefix, &prefix, usize::MAX).unwrap();
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            (
                keys::parse_dead_letter(&key).unwrap(),
                DeadLetterRecord::decode(&*value).unwrap(),
            )
        };
        found.into_iter().map(read).collect()
    }

    /// Number of records, except for the clock, outbox bounds and high-water marks, which are never
    /// deleted.
    pub(super) fn record_count(&self) -> usize {
        let is_permanent = |key: &Vec<u8>| *key == keys::CLOCK.0 || key[0] == 0x0a;
        let count = self.stored.keys().filter(|key| !is_permanent(key)).count();
        assert!(count > 0 || self.usage.is_zero(), "{:?}", self.usage);
        count
    }
}

pub(super) fn text(message: &Message) -> String {
    String::from_utf8(message.payload.to_vec()).unwrap()
}

pub(super) fn outgoing(
    from: &str,
    to: &str,
    to_partition: PartitionId,
    payload: &str,
) -> OutgoingMessage {
    let message = Message {
        from_class: "S".into(),
        from_object: from.into(),
        class: "R".into(),
        object: to.into(),
        method: "m".into(),
        payload: payload.to_owned().into(),
        ..Message::default()
    };
    OutgoingMessage {
        message,
        to_partition,
        ..OutgoingMessage::default()
    }
}

pub(super) fn at(due_ms: u64, outgoing: OutgoingMessage) -> OutgoingMessage {
    OutgoingMessage { due_ms, ..outgoing }
}

pub(super) fn named(key: &str, outgoing: OutgoingMessage) -> OutgoingMessage {
    OutgoingMessage {
        key: Some(key.into()),
        ..outgoing
    }
}

pub(super) fn settlement(key: ReadyKey, action: SettleAction) -> SettleMessage {
    SettleMessage {
        key,
        action: action as i32,
        ..SettleMessage::default()
    }
}
