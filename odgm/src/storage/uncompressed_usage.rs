//! Counts the data of teams before compression.
//!
//! Backups, snapshots and checksums handle uncompressed data, and zeros shrink to a 250th on the disk. So a team uses at least an
//! eighth of its uncompressed size. `RocksDB` knows that size only for the whole database, and a team's part needs a scan. A host
//! scans only if the whole database is large enough to matter.

use std::collections::BTreeMap;
use std::time::Instant;

use oprc_types::access::{ClassPattern, Team};
use oprc_types::limits::MIB;
use prost::Message as _;
use rocksdb::properties::AGGREGATED_TABLE_PROPERTIES;
use tokio_util::sync::CancellationToken;

use super::group_state::GroupState;
use super::sender_accounts::SenderBytes;
use super::state_db::{StateDb, total_order};
use super::team_usage::KeyRange;
use crate::error::OdgmError;
use crate::state_machine::messaging::{DeadLetterRecord, Message, message_keys};

/// Compression beyond this ratio does not lower the usage of a team.
pub(crate) const COUNTED_RATIO_MAX: u64 = 8;
/// An iterator is replaced after this much, because it keeps old files and write buffers alive.
const ITERATOR_BYTES_MAX: usize = 16 * MIB;

/// The pause between two scans of a team, or of the timers.
pub(crate) struct ScanPause {
    pub(crate) until: Instant,
    /// The smallest size of the scanned data since the last scan began.
    pub(crate) bytes_min: u64,
}

/// The pauses of the teams that were scanned.
pub(crate) type ScanPauses = BTreeMap<Team, ScanPause>;

impl ScanPause {
    /// Returns whether the time is over, or the data has grown by more than `growth_bytes_max`. A team can make its scans slow,
    /// and must not gain much by that.
    pub(crate) fn is_over(&mut self, now: Instant, bytes: u64, growth_bytes_max: u64) -> bool {
        self.bytes_min = self.bytes_min.min(bytes);
        now >= self.until || bytes - self.bytes_min > growth_bytes_max
    }
}

impl StateDb {
    /// Returns the size of all table files before compression, including deleted data. Reads no records. Blocks.
    pub(crate) fn uncompressed_bytes(&self) -> Result<u64, OdgmError> {
        let properties = self
            .db
            .property_value(AGGREGATED_TABLE_PROPERTIES)
            .map_err(OdgmError::database("read the properties of the state"))?
            .unwrap_or_default();
        let size = |name: &str| {
            let mut all = properties.split("; ");
            all.find_map(|property| property.strip_prefix(name)?.parse::<u64>().ok())
                .ok_or_else(|| OdgmError::corrupt("the properties of the state", name.to_owned()))
        };
        Ok(size("raw key size=")? + size("raw value size=")?)
    }

    /// Returns the size of the keys and values in a range whose value `is_counted`. Ends early if `stop` is cancelled. Blocks.
    pub(crate) fn count_uncompressed(
        &self,
        range: KeyRange,
        is_counted: impl Fn(&[u8]) -> bool,
        stop: &CancellationToken,
    ) -> Result<u64, OdgmError> {
        let mut bytes = 0;
        self.scan_range(range, stop, |key, value| {
            if is_counted(value) {
                bytes += (key.len() + value.len()) as u64;
            }
        })?;
        Ok(bytes)
    }

    /// Calls `visit` with each key and value in a range. Ends early if `stop` is cancelled. Blocks.
    fn scan_range(
        &self,
        mut range: KeyRange,
        stop: &CancellationToken,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), OdgmError> {
        // Most ranges are empty, and a search in one reads a block of its neighbor.
        if self.estimate_bytes(&range) == 0 {
            return Ok(());
        }
        while !stop.is_cancelled() {
            let mut options = total_order();
            options.fill_cache(false);
            options.set_iterate_upper_bound(range.end.clone());
            let mut records = self.records(options);
            records.seek(&range.start);
            let mut read_bytes = 0;
            while let Some((key, value)) = records.item()
                && read_bytes < ITERATOR_BYTES_MAX
            {
                read_bytes += key.len() + value.len();
                visit(key, value);
                records.next();
            }
            records
                .status()
                .map_err(OdgmError::database("read the state"))?;
            let Some(next) = records.key() else { break };
            range.start = next.to_vec();
        }
        Ok(())
    }
}

