//! Writes and reads the packs: the records that the short-lived outcomes of an entry share.

use oprc_types::id::ClassId;
use oprc_types::limits::{DEADLINE_MS_MAX, KIB, RETENTION_PAST_DEADLINE_MS};
use rocksdb::WriteBatch;

use crate::error::OdgmError;
use crate::records::{PackedOutcome, StoredOutcomeRecord};
use crate::storage::scan::decode;
use crate::storage::{ReplicaState, WindowId, read_meter};

/// Outcomes are packed up to this retention, which covers the retries of gateways. The index has
/// each of them in memory. This number is part of the log's meaning.
pub(super) const PACKED_RETENTION_MS_MAX: u64 = DEADLINE_MS_MAX + RETENTION_PAST_DEADLINE_MS;
/// Larger outcomes are not packed, because a start reads all packs. This number is part of the
/// log's meaning.
const PACKED_BYTES_MAX: usize = KIB;
/// Most packs fit into one allocation of this size.
const USUAL_PACK_BYTES: usize = 512;

/// The packs of one entry in one partition. Usually there is one.
#[derive(Default)]
pub(super) struct EntryPacks(Vec<(WindowId, Vec<u8>)>);

impl EntryPacks {
    /// Adds a short-lived outcome. Returns `false` if it is too large, or its window is full.
    pub(super) fn add(
        &mut self,
        state: &ReplicaState,
        window: WindowId,
        outcome: PackedOutcome<'_>,
    ) -> bool {
        if outcome.record.len() > PACKED_BYTES_MAX {
            return false;
        }
        if let Some((_, pack)) = self.0.iter_mut().find(|(other, _)| *other == window) {
            outcome.append_to(pack);
            return true;
        }
        if !state.packs.has_capacity(window) {
            return false;
        }

        let mut pack = Vec::with_capacity(USUAL_PACK_BYTES);
        outcome.append_to(&mut pack);
        self.0.push((window, pack));
        true
    }

    /// Adds the packs to the index, and to the batch of their entry.
    pub(super) fn put(self, state: &ReplicaState, batch: &mut WriteBatch) -> Result<(), OdgmError> {
        for (window, pack) in self.0 {
            let number = state.packs.add(window, &pack)?;
            let key = state.space().pack(window.class, window.end_ms, number);
            batch.put_cf(state.db().family_of(&key), key, pack);
        }
        Ok(())
    }
}

/// The packed outcomes of a call. All but one have expired, and that one may have too.
pub(super) fn read_packed(
    state: &ReplicaState,
    class: ClassId,
    object: &str,
    invocation: &str,
) -> Result<Vec<StoredOutcomeRecord>, OdgmError> {
    let mut found = Vec::new();
    for key in state.packs.find(state.space(), class, object, invocation) {
        let stored = state.db().get(&key)?;
        let mut pack = stored.as_deref().unwrap_or_default();
        read_meter::count(pack.len());

        while let Some(outcome) = PackedOutcome::take(&mut pack)? {
            if outcome.object == object.as_bytes() && outcome.invocation == invocation.as_bytes() {
                found.push(decode(outcome.record)?);
            }
        }
    }
    Ok(found)
}
