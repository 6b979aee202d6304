//! Estimates the disk space of one partition, and what classes use of it. All functions block.
//!
//! Most records have their class in the key, so `RocksDB` estimates their size from the indexes of its files. The estimate
//! is after compression. It includes deleted data until a compaction, and nothing that is only in memory. Timers and
//! outboxes are not ordered by class. Events count for no class, because the event log has a fixed limit.
//!
//! Small records that exist only beside a counted one are left out: the bounds and ready record of a queue, the totals of waiting
//! calls, and the name of a timer.

use std::collections::HashMap;
use std::ops::{ControlFlow, Range};

use oprc_types::access::{ClassPattern, ClassPatterns, Team};
use prost::Message as _;

use super::group_state::{GroupState, decode, get};
use super::key_encoding::prefix_end;
use super::records::{ClassUsageRecord, OutcomeSpace};
use super::state_db::StateDb;
use crate::error::OdgmError;
use crate::state_machine::messaging::{Message, MessageStore as _, TimerTotals, message_keys};

/// The keys from `start` up to `end`.
pub(crate) type KeyRange = Range<Vec<u8>>;

/// The end of a text in a key.
const TEXT_END_BYTES: usize = 2;

impl StateDb {
    /// Estimates the size of a range in the table files.
    pub(crate) fn estimate_bytes(&self, range: &KeyRange) -> u64 {
        let range = rocksdb::Range::new(&range.start, &range.end);
        self.db.get_approximate_sizes(&[range]).iter().sum()
    }
}

impl GroupState {
    /// Estimates the size of all records of the partition, and keeps the result for [`Self::size_bytes`]. This reads no records.
    pub(crate) fn sample_size(&self) -> u64 {
        let range = prefix_range(self.space().prefix());
        let bytes = range.map_or(0, |range| self.db.estimate_bytes(&range));
        *self.size_bytes.lock() = Some(bytes);
        bytes
    }

    /// The objects, indexes, stored outcomes, held turns, asynchronous calls and schedules of a class.
    pub(crate) fn class_ranges(&self, class: u64) -> impl Iterator<Item = KeyRange> + use<> {
        let space = self.space();
        let prefixes = [
            space.class_prefix(class),
            space.class_index_rows_prefix(class),
            space.class_outcomes_prefix(class),
            space.class_results_prefix(class),
            space.class_held_turns_prefix(class),
            space.class_turn_inputs_prefix(class),
            // The record of a call has the problem of its last attempt.
            space.message_record(&message_keys::class_invocations_prefix(class)),
            // The record of a schedule stays if a deployment removes the schedule.
            space.message_record(&message_keys::class_schedules_prefix(class)),
        ];
        prefixes.into_iter().filter_map(prefix_range)
    }

    /// The waiting messages and the dead letters for all names that a pattern matches. They exist without a class too, and
    /// outlast its purge.
    pub(crate) fn message_ranges(
        &self,
        receivers: &ClassPattern,
    ) -> impl Iterator<Item = KeyRange> + use<> {
        let space = self.space();
        let (name, open_bytes) = match receivers.as_str().strip_suffix('*') {
            Some(beginning) => (beginning, TEXT_END_BYTES),
            None => (receivers.as_str(), 0),
        };
        let prefixes = [
            message_keys::receiver_messages_prefix(name, None),
            message_keys::class_dead_letters_prefix(name),
        ];
        prefixes.into_iter().filter_map(move |prefix| {
            prefix_range(space.message_record(&prefix[..prefix.len() - open_bytes]))
        })
    }

    /// The waiting messages and the dead letters for all names that none of the patterns matches.
    pub(crate) fn message_ranges_except(&self, receivers: &[ClassPattern]) -> Vec<KeyRange> {
        let mut excluded: Vec<_> = receivers
            .iter()
            .flat_map(|pattern| self.message_ranges(pattern))
            .collect();
        excluded.sort_by(|one, other| one.start.cmp(&other.start));
        let prefixes = [
            message_keys::queued_messages_prefix(),
            message_keys::dead_letters_prefix(),
        ];
        let kinds = prefixes.map(|prefix| prefix_range(self.space().message_record(&prefix)));
        let mut ranges = Vec::new();
        for all in kinds.into_iter().flatten() {
            let mut start = &all.start;
            for gap in excluded.iter().filter(|gap| all.contains(&gap.start)) {
                if *start < gap.start {
                    ranges.push(start.clone()..gap.start.clone());
                }
                start = start.max(&gap.end);
            }
            ranges.push(start.clone()..all.end.clone());
        }
        ranges
    }

