//! The keys of the log database, with the entries of all groups. They are on disks: assigned bytes
//! never change.
//!
//! | key | value |
//! | --- | --- |
//! | `group, index` | a log entry; its index is below [`LOG_INDEX_END`] |
//! | `group, u64::MAX - 3` | the last entry that is known to be committed; only for the catalog |
//! | `group, u64::MAX - 2` | tombstone of a destroyed replica: the last entry that it had |
//! | `group, u64::MAX - 1` | the last purged entry |
//! | `group, u64::MAX` | the vote |

use oprc_types::id::GroupId;

use super::key_encoding::take_number;

/// The first index that no log entry can have; the keys from here on are reserved.
pub(crate) const LOG_INDEX_END: u64 = u64::MAX - 16;
const LOG_COMMITTED: u64 = u64::MAX - 3;
const LOG_TOMBSTONE: u64 = u64::MAX - 2;
const LOG_PURGED: u64 = u64::MAX - 1;
const LOG_VOTE: u64 = u64::MAX;

/// The key of a log entry.
pub(crate) fn log_entry(group: GroupId, index: u64) -> [u8; 16] {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&group.0.to_be_bytes());
    key[8..].copy_from_slice(&index.to_be_bytes());
    key
}

/// The key of a group's vote.
pub(crate) fn log_vote(group: GroupId) -> [u8; 16] {
    log_entry(group, LOG_VOTE)
}

/// The key of a group's last committed entry. The deletion of all entries includes it.
pub(crate) fn log_committed(group: GroupId) -> [u8; 16] {
    log_entry(group, LOG_COMMITTED)
}

/// The key of a destroyed replica's tombstone.
pub(crate) fn log_tombstone(group: GroupId) -> [u8; 16] {
    log_entry(group, LOG_TOMBSTONE)
}

/// The key of a group's last purged entry.
pub(crate) fn log_purged(group: GroupId) -> [u8; 16] {
    log_entry(group, LOG_PURGED)
}

/// A parsed key of the log database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogKey {
    pub(crate) group: GroupId,
    pub(crate) index: u64,
}

impl LogKey {
    /// `None` if the key has the wrong length.
    pub(crate) fn parse(mut key: &[u8]) -> Option<Self> {
        let parsed = Self {
            group: GroupId(take_number(&mut key)?),
            index: take_number(&mut key)?,
        };
        key.is_empty().then_some(parsed)
    }
}
