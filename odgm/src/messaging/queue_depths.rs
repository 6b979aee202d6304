//! How many messages a partition stores, for metrics. Records are counted when asked for, up to a
//! bound; no counter is kept.

use std::collections::BTreeMap;

use oprc_types::limits::MIB;
use prost::Message as _;

use super::apply::NEVER_MS;
use super::reads::Messages;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{CONNECTION_DUE_MS, OutboxRecord, QueueRecord, ReadyRecord};
use crate::storage::scan::{Records, decode};

/// Size after which a count of one kind ends. The database reads the values too, and one can have
/// 16 MiB.
const COUNTED_BYTES_MAX: usize = 8 * MIB;
/// The queues whose first messages [`next_message_ages`] reads.
const AGED_QUEUES_MAX: usize = 256;
/// Running tasks and waiting workflows after which the count of the inbox ends.
const SKIPPED_JOBS_MAX: usize = 10_000;

/// For each class that receives one of the next messages of a partition, returns how long its
/// oldest message has waited, in milliseconds. The messages of running tasks do not count.
pub(crate) fn next_message_ages(
    stored: Messages<'_>,
    now_ms: u64,
) -> Result<BTreeMap<String, u64>, OdgmError> {
    let mut ages = BTreeMap::new();
    let (mut queues, mut bytes) = (0, 0);
    let end = keys::READY_MESSAGE.number(now_ms);
    let due = stored.range(keys::READY_MESSAGE.0, &end).uncached();
    let due = due.map(|key, value| Ok((keys::parse_at(key)?, decode::<ReadyRecord>(value)?)));
    for entry in due.take(SKIPPED_JOBS_MAX) {
        let (key, ready) = entry?;
        if ready.job.is_some() && ready.lost_runs > 0 {
            continue;
        }
        let Some(first) = stored.ready_message(key)? else {
            continue;
        };
        // A message becomes ready only at the head of its queue, so the time in a long queue counts
        // from the sending. Delays, retries and the steps of jobs are meant to come later.
        let message = first.message;
        let is_meant_later = message.delayed
            || message.dead_letter_retries > 0
            || ready.attempts > 0
            || ready.job.is_some();
        let since_ms = if is_meant_later {
            key.at_ms
        } else {
            message.sent_ms
        };
        queues += 1;
        bytes += message.encoded_len();
        let age_ms = ages.entry(message.class).or_default();
        *age_ms = now_ms.saturating_sub(since_ms).max(*age_ms);
        if queues >= AGED_QUEUES_MAX || bytes >= COUNTED_BYTES_MAX {
            break;
        }
    }
    Ok(ages)
}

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
    /// Workflows that wait for an operator.
    pub(crate) paused: u64,
}

