//! Gives this host a replica of a log with the state of a backup, while the log does not run.
//!
//! It is the same as an installed snapshot: there is a state, and no log before it. Only the times
//! change until which the outcomes of calls are stored. Otherwise many would have expired before
//! the restore, and retries of these calls would run them again.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::RaftStateMachine as _;
use oprc_types::id::GroupId;
use prost::Message as _;

use crate::error::OdgmError;
use crate::raft::apply::{EntryApplier, GroupKind, SnapshotData, SnapshotTarget, split_key};
use crate::raft::group::GroupContext;
use crate::raft::log::log_codec;
use crate::raft::rpc::Pair;
use crate::raft::snapshots::{BackupPiece, SnapshotReceiver};
use crate::raft::types::{Membership, SnapshotMeta, StoredMembership};
use crate::records::{LogIdRecord, ObjectLock, StoredOutcomeRecord};
use crate::storage::ReplicaState;
use crate::storage::key_layout::{KeySpace, StateId};
use crate::storage::scan::decode;
use crate::storage::state_key::StateKey;

/// A replica that gets its state from a backup.
pub struct RestoredGroup {
    group: GroupId,
    node: u64,
    /// The age of the backup.
    age_ms: u64,
    receiver: SnapshotReceiver,
    applier: EntryApplier,
    to: SnapshotTarget,
}

impl RestoredGroup {
    pub(crate) async fn begin(
        context: &GroupContext,
        group: GroupId,
        kind: GroupKind,
        age_ms: u64,
    ) -> Result<Self, OdgmError> {
        let state = Arc::new(ReplicaState::open(&context.store.state, group)?);
        let receiver = SnapshotReceiver::new(&state, &context.store.partitions);
        let applier = EntryApplier::open(&state, kind, &context.poison, &context.garbage)?;
        let to = receiver.new_generation().await?;
        Ok(Self {
            group,
            node: context.node.0,
            age_ms,
            receiver,
            applier,
            to,
        })
    }

    /// Adds the next piece of the state, as a backup has it.
    ///
    /// # Errors
    /// The piece cannot be decoded; storage fails.
    pub async fn add(&mut self, piece: Bytes) -> Result<(), OdgmError> {
        let piece = BackupPiece::decode(piece)
            .map_err(|error| OdgmError::corrupt("a piece of a state", error))?;
        let records = piece
            .records
            .into_iter()
            .map(|record| extend_retention(record, self.age_ms));
        let records = records.collect::<Result<_, _>>()?;
        self.to = self.receiver.store(self.to.clone(), records).await?;
        Ok(())
    }

    /// Completes the state. It contains all entries up to that with this term and index.
    ///
    /// # Errors
    /// Storage fails.
    pub async fn finish(self, term: u64, index: u64) -> Result<(), OdgmError> {
        let Self {
            group,
            node,
            mut applier,
            to,
            ..
        } = self;
        let last = Some(log_codec::log_id(LogIdRecord { term, index }));
        let members = Membership::new_with_defaults(vec![BTreeSet::from([node])], [node]);
        let meta = SnapshotMeta {
            last_log_id: last,
            last_membership: StoredMembership::new(last, members),
        };
        let installed = applier
            .install_snapshot(&meta, SnapshotData::Received(to))
            .await;
        installed.map_err(|error| OdgmError::raft("restore the state", group, error))
    }
}

/// Lets an outcome expire later. A durable turn can run again as long as the outcomes of its calls
/// are stored with their results, so all of these must seem younger by the same time. The order of
/// the keys remains. Packs stay as they are: they have no outcomes of such calls.
fn extend_retention(mut record: Pair, by_ms: u64) -> Result<Pair, OdgmError> {
    let (_, key) = split_key(&record.key);
    match StateKey::parse_record(key) {
        Some(StateKey::OutcomeExpiry { at_ms, class }) => {
            let partition = &record.key[..record.key.len() - key.len()];
            let space = KeySpace {
                owner: StateId(0),
                generation: 0,
            };
            let expiry = space.outcome_expiry(at_ms.saturating_add(by_ms), class);
            record.key = [partition, &expiry[space.prefix().len()..]].concat().into();
        }
        Some(StateKey::StoredOutcome { .. }) => {
            let mut stored: StoredOutcomeRecord = decode(&record.value)?;
            stored.expires_ms = stored.expires_ms.saturating_add(by_ms);
            record.value = stored.encode_to_vec().into();
        }
        Some(StateKey::ObjectLock { .. }) => {
            let mut lock = ObjectLock::decode(record.value)
                .map_err(|error| OdgmError::corrupt("a durable turn of the backup", error))?;
            lock.begun_ms = lock.begun_ms.saturating_add(by_ms);
            record.value = lock.encode_to_vec().into();
        }
        _ => {}
    }
    Ok(record)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::ClassId;

    use super::*;

    #[test]
    fn outcomes_and_object_locks_get_the_age_of_the_backup() {
        let space = KeySpace {
            owner: StateId(0),
            generation: 0,
        };
        let relative = |key: Vec<u8>| key[space.prefix().len()..].to_vec();
        let lock = |begun_ms| {
            ObjectLock {
                id: 3,
                begun_ms,
                ..ObjectLock::default()
            }
            .encode_to_vec()
        };
        let outcome = |expires_ms| {
            StoredOutcomeRecord {
                expires_ms,
                ..StoredOutcomeRecord::default()
            }
            .encode_to_vec()
        };
        // The keys of a shared log begin with a mark and the number of the partition.
        for partition in [Vec::new(), [[u8::MAX; 8], [7; 8]].concat()] {
            let record = |key: Vec<u8>, value: Vec<u8>| Pair {
                key: [partition.clone(), relative(key)].concat().into(),
                value: value.into(),
            };
            for (before, after) in [
                (
                    record(space.stored_outcome(ClassId(1), "a", "i"), outcome(1_000)),
                    record(space.stored_outcome(ClassId(1), "a", "i"), outcome(1_600)),
                ),
                (
                    record(space.outcome_expiry(1_000, ClassId(5)), b"x".to_vec()),
                    record(space.outcome_expiry(1_600, ClassId(5)), b"x".to_vec()),
                ),
                (
                    record(space.object_lock(ClassId(1), "a"), lock(1_000)),
                    record(space.object_lock(ClassId(1), "a"), lock(1_600)),
                ),
                (
                    record(space.head(ClassId(1), "a"), lock(1_000)),
                    record(space.head(ClassId(1), "a"), lock(1_000)),
                ),
            ] {
                assert_eq!(extend_retention(before, 600).unwrap(), after);
            }
        }
    }
}
