//! How many messages a group stores, for metrics. Records are counted when asked for, up to a bound; no
//! counter is kept.

use std::ops::ControlFlow;

use oprc_types::limits::MIB;

use super::group_state::{GroupState, decode};
use crate::error::OdgmError;
use crate::state_machine::messaging::{MessageStore as _, OutboxRecord, ReadyKey, message_keys};

/// Size after which a count of one kind ends. The database reads the values too, and one can have 16 MiB.
const COUNTED_BYTES_MAX: usize = 8 * MIB;

/// Numbers of stored messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct QueueDepths {
    /// Accepted messages that are not processed yet.
    pub(crate) inbox: u64,
    /// The earliest time at which one of them may run, in milliseconds since the Unix epoch.
    pub(crate) ready_ms: Option<u64>,
    /// Messages that the receivers' partitions have not accepted yet.
    pub(crate) outbox: u64,
    pub(crate) timers: u64,
    pub(crate) dead: u64,
}

impl QueueDepths {
    /// The numbers of two groups together.
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            inbox: self.inbox + other.inbox,
            ready_ms: [self.ready_ms, other.ready_ms].into_iter().flatten().min(),
            outbox: self.outbox + other.outbox,
            timers: self.timers + other.timers,
            dead: self.dead + other.dead,
        }
    }

    /// How many records were read to find these numbers.
    pub(crate) fn counted(&self) -> u64 {
        self.inbox + self.timers + self.dead
    }
}

impl GroupState {
    /// Counts the group's messages. `counted_max` and [`COUNTED_BYTES_MAX`] bound the inbox, the timers and the dead letters,
    /// each on its own.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn queue_depths(&self, counted_max: u64) -> Result<QueueDepths, OdgmError> {
        let first = self.ready_entries(ReadyKey::default(), 1)?;
        Ok(QueueDepths {
            inbox: self.count(&message_keys::queued_messages_prefix(), counted_max)?,
            ready_ms: first.first().map(|entry| entry.key.at_ms),
            outbox: self.outbox_depth()?,
            timers: self.count(&message_keys::timers_prefix(), counted_max)?,
            dead: self.count(&message_keys::dead_letters_prefix(), counted_max)?,
        })
    }

    /// The records of the outboxes tell how many messages there are.
    fn outbox_depth(&self) -> Result<u64, OdgmError> {
        let prefix = message_keys::outboxes_prefix();
        let mut depth = 0;
        for (_, value) in self.scan(&prefix, &prefix, usize::MAX)? {
            let outbox: OutboxRecord = decode(&value, "an outbox")?;
            depth += outbox.depth();
        }
        Ok(depth)
    }

    fn count(&self, prefix: &[u8], counted_max: u64) -> Result<u64, OdgmError> {
        let mut count = 0;
        let mut bytes = 0;
        self.visit_message_records(prefix, |_, value| {
            if count == counted_max || bytes >= COUNTED_BYTES_MAX {
                return Ok(ControlFlow::Break(()));
            }
            bytes += value.len();
            count += 1;
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::state_machine::messaging::{
        Message, OutgoingMessage, SettleAction, SettleMessage, send, settle,
    };
    use crate::testing::{TestDataDir, message_entry};

    const GROUP: u64 = 5;

    fn outgoing(to_group: u64, object: &str, due_ms: u64) -> OutgoingMessage {
        let message = Message {
            from_class: "S".into(),
            from_object: "s".into(),
            class: "R".into(),
            object: object.into(),
            method: "m".into(),
            ..Message::default()
        };
        OutgoingMessage {
            message,
            to_group,
            due_ms,
            key: None,
        }
    }

    #[test]
    fn messages_are_counted_by_kind_up_to_the_bound() {
        let dir = TestDataDir::new();
        let group = dir.group(GROUP);
        assert_eq!(group.queue_depths(9).unwrap(), QueueDepths::default());
        message_entry(&group, 1, 1_000, |messages| {
            for _ in 0..3 {
                send(messages, 1, &outgoing(GROUP, "r", 0)).unwrap();
            }
            for _ in 0..4 {
                send(messages, 1, &outgoing(6, "r", 0)).unwrap();
            }
            for _ in 0..5 {
                send(messages, 1, &outgoing(GROUP, "later", 9_000)).unwrap();
            }
        });
        let first = group.ready_entries(ReadyKey::default(), 1).unwrap()[0].key;
        let all = group.queue_depths(9).unwrap();
        assert_eq!(
            all,
            QueueDepths {
                inbox: 3,
                ready_ms: Some(first.at_ms),
                outbox: 4,
                timers: 5,
                dead: 0
            }
        );
        message_entry(&group, 2, 2_000, |messages| {
            let settlement = SettleMessage {
                key: first,
                action: SettleAction::Dead as i32,
                ..SettleMessage::default()
            };
            settle(messages, &settlement).unwrap();
        });
        let after = group.queue_depths(9).unwrap();
        assert_eq!((after.inbox, after.dead, after.counted()), (2, 1, 8));
        let bounded = group.queue_depths(2).unwrap();
        assert_eq!(
            (bounded.inbox, bounded.timers, bounded.outbox),
            (2, 2, 4),
            "outboxes are not counted"
        );
        let both = after.plus(QueueDepths {
            ready_ms: Some(1),
            ..bounded
        });
        assert_eq!((both.inbox, both.dead, both.ready_ms), (4, 2, Some(1)));
    }

    #[test]
    fn count_of_large_messages_ends_at_their_size() {
        let dir = TestDataDir::new();
        let group = dir.group(GROUP);
        let mut large = outgoing(GROUP, "r", 0);
        large.message.payload = vec![0; COUNTED_BYTES_MAX / 2].into();
        message_entry(&group, 1, 1_000, |messages| {
            for outgoing in [&large, &large, &outgoing(GROUP, "r", 0)] {
                send(messages, 1, outgoing).unwrap();
            }
        });
        assert_eq!(group.queue_depths(9).unwrap().inbox, 2);
    }
}