impl QueueDepths {
    /// The numbers of two partitions together.
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            inbox: self.inbox + other.inbox,
            ready_ms: [self.ready_ms, other.ready_ms].into_iter().flatten().min(),
            outbox: self.outbox + other.outbox,
            timers: self.timers + other.timers,
            dead: self.dead + other.dead,
            paused: self.paused + other.paused,
        }
    }

    /// How many records were read to find these numbers.
    pub(crate) fn counted(&self) -> u64 {
        self.inbox + self.timers + self.dead + self.paused
    }

    /// Counts the messages of a partition. `limit` bounds the inbox, the timers, the dead letters
    /// and the paused workflows, each on its own.
    pub(crate) fn count(stored: Messages<'_>, limit: u64, now_ms: u64) -> Result<Self, OdgmError> {
        let scan = |kind: keys::Kind| stored.prefix(kind.0).uncached();
        let count = |records: Records<'_>| {
            let page = records.page(limit as usize, COUNTED_BYTES_MAX, |_, _| Ok(()));
            page.map(|(records, _)| records.len() as u64)
        };
        let outboxes =
            scan(keys::OUTBOX).map(|_, value| Ok(decode::<OutboxRecord>(value)?.depth()));
        let timers = stored.range(keys::TIMER.0, &keys::TIMER.number(CONNECTION_DUE_MS));
        let mut depths = Self {
            outbox: outboxes.sum::<Result<_, _>>()?,
            timers: count(timers.uncached())?,
            dead: count(scan(keys::DEAD_LETTER))?,
            paused: count(scan(keys::PAUSED_WORKFLOW))?,
            ..Self::default()
        };
        // The queues are visited in the order in which they are ready, so waiting workflows cannot
        // hide a message that is due.
        let mut queues = scan(keys::READY_MESSAGE);
        let mut skipped = 0;
        while skipped < SKIPPED_JOBS_MAX
            && let Some((key, value)) = queues.next_record()?
        {
            let at_ms = keys::parse_at(key)?.at_ms;
            let ready: ReadyRecord = decode(value)?;
            // The run of a task counts as lost from its start until it is settled.
            let is_running = ready.lost_runs > 0;
            let is_waiting = at_ms == NEVER_MS || (at_ms > now_ms && ready.attempts == 0);
            if ready.job.is_some() && (is_running || is_waiting) {
                skipped += 1;
                continue;
            }
            let queue = stored.get(&keys::QUEUE.raw(ready.queue))?;
            let QueueRecord { head, next } = queue.unwrap_or_default();
            depths.inbox = limit.min(depths.inbox + next - head);
            depths.ready_ms.get_or_insert(at_ms);
            if depths.inbox == limit {
                break;
            }
        }
        Ok(depths)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::{ClassId, PartitionId};

    use super::*;
    use crate::messaging::{send, settle};
    use crate::records::{Message, OutgoingMessage, ReadyKey, SettleAction, SettleMessage};
    use crate::testing::{TestDataDir, message_entry};

    const PARTITION: PartitionId = PartitionId(5);

    fn outgoing(to_partition: PartitionId, object: &str, due_ms: u64) -> OutgoingMessage {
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
            to_partition,
            due_ms,
            key: None,
        }
    }

    #[test]
    fn messages_are_counted_by_kind_up_to_the_bound() {
        let dir = TestDataDir::new();
        let state = dir.state(PARTITION);
        assert_eq!(
            QueueDepths::count(Messages(&state), 9, 2_000).unwrap(),
            QueueDepths::default()
        );
        message_entry(&state, 1, 1_000, |messages| {
            for _ in 0..3 {
                send(messages, ClassId(1), &outgoing(PARTITION, "r", 0)).unwrap();
            }
            for _ in 0..4 {
                send(messages, ClassId(1), &outgoing(PartitionId(6), "r", 0)).unwrap();
            }
            for _ in 0..5 {
                send(messages, ClassId(1), &outgoing(PARTITION, "later", 9_000)).unwrap();
            }
        });
        let first = Messages(&state)
            .ready_entries(ReadyKey::default()..ReadyKey::END, 1)
            .unwrap()[0]
            .key;
        let all = QueueDepths::count(Messages(&state), 9, 2_000).unwrap();
        assert_eq!(
            all,
            QueueDepths {
                inbox: 3,
                ready_ms: Some(first.at_ms),
                outbox: 4,
                timers: 5,
                dead: 0,
                paused: 0
            }
        );
        message_entry(&state, 2, 2_000, |messages| {
            let settlement = SettleMessage {
                key: first,
                action: SettleAction::Dead as i32,
                ..SettleMessage::default()
            };
            settle(messages, &settlement).unwrap();
        });
        let after = QueueDepths::count(Messages(&state), 9, 2_000).unwrap();
        assert_eq!((after.inbox, after.dead, after.counted()), (2, 1, 8));
        let bounded = QueueDepths::count(Messages(&state), 2, 2_000).unwrap();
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
    fn age_of_the_next_message_includes_its_time_in_the_queue() {
        let dir = TestDataDir::new();
        let state = dir.state(PARTITION);
        let age = |now_ms| Vec::from_iter(next_message_ages(Messages(&state), now_ms).unwrap());
        let class = outgoing(PARTITION, "r", 0).message.class;
        message_entry(&state, 1, 1_000, |messages| {
            send(messages, ClassId(1), &outgoing(PARTITION, "later", 900_000)).unwrap();
        });
        assert_eq!(age(2_000), []);

        message_entry(&state, 2, 2_000, |messages| {
            for _ in 0..2 {
                send(messages, ClassId(1), &outgoing(PARTITION, "r", 0)).unwrap();
            }
        });
        assert_eq!(age(5_000), [(class.clone(), 3_000)]);

        let ready = Messages(&state).ready_entries(ReadyKey::default()..ReadyKey::END, 1);
        let settlement = SettleMessage {
            key: ready.unwrap()[0].key,
            action: SettleAction::Dead as i32,
            ..SettleMessage::default()
        };
        message_entry(&state, 3, 70_000, |messages| {
            settle(messages, &settlement).unwrap();
        });
        assert_eq!(age(72_000), [(class.clone(), 70_000)]);

        // The queue of another class is behind that queue.
        message_entry(&state, 4, 71_000, |messages| {
            let mut other = outgoing(PARTITION, "s", 0);
            other.message.class = "Zone".into();
            send(messages, ClassId(2), &other).unwrap();
        });
        let ages = BTreeMap::from([(class, 70_000), ("Zone".into(), 1_000)]);
        assert_eq!(age(72_000), Vec::from_iter(ages));
    }

    #[test]
    fn count_of_large_messages_ends_at_their_size() {
        let dir = TestDataDir::new();
        let state = dir.state(PARTITION);
        let mut large = outgoing(PARTITION, "r", 9_000);
        large.message.payload = vec![0; COUNTED_BYTES_MAX / 2 - 100].into();
        message_entry(&state, 1, 1_000, |messages| {
            for outgoing in [&large; 3] {
                send(messages, ClassId(1), outgoing).unwrap();
            }
        });
        assert_eq!(
            QueueDepths::count(Messages(&state), 9, 2_000)
                .unwrap()
                .timers,
            2
        );
    }
}
