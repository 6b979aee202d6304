//! Applies archived entries to the states of a backup, while the logs do not run.
//!
//! The state is a function of the log, so each log gets the state that it had in the cluster. The
//! logs do not depend on each other here, because an archive never continues over a split.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;
use oprc_types::id::GroupId;
use prost::Message as _;

use crate::error::OdgmError;
use crate::raft::apply::{EntryApplier, GroupKind};
use crate::raft::group::{ArchivedEntries, EntryRun, GroupContext};
use crate::raft::log::log_codec;
use crate::raft::types::Command;
use crate::storage::ReplicaState;

/// Logs that entries of an archive are applied to.
pub struct ReplayedLogs {
    /// Keeps the data directory open.
    _context: GroupContext,
    groups: BTreeMap<GroupId, ReplayedLog>,
}

struct ReplayedLog {
    state: Arc<ReplicaState>,
    applier: EntryApplier,
    /// The index of the entry that is applied next.
    next: u64,
}

impl ReplayedLogs {
    /// Opens the states of these logs. A log without a state begins with its first entry.
    pub(crate) fn open(
        context: GroupContext,
        kinds: impl Iterator<Item = (GroupId, GroupKind)>,
    ) -> Result<Self, OdgmError> {
        let mut groups = BTreeMap::new();
        for (group, kind) in kinds {
            let state = Arc::new(ReplicaState::open(&context.store.state, group)?);
            let replayed = ReplayedLog {
                applier: EntryApplier::open(&state, kind, &context.poison, &context.garbage)?,
                next: state
                    .applied()?
                    .last_applied
                    .map_or(0, |last| last.index + 1),
                state,
            };
            groups.insert(group, replayed);
        }
        Ok(Self {
            _context: context,
            groups,
        })
    }

    /// Applies the next entries of the archive. Skips entries that the states contain already, and
    /// those of other logs. Blocks.
    ///
    /// # Errors
    /// Entries before these are missing; an entry cannot be decoded or applied; storage fails.
    pub fn apply(&mut self, entries: Bytes) -> Result<(), OdgmError> {
        let entries = ArchivedEntries::decode(entries)
            .map_err(|error| OdgmError::corrupt("entries of the archive", error))?;
        for run in &entries.runs {
            if let Some(group) = self.groups.get_mut(&run.group) {
                group.apply(run)?;
            }
        }
        Ok(())
    }

    /// Checks that the last applied entry of a log has this term and index.
    ///
    /// # Errors
    /// It has not: the archive does not fit the backup.
    pub fn check_end(&self, group: GroupId, term: u64, index: u64) -> Result<(), OdgmError> {
        let last = self.state(group)?.applied()?.last_applied;
        if last.is_some_and(|last| last.term == term && last.index == index) {
            return Ok(());
        }
        let detail =
            format!("its entries do not lead from the backup to entry {index} of term {term}");
        Err(corrupt_archive(group, detail))
    }

    /// Reads the piece of a log's state that follows the key `after`, as a backup has it, and sets
    /// `after` to its last key. The first piece follows the empty key. Returns `None` at the end.
    /// Blocks.
    ///
    /// # Errors
    /// Storage fails.
    pub fn next_piece(
        &self,
        group: GroupId,
        after: &mut Bytes,
    ) -> Result<Option<Bytes>, OdgmError> {
        let piece = self.state(group)?.view().read_backup_piece(after)?;
        if piece.records.is_empty() {
            return Ok(None);
        }
        *after = piece.last_key();
        Ok(Some(piece.encode_to_vec().into()))
    }

    fn state(&self, group: GroupId) -> Result<&ReplicaState, OdgmError> {
        let replayed = self.groups.get(&group);
        let replayed =
            replayed.ok_or_else(|| corrupt_archive(group, "it is not replayed".into()))?;
        Ok(&replayed.state)
    }
}

impl ReplayedLog {
    fn apply(&mut self, run: &EntryRun) -> Result<(), OdgmError> {
        let Some(contained) = self.next.checked_sub(run.first) else {
            let detail = format!(
                "the entries from {} to {} are missing",
                self.next,
                run.first - 1
            );
            return Err(corrupt_archive(run.group, detail));
        };
        for bytes in run.entries.iter().skip(contained as usize) {
            let mut entry = log_codec::decode_entry(self.next, bytes)?;
            // These are about the replicas of the old cluster, and change no object.
            if let EntryPayload::Membership(_) | EntryPayload::Normal(Command::Verify(_)) =
                entry.payload
            {
                entry.payload = EntryPayload::Blank;
            }
            self.applier.apply_or_halt(&entry)?;
            self.next += 1;
        }
        Ok(())
    }
}

fn corrupt_archive(group: GroupId, detail: String) -> OdgmError {
    OdgmError::corrupt(format!("the archive of group {group}"), detail)
}
