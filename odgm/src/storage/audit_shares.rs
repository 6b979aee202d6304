//! What each caller uses of the audit log, and which record is deleted when the log is full.
//!
//! This is the oldest record of the caller with the largest share. So a caller with many operations deletes only its own
//! records. All callers with JWTs compete with API keys as one, because their issuer decides how many there are.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};

use oprc_types::limits::{AUDIT_LOG_BYTES_MAX, AUDIT_RECORDS_MAX};

/// The beginning of the names of callers with JWTs.
const JWT: &str = "jwt:";
/// Smaller records count as much, because the log has a maximum number of records too.
const COUNTED_BYTES_MIN: u64 = AUDIT_LOG_BYTES_MAX / AUDIT_RECORDS_MAX;

/// Number and size of a stored record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordSize {
    pub(super) number: u64,
    pub(super) bytes: u64,
}

/// The stored records of all callers, except for the retained ones.
#[derive(Debug, Default, PartialEq)]
pub(super) struct AuditShares {
    callers: HashMap<String, CallerShare>,
}

/// The stored records of one caller; never empty.
#[derive(Debug, Default, PartialEq)]
struct CallerShare {
    /// The total of their counted sizes.
    bytes: u64,
    /// Oldest first.
    records: VecDeque<RecordSize>,
}

impl RecordSize {
    fn counted_bytes(self) -> u64 {
        self.bytes.max(COUNTED_BYTES_MIN)
    }
}

impl CallerShare {
    fn oldest(&self) -> Option<u64> {
        self.records.front().map(|record| record.number)
    }
}

impl AuditShares {
    /// Adds a record. One that was retained can be older than others of its caller.
    pub(super) fn add(&mut self, caller: String, record: RecordSize) {
        let share = self.callers.entry(caller).or_default();
        share.bytes += record.counted_bytes();
        let place = share
            .records
            .partition_point(|other| other.number < record.number);
        share.records.insert(place, record);
    }

    /// Removes the oldest record of the caller with the largest share. `None` if there is no record.
    pub(super) fn remove_from_largest(&mut self) -> Option<RecordSize> {
        let with_jwts = self
            .callers
            .iter()
            .filter(|(name, _)| name.starts_with(JWT));
        let jwt_bytes: u64 = with_jwts.map(|(_, share)| share.bytes).sum();
        let rank = |(name, share): &(&String, &CallerShare)| {
            let competing = if name.starts_with(JWT) {
                jwt_bytes
            } else {
                share.bytes
            };
            // the numbers of records differ, so all replicas choose the same caller
            (competing, share.bytes, Reverse(share.oldest()))
        };
        let largest = self.callers.iter().max_by_key(rank)?.0.clone();
        self.remove_oldest_of(&largest)
    }

    /// The number of the oldest record of all.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.callers.values().filter_map(CallerShare::oldest).min()
    }

    /// Removes the oldest record of all. `None` if there is no record.
    pub(super) fn remove_oldest(&mut self) -> Option<RecordSize> {
        let caller = self
            .callers
            .iter()
            .min_by_key(|(_, share)| share.oldest())?
            .0
            .clone();
        self.remove_oldest_of(&caller)
    }

    fn remove_oldest_of(&mut self, caller: &str) -> Option<RecordSize> {
        let share = self.callers.get_mut(caller)?;
        let record = share.records.pop_front()?;
        share.bytes -= record.counted_bytes();
        if share.records.is_empty() {
            self.callers.remove(caller);
        }
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This number of records of each caller, of 100 bytes each. Those of the first caller are the oldest.
    fn shares(callers: &[(&str, u64)]) -> AuditShares {
        let mut shares = AuditShares::default();
        let names = callers
            .iter()
            .flat_map(|(name, count)| (0..*count).map(move |_| *name));
        for (number, name) in (1..).zip(names) {
            shares.add(name.to_owned(), RecordSize { number, bytes: 100 });
        }
        shares
    }

    fn removed(shares: &mut AuditShares, count: usize) -> Vec<u64> {
        (0..count)
            .map_while(|_| shares.remove_from_largest())
            .map(|record| record.number)
            .collect()
    }

    #[test]
    fn caller_with_the_most_records_loses_its_oldest() {
        let mut shares = shares(&[("key:ops", 2), ("key:ci", 5), ("", 3)]);
        assert_eq!(
            removed(&mut shares, 2),
            [3, 4],
            "key:ci has 3 records left, like the anonymous callers"
        );
        assert_eq!(
            removed(&mut shares, 2),
            [5, 8],
            "of equal shares, the one with the oldest record is first"
        );
        assert_eq!(removed(&mut shares, 9), [1, 6, 9, 2, 7, 10]);
        assert_eq!(shares, AuditShares::default());
    }

    #[test]
    fn large_records_count_by_their_size() {
        let mut shares = shares(&[("key:ops", 10)]);
        shares.add(
            "key:ci".to_owned(),
            RecordSize {
                number: 11,
                bytes: 10 * COUNTED_BYTES_MIN,
            },
        );
        assert_eq!(removed(&mut shares, 1), [1], "the shares are equal");
        assert_eq!(removed(&mut shares, 1), [11]);
    }

    /// An issuer can create any number of callers.
    #[test]
    fn callers_with_jwts_compete_with_keys_as_one() {
        let mut shares = shares(&[
            ("key:ops", 3),
            ("jwt:alice", 1),
            ("jwt:bob", 2),
            ("jwt:carol", 2),
        ]);
        assert_eq!(
            removed(&mut shares, 2),
            [5, 7],
            "they have more records than the key"
        );
        assert_eq!(removed(&mut shares, 1), [1], "they have as many");
    }

    #[test]
    fn earlier_log_versions_delete_the_oldest_record_of_all() {
        let mut shares = shares(&[("key:ops", 1), ("key:ci", 5)]);
        let removed: Vec<_> = (0..6).filter_map(|_| shares.remove_oldest()).collect();
        assert!(removed.iter().map(|record| record.number).eq(1..=6));
        assert_eq!(shares, AuditShares::default());
    }
}