    /// Estimates the size of the expiry records of a team's outcomes. They outlast the purge of their class.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn expiry_bytes(&self, team: Team, now_ms: u64) -> Result<u64, OdgmError> {
        let space = self.space();
        let mut id_bytes = 0;
        for ids in [OutcomeSpace::ShortIds, OutcomeSpace::LongIds] {
            let key = space.class_usage(team.number(), ids as u8);
            let record = get::<ClassUsageRecord>(&self.db, &key, "the usage of a team's outcomes")?;
            id_bytes += record.unwrap_or_default().usage.bytes;
        }
        let Some(end) = prefix_end(space.outcome_expiries_prefix()).filter(|_| id_bytes > 0) else {
            return Ok(0);
        };
        // Only commits delete the records that are due, so these must not stop commits.
        let of_all_teams = self
            .db
            .estimate_bytes(&(space.outcome_expiry(now_ms, 0)..end));
        // The other half is in the outcomes.
        Ok(of_all_teams.min(id_bytes / 2))
    }

    /// Estimates the size of the timers of all classes. This reads no records.
    pub(crate) fn estimate_timers(&self) -> u64 {
        let prefix = self.space().message_record(&message_keys::timers_prefix());
        prefix_range(prefix).map_or(0, |range| self.db.estimate_bytes(&range))
    }

    /// Returns the size of the timers of a class, before compression. Reads one record for each of its objects with timers.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn timer_bytes(&self, class: u64) -> Result<u64, OdgmError> {
        let prefix = message_keys::class_timer_totals_prefix(class);
        let mut bytes = 0;
        self.visit_message_records(&prefix, |_, value| {
            bytes += decode::<TimerTotals>(value, "the totals of timers")?.bytes;
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(bytes)
    }

    /// Estimates the size of the messages in the outboxes, by the name of the sending class. Reads one message for every
    /// `sample_bytes` of an outbox, and counts these bytes for its sender.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn outbox_bytes(
        &self,
        sample_bytes: u64,
    ) -> Result<HashMap<String, u64>, OdgmError> {
        let mut bytes_by_sender = HashMap::new();
        for to in self.outbox_receivers()? {
            let outbox = self.outbox(to)?;
            let numbers = outbox.trimmed + 1..outbox.last + 1;
            let bytes = self.estimate_outbox(to, &numbers);
            let samples = bytes.div_ceil(sample_bytes);
            for sample in 0..samples {
                let step = bytes / samples;
                let number = self.message_at(to, &numbers, sample * step + step / 2);
                let key = message_keys::outbox_message(to, number);
                // The relay may have deleted it meanwhile.
                let Some(stored) = self.get(&key)? else {
                    continue;
                };
                let message = Message::decode(stored.as_slice())
                    .map_err(|error| OdgmError::corrupt("a message", error.to_string()))?;
                *bytes_by_sender.entry(message.from_class).or_default() += step;
            }
        }
        Ok(bytes_by_sender)
    }

    fn estimate_outbox(&self, to: u64, numbers: &Range<u64>) -> u64 {
        let space = self.space();
        let key = |number| space.message_record(&message_keys::outbox_message(to, number));
        self.db
            .estimate_bytes(&(key(numbers.start)..key(numbers.end)))
    }

    /// Returns the number of the message at an offset in an outbox. A sample by number would miss a few large messages
    /// among many small ones.
    fn message_at(&self, to: u64, numbers: &Range<u64>, offset_bytes: u64) -> u64 {
        let mut candidates = numbers.clone();
        while candidates.end - candidates.start > 1 {
            let middle = candidates.start.midpoint(candidates.end);
            if self.estimate_outbox(to, &(numbers.start..middle)) > offset_bytes {
                candidates.end = middle;
            } else {
                candidates.start = middle;
            }
        }
        candidates.start
    }
}

/// The patterns of a team, without those that another one covers. No class matches two of them.
pub(crate) fn distinct_patterns(deployable: &ClassPatterns) -> Vec<ClassPattern> {
    let texts = deployable.patterns.iter();
    let all: Vec<_> = texts.filter_map(|text| ClassPattern::parse(text)).collect();
    let is_covered = |pattern: &ClassPattern| {
        all.iter()
            .any(|other| other != pattern && other.covers(pattern))
    };
    let distinct = all.iter().filter(|pattern| !is_covered(pattern));
    distinct.cloned().collect()
}

