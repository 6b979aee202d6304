//! Destroys a replica that this host no longer needs: its log and state are deleted, its promises
//! remain.
//!
//! The promises are the vote and a tombstone with the last entry that the replica had. Without the
//! vote, the host could vote twice in a term. Without the tombstone, a new replica of the group
//! could help a candidate to win that lacks entries which the old replica had acknowledged (see
//! `RequestHandler::last_destroyed`).
//!
//! The order of the steps:
//! 1. delete the log and write the tombstone, in one synced write;
//! 2. delete the state and flush;
//! 3. mark the tombstone as completed.
//!
//! After a crash, the next start continues from step 2, before it starts any group. So a log
//! without its state, or a state without its log, is never taken for a replica.

use oprc_types::id::GroupId;

use crate::error::OdgmError;
use crate::raft::group::GroupContext;
use crate::raft::log::log_codec;
use crate::records::{LogIdRecord, TombstoneRecord};
use crate::storage::key_layout::{KeySpace, StateId};
use crate::storage::log_writer::LogOp;
use crate::storage::{ReplicaState, Store};

/// Whether this host stores a replica of the group, and not only its promises.
pub(crate) fn is_stored(store: &Store, group: GroupId) -> Result<bool, OdgmError> {
    let extent = store.log.extent(group)?;
    let is_destroyed = extent
        .tombstone
        .is_some_and(|tombstone| tombstone.state_deleted);
    Ok(!is_destroyed
        || extent.last.is_some()
        || extent.purged.is_some()
        || store.state.contains(group.into())?)
}

/// Destroys the replica of a group, which must not be running.
pub(crate) async fn destroy_replica(
    context: &GroupContext,
    group: GroupId,
) -> Result<(), OdgmError> {
    // The new tombstone names the last entry that this host ever had, in this replica or an earlier
    // one.
    let earlier = context
        .store
        .log
        .extent(group)?
        .tombstone
        .and_then(|tombstone| tombstone.last);
    let last = newest([last_entry(&context.store, group)?, earlier]);
    write_tombstone(context, group, last, false).await?;
    delete_state(context, group, last).await
}

/// Deletes the promises too. Only for a group that no longer exists: its number must never be used
/// again.
pub(crate) async fn delete_tombstone(
    context: &GroupContext,
    group: GroupId,
) -> Result<(), OdgmError> {
    let deleted = context.writer.write(group, LogOp::DeleteGroup).await;
    deleted.map_err(|error| OdgmError::raft("delete the tombstone", group, error))
}

/// Completes what a crash has interrupted.
pub(crate) async fn finish_destroying_replicas(context: &GroupContext) -> Result<(), OdgmError> {
    for group in context.store.log.groups()? {
        let tombstone = context.store.log.extent(group)?.tombstone;
        if let Some(tombstone) = tombstone.filter(|tombstone| !tombstone.state_deleted) {
            delete_state(context, group, tombstone.last).await?;
        }
    }
    Ok(())
}

/// The last entry that the replica of a group has, in its log or its state.
pub(crate) fn last_entry(store: &Store, group: GroupId) -> Result<Option<LogIdRecord>, OdgmError> {
    let extent = store.log.extent(group)?;
    let in_log = extent
        .last
        .map(|entry| log_codec::entry_log_id(&entry))
        .transpose()?;
    let ids = [
        in_log.map(|id| log_codec::log_id_record(&id)),
        extent.purged,
        ReplicaState::open(&store.state, group)?
            .applied()?
            .last_applied,
    ];
    Ok(newest(ids))
}

fn newest(ids: impl IntoIterator<Item = Option<LogIdRecord>>) -> Option<LogIdRecord> {
    ids.into_iter()
        .flatten()
        .max_by_key(|id| (id.term, id.index))
}

async fn delete_state(
    context: &GroupContext,
    group: GroupId,
    last: Option<LogIdRecord>,
) -> Result<(), OdgmError> {
    let state = context.store.state.clone();
    // These partitions use the group. Each is deleted with the record that it does.
    let partitions = context.store.partitions.claimed_by(group);
    let deletion = oprc_system::spawn_blocking(move || {
        for deleted in partitions
            .into_iter()
            .map(StateId::from)
            .chain([group.into()])
        {
            state.delete_prefix(&KeySpace::owner_prefix(deleted))?;
        }
        state.flush_through(state.sequence())
    });
    deletion
        .await
        .map_err(|error| OdgmError::raft("delete the state", group, error))??;
    context.store.partitions.release_others(group, &[]);
    write_tombstone(context, group, last, true).await
}

async fn write_tombstone(
    context: &GroupContext,
    group: GroupId,
    last: Option<LogIdRecord>,
    state_deleted: bool,
) -> Result<(), OdgmError> {
    let tombstone = TombstoneRecord {
        last,
        state_deleted,
    };
    let op = LogOp::DestroyReplica(tombstone);
    let written = context.writer.write(group, op).await;
    written.map_err(|error| OdgmError::raft("delete the log", group, error))
}