impl GroupState {
    /// Adds a range of waiting messages or dead letters to `senders`. Ends early if `stop` is cancelled. Blocks.
    pub(crate) fn count_senders(
        &self,
        range: KeyRange,
        senders: &mut SenderBytes,
        stop: &CancellationToken,
    ) -> Result<(), OdgmError> {
        let dead_letters = self
            .space()
            .message_record(&message_keys::dead_letters_prefix());
        self.db.scan_range(range, stop, |key, value| {
            let message = if key.starts_with(&dead_letters) {
                DeadLetterRecord::decode(value).map(|letter| letter.message)
            } else {
                Message::decode(value)
            };
            if let Ok(message) = message {
                senders.add(message, (key.len() + value.len()) as u64);
            }
        })
    }

    /// Returns the uncompressed size of the messages of these senders in the outboxes. Ends early if `stop` is cancelled. Blocks.
    pub(crate) fn count_uncompressed_outboxes(
        &self,
        senders: &[ClassPattern],
        stop: &CancellationToken,
    ) -> Result<u64, OdgmError> {
        let is_counted = |stored: &[u8]| {
            Message::decode(stored)
                .is_ok_and(|sent| senders.iter().any(|name| name.matches(&sent.from_class)))
        };
        let space = self.space();
        let mut bytes = 0;
        for to in self.outbox_receivers()? {
            let outbox = self.outbox(to)?;
            let key = |number| space.message_record(&message_keys::outbox_message(to, number));
            let range = key(outbox.trimmed + 1)..key(outbox.last + 1);
            bytes += self.db.count_uncompressed(range, is_counted, stop)?;
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use oprc_types::limits::MIB_U64;

    use super::*;
    use crate::state_machine::messaging::{OutgoingMessage, send};
    use crate::testing::{TestDataDir, message_entry};

    #[test]
    fn zeros_in_an_outbox_count_in_full_for_their_sender() {
        let dir = TestDataDir::new();
        let group = dir.group(5);
        message_entry(&group, 1, 1_000, |messages| {
            // More than one iterator reads.
            for from in ["Red", "Red", "Blue"].repeat(6) {
                let message = Message {
                    from_class: from.into(),
                    payload: vec![0; MIB].into(),
                    ..Message::default()
                };
                let outgoing = OutgoingMessage {
                    message,
                    to_group: 6,
                    ..OutgoingMessage::default()
                };
                send(messages, 1, &outgoing).unwrap();
            }
        });
        assert_eq!(group.db.uncompressed_bytes().unwrap() / MIB_U64, 0);
        group.db.flush_through(group.db.sequence()).unwrap();
        assert_eq!(group.db.uncompressed_bytes().unwrap() / MIB_U64, 18);
        let counted = ["R*", "Blue", "Green"].map(|sender| {
            let senders = [ClassPattern::parse(sender).unwrap()];
            let bytes = group.count_uncompressed_outboxes(&senders, &CancellationToken::new());
            bytes.unwrap() / MIB_U64
        });
        assert_eq!(counted, [12, 6, 0]);
    }

    #[test]
    fn time_or_growth_ends_a_pause() {
        let now = Instant::now();
        let mut pause = ScanPause {
            until: now + Duration::from_secs(1),
            bytes_min: 100,
        };
        let is_over = [110, 50, 60, 61].map(|bytes| pause.is_over(now, bytes, 10));
        assert_eq!(is_over, [false, false, false, true]);
        assert!(pause.is_over(pause.until, 50, 10));
    }
}