fn prefix_range(prefix: Vec<u8>) -> Option<KeyRange> {
    let end = prefix_end(prefix.clone())?;
    Some(prefix..end)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::Digest;
    use oprc_types::limits::MIB_U64;

    use super::*;
    use crate::state_machine::messaging::{OutgoingMessage, send};
    use crate::testing::{TestDataDir, message_entry};

    const GROUP: u64 = 5;
    const LARGE_BYTES: u64 = MIB_U64 / 4;

    /// A message whose payload cannot be compressed.
    fn outgoing(from: &str, to: &str, payload_bytes: u64) -> OutgoingMessage {
        let random = |number: u64| Digest::of(&number.to_be_bytes()).as_bytes().to_vec();
        let payload: Vec<u8> = (0..payload_bytes / 32).flat_map(random).collect();
        let message = Message {
            from_class: from.into(),
            from_object: "s".into(),
            class: to.into(),
            object: "r".into(),
            payload: payload.into(),
            ..Message::default()
        };
        OutgoingMessage {
            message,
            to_group: GROUP,
            ..OutgoingMessage::default()
        }
    }

    /// Stores the messages in a table file, each as one of the class with its number.
    fn store(group: &GroupState, sent: &[(u64, OutgoingMessage)]) {
        message_entry(group, 1, 1_000, |messages| {
            for (class, outgoing) in sent {
                send(messages, *class, outgoing).unwrap();
            }
        });
        group.db.flush_through(group.db.sequence()).unwrap();
    }

    /// The number of large messages that is nearest to a size.
    fn large_messages(bytes: u64) -> u64 {
        (bytes + LARGE_BYTES / 2) / LARGE_BYTES
    }

    #[test]
    fn waiting_messages_count_for_the_patterns_of_their_receivers() {
        let dir = TestDataDir::new();
        let group = dir.group(GROUP);
        let receivers = ["Pay", "Shop", "Shop", "ShopOrder"];
        store(
            &group,
            &receivers.map(|to| (1, outgoing("S", to, LARGE_BYTES))),
        );
        let counted = ["Shop*", "Shop", "Pay*"].map(|pattern| {
            let ranges = group.message_ranges(&ClassPattern::parse(pattern).unwrap());
            large_messages(ranges.map(|range| group.db.estimate_bytes(&range)).sum())
        });
        assert_eq!(counted, [3, 2, 1]);
        let excluded: [&[&str]; 4] = [&[], &["Shop"], &["Shop*", "Shop"], &["S*", "Shop", "Pay"]];
        let others = excluded.map(|patterns| {
            let patterns = patterns
                .iter()
                .map(|text| ClassPattern::parse(text).unwrap());
            let ranges = group.message_ranges_except(&patterns.collect::<Vec<_>>());
            large_messages(
                ranges
                    .iter()
                    .map(|range| group.db.estimate_bytes(range))
                    .sum(),
            )
        });
        assert_eq!(others, [4, 2, 1, 0]);
    }

    #[test]
    fn asynchronous_calls_and_schedules_count_for_their_class() {
        let dir = TestDataDir::new();
        let group = dir.group(GROUP);
        let value = outgoing("S", "R", LARGE_BYTES).message.payload;
        let keys = [
            message_keys::invocation(1, "o", "first"),
            message_keys::invocation(1, "o", "second"),
            message_keys::schedule(2, "nightly"),
        ];
        for key in keys {
            let key = group.space().message_record(&key);
            group.db.db.put(key, &value).unwrap();
        }
        group.db.flush_through(group.db.sequence()).unwrap();
        let counted = [1, 2, 3].map(|class| {
            let ranges = group.class_ranges(class);
            large_messages(ranges.map(|range| group.db.estimate_bytes(&range)).sum())
        });
        assert_eq!(counted, [2, 1, 0]);
    }

    #[test]
    fn covered_patterns_do_not_count_twice() {
        let patterns = ["Audit", "Shop", "Shop*", "ShopOrder*"].map(ClassPattern::parse);
        let patterns = distinct_patterns(&ClassPatterns::new(patterns.into_iter().flatten()));
        let texts: Vec<_> = patterns.iter().map(ClassPattern::as_str).collect();
        assert_eq!(texts, ["Audit", "Shop*"]);
    }

    #[test]
    fn timers_count_for_their_senders() {
        let dir = TestDataDir::new();
        let group = dir.group(GROUP);
        let timer = OutgoingMessage {
            due_ms: 9_000,
            ..outgoing("S", "R", LARGE_BYTES)
        };
        store(&group, &[1, 2, 2].map(|class| (class, timer.clone())));
        let counted = [0, 1, 2].map(|class| large_messages(group.timer_bytes(class).unwrap()));
        assert_eq!(counted, [0, 1, 2]);
        assert_eq!(large_messages(group.estimate_timers()), 3);
    }

    #[test]
    fn few_large_messages_in_an_outbox_count_for_their_sender() {
        let dir = TestDataDir::new();
        let group = dir.group(GROUP);
        let message = |number: u64| {
            let message = match number % 100 {
                37 => outgoing("Large", "R", LARGE_BYTES),
                _ => outgoing("Small", "R", 0),
            };
            let to_group = GROUP + 1;
            (
                1,
                OutgoingMessage {
                    to_group,
                    ..message
                },
            )
        };
        store(&group, &(0..400).map(message).collect::<Vec<_>>());
        let bytes = group.outbox_bytes(LARGE_BYTES / 4).unwrap();
        let counted =
            ["Large", "Small"].map(|class| large_messages(bytes.get(class).copied().unwrap_or(0)));
        assert_eq!(counted, [4, 0]);
    }
}
