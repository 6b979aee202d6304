//! Which stored outcomes and events have expired. See `expiry.rs`.

use std::collections::BTreeMap;

use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use rocksdb::CompactionDecision;

use super::key_encoding::take_number;
use super::key_layout::{
    ERASURE_EVENT, EVENT, GROUP_END_EVENT, OUTCOME_PACK, STATE_PREFIX_BYTES, STORED_OUTCOME,
    StateId, is_expiring, pack_end_ms,
};
use crate::records::NumberRecord;

/// How far the records of a partition have expired. It never goes back within a replica generation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Horizon {
    /// The clock of stored outcomes.
    pub(super) clock_ms: u64,
    /// The number of the last event that has left the log.
    pub(super) trimmed_event: u64,
}

impl Horizon {
    /// Whether a record of the partition has expired. A damaged one has not, so that a checksum
    /// finds it.
    pub(crate) fn has_passed(self, key: &[u8], value: &[u8]) -> bool {
        is_expiring(key)
            && match key[STATE_PREFIX_BYTES..].split_first() {
                Some((&STORED_OUTCOME, _)) => {
                    NumberRecord::decode(value).is_ok_and(|expiry| expiry.value < self.clock_ms)
                }
                Some((&OUTCOME_PACK, _)) => {
                    pack_end_ms(key).is_some_and(|end_ms| end_ms < self.clock_ms)
                }
                Some((&EVENT, mut rest)) => {
                    take_number(&mut rest).is_some_and(|last| last <= self.trimmed_event)
                }
                Some((&(ERASURE_EVENT | GROUP_END_EVENT), _)) => {
                    NumberRecord::decode(value).is_ok_and(|seq| seq.value <= self.trimmed_event)
                }
                _ => false,
            }
    }
}

/// Horizons by partition and replica generation.
pub(super) type Horizons = BTreeMap<(StateId, u64), Horizon>;

/// The compaction filter of the expiring records.
#[derive(Default)]
pub(super) struct ExpiryFilter {
    /// With the sequence number from which on they hold. Locked while horizons are read or become
    /// safe.
    pub(super) pending: Mutex<Option<(u64, Horizons)>>,
    pub(super) safe: RwLock<Horizons>,
}

impl ExpiryFilter {
    pub(super) fn decide(&self, key: &[u8], value: &[u8]) -> CompactionDecision {
        let mut rest = key;
        let space = take_number(&mut rest)
            .map(StateId)
            .zip(take_number(&mut rest));
        match space.and_then(|space| self.safe.read().get(&space).copied()) {
            Some(horizon) if horizon.has_passed(key, value) => CompactionDecision::Remove,
            _ => CompactionDecision::Keep,
        }
    }

    /// Forgets all horizons after a replica was deleted. A new one can have the same keys, and
    /// applies the log from its start.
    pub(super) fn reset(&self) {
        let mut pending = self.pending.lock();
        *pending = None;
        self.safe.write().clear();
    }
}
