//! How many messages a group stores, for metrics. Records are counted when asked for, up to a bound; no
//! counter is kept.

use std::ops::ControlFlow;

use oprc_types::limits::MIB;

use super::apply::{MessageStore as _, OutboxRecord, QueueRecord, ReadyRecord, message_keys};
use crate::error::OdgmError;
use crate::storage::group_state::{GroupState, decode};

/// Size after which a count of one kind ends. The database reads the values too, and one can have 16 MiB.
const COUNTED_BYTES_MAX: usize = 8 * MIB;
/// Running tasks and waiting workflows after which the count of the inbox ends.
const SKIPPED_JOBS_MAX: usize = 10_000;

/// Numbers of stored messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct QueueDepths {
    /// Accepted messages that are not processed yet, without running tasks and waiting workflows.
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
    /// Counts the group's messages. `counted_max` bounds the inbox, the timers and the dead letters, each on its own.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn queue_depths(
        &self,
        counted_max: u64,
        now_ms: u64,
    ) -> Result<QueueDepths, OdgmError> {
        let (inbox, ready_ms) = self.inbox_depth(counted_max, now_ms)?;
        Ok(QueueDepths {
            inbox,
            ready_ms,
            outbox: self.outbox_depth()?,
            timers: self.count(&message_keys::timers_prefix(), counted_max)?,
            dead: self.count(&message_keys::dead_letters_prefix(), counted_max)?,
        })
    }

    /// Returns [`QueueDepths::inbox`] and [`QueueDepths::ready_ms`]. The queues are visited in the order in which they are ready, so
    /// waiting workflows cannot hide a message that is due.
    fn inbox_depth(&self, counted_max: u64, now_ms: u64) -> Result<(u64, Option<u64>), OdgmError> {
        const WHAT: &str = "a message that is ready";
        let (mut depth, mut ready_ms, mut skipped) = (0, None, 0);
        self.visit_message_records(&message_keys::ready_messages_prefix(), |key, value| {
            let key = message_keys::parse_ready_message(key);
            let at_ms = key
                .ok_or_else(|| OdgmError::corrupt(WHAT, "its key"))?
                .at_ms;
            let ready: ReadyRecord = decode(value, WHAT)?;
            // The run of a task counts as lost from its start until it is settled.
            let is_running = ready.lost_runs > 0;
            let is_waiting = at_ms > now_ms && ready.attempts == 0;
            let is_last = if ready.job.is_some() && (is_running || is_waiting) {
                skipped += 1;
                skipped == SKIPPED_JOBS_MAX
            } else {
                let queue: Option<QueueRecord> =
                    self.message_record(&message_keys::queue(&ready.queue), "a queue")?;
                depth += queue.map_or(0, |queue| queue.next.saturating_sub(queue.head));
                ready_ms = ready_ms.or(Some(at_ms));
                depth >= counted_max
            };
            Ok(if is_last {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        Ok((depth.min(counted_max), ready_ms))
    }

    /// The records of the outboxes tell how many messages there are.
    pub(crate) fn outbox_depth(&self) -> Result<u64, OdgmError> {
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
    use crate::messaging::apply::{
        Message, OutgoingMessage, ReadyKey, SettleAction, SettleMessage, send, settle,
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
        assert_eq!(
            group.queue_depths(9, 2_000).unwrap(),
            QueueDepths::default()
        );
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
        let all = group.queue_depths(9, 2_000).unwrap();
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
        let after = group.queue_depths(9, 2_000).unwrap();
        assert_eq!((after.inbox, after.dead, after.counted()), (2, 1, 8));
        let bounded = group.queue_depths(2, 2_000).unwrap();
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
        let mut large = outgoing(GROUP, "r", 9_000);
        large.message.payload = vec![0; COUNTED_BYTES_MAX / 2].into();
        message_entry(&group, 1, 1_000, |messages| {
            for outgoing in [&large, &large, &outgoing(GROUP, "r", 9_000)] {
                send(messages, 1, outgoing).unwrap();
            }
        });
        assert_eq!(group.queue_depths(9, 2_000).unwrap().timers, 2);
    }
}
