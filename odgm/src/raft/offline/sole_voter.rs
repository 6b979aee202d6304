//! Makes this host the only voter of a group while the group does not run. For clusters that have
//! lost a majority of their hosts.
//!
//! The log gets one more entry, with this host as the only voter, in a term after all others. The
//! next start then leads the group, and all entries of the log count as committed. Hosts with the
//! old members must never take part again.
//!
//! The term also makes all later entries use other numbers than those that this host may have lost.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;

use openraft::EntryPayload;
use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::id::{GroupId, PartitionId};

use crate::catalog::records::CatalogEntry;
use crate::error::OdgmError;
use crate::raft::apply::{EntryApplier, GroupKind, numbers};
use crate::raft::group::GroupContext;
use crate::raft::log::{GroupLog, log_codec};
use crate::raft::types::{Command, Membership, RaftEntry};
use crate::records::{LogIdRecord, SharedOperation, VoteRecord};
use crate::state_machine::term_after_recovery;
use crate::storage::log_writer::LogOp;
use crate::storage::{ReplicaState, Store, StoredEntry};

/// Returns the groups whose replica on this host has entries.
pub(crate) fn groups_with_entries(store: &Store) -> Result<BTreeSet<GroupId>, OdgmError> {
    let mut groups = BTreeSet::new();
    for group in store.groups()? {
        let log = store.log.extent(group)?;
        let state = ReplicaState::open(&store.state, group)?.applied()?;
        if log.last.is_some() || log.purged.is_some() || state.last_applied.is_some() {
            groups.insert(group);
        }
    }
    Ok(groups)
}

/// The entries of a group's log that its state does not have yet.
fn unapplied_entries(
    store: &Store,
    state: &ReplicaState,
) -> Result<impl Iterator<Item = Result<RaftEntry, OdgmError>> + use<>, OdgmError> {
    let applied = state.applied()?.last_applied;
    let next = applied.map_or(0, |last| last.index + 1);
    let group = state.space().group();
    let stored = store.log.read(group, next, u64::MAX, usize::MAX)?;
    let decode = |entry: StoredEntry| log_codec::decode_entry(entry.index, &entry.bytes);
    Ok(stored.into_iter().map(decode))
}

/// The changes in the catalog's log that its state does not have yet, by their positions in the
/// log.
pub(crate) fn unapplied_changes(
    store: &Store,
    catalog: &ReplicaState,
) -> Result<BTreeMap<u64, Arc<CatalogEntry>>, OdgmError> {
    let mut changes = BTreeMap::new();
    for entry in unapplied_entries(store, catalog)? {
        let RaftEntry { log_id, payload } = entry?;
        if let EntryPayload::Normal(Command::Catalog(change)) = payload {
            changes.insert(numbers(&log_id).position, change);
        }
    }
    Ok(changes)
}

/// Looks for an operation among the entries of a log that its state does not have yet. Skips those
/// that this build cannot decode.
fn find_unapplied<T>(
    store: &Store,
    state: &ReplicaState,
    find: impl Fn(&SharedOperation) -> Option<T>,
) -> Result<Option<T>, OdgmError> {
    let mut entries = unapplied_entries(store, state)?.flatten();
    Ok(entries.find_map(|entry| match entry.payload {
        EntryPayload::Normal(Command::Shared(shared)) => {
            find(shared.decoded().ok()?.operation.as_ref()?)
        }
        _ => None,
    }))
}

/// The partitions that this host will have when all entries of its logs are applied. Changes
/// nothing.
pub(crate) fn stored_partitions(store: &Store) -> Result<BTreeSet<PartitionId>, OdgmError> {
    let mut partitions: BTreeSet<PartitionId> = store.partitions.claims().into_keys().collect();
    // A split only moves partitions. New ones come from the entry that gives a group its first.
    let added = |operation: &SharedOperation| match operation {
        SharedOperation::AddPartitions(added) => Some(added.numbers.clone()),
        _ => None,
    };
    for group in &groups_with_entries(store)? - &store.partitions.groups() {
        let state = ReplicaState::open(&store.state, group)?;
        partitions.extend(find_unapplied(store, &state, added)?.unwrap_or_default());
    }
    Ok(partitions)
}

/// Makes this host the only voter of all groups of partitions, and applies their entries. Blocks.
///
/// The entries cannot wait for the next start: a split among them creates a group with the old
/// voters. A group with an entry that this build cannot apply stops there, and halts again at the
/// next start.
///
/// # Errors
/// Storage fails; log and state of a group do not match; a log halts before a split.
pub(crate) async fn take_over_groups(context: &GroupContext) -> Result<(), OdgmError> {
    let store = &context.store;
    let mut done = BTreeSet::from([CATALOG_GROUP]);
    while let Some(&group) = groups_with_entries(store)?.difference(&done).next() {
        become_sole_voter(context, group, |_| Ok(None)).await?;
        let state = Arc::new(ReplicaState::open(&store.state, group)?);
        let kind = GroupKind::SharedLog(store.partitions.clone());
        let poison = context.poison.for_group(group);
        let mut applier = EntryApplier::open(&state, kind, &poison, &context.garbage)?;
        let result = unapplied_entries(store, &state)?
            .try_for_each(|entry| applier.apply_or_halt(&entry?).map(drop));
        applier.verifier().stop().await;
        let split = |operation: &SharedOperation| {
            matches!(operation, SharedOperation::Split(_)).then_some(())
        };
        match result {
            Err(OdgmError::Halted { .. } | OdgmError::Corrupt { .. })
                if find_unapplied(store, &state, split)?.is_none() => {}
            result => result?,
        }
        // The state of a new log must be durable before the log has entries: see
        // `split_log_start.rs`.
        store.state.flush_through(store.state.sequence())?;
        done.insert(group);
    }
    Ok(())
}

/// Makes this host the only voter of a group. `then` gets the position that follows in the group's
/// log, and may return an entry for it.
pub(crate) async fn become_sole_voter(
    context: &GroupContext,
    group: GroupId,
    then: impl FnOnce(u64) -> Result<Option<CatalogEntry>, OdgmError>,
) -> Result<(), OdgmError> {
    let GroupContext {
        store,
        writer,
        poison,
        ..
    } = context;
    let node = context.node.0;
    let failed = |error| OdgmError::raft("change the voters", group, error);
    let state = ReplicaState::open(&store.state, group)?.applied()?;
    let log = GroupLog::open(&store.log, writer, poison, group)?;
    log.check(&state)?;
    let (vote, log_end) = {
        let memory = log.memory.lock();
        (memory.vote, memory.last)
    };
    let applied = state.last_applied.map(log_codec::log_id);
    let Some(last) = log_end.max(applied) else {
        return Ok(());
    };
    if applied > log_end {
        // The state is an installed snapshot. Entries before its end would leave a gap in the log.
        let first = store.log.first_index(group)?.unwrap_or(last.index + 1);
        let end = log_end.map_or(0, |end| end.index + 1);
        let op = LogOp::Purge(first..end, log_codec::log_id_record(&last));
        writer.write(group, op).await.map_err(failed)?;
    }
    let term = term_after_recovery(
        vote.map_or(0, |vote| vote.leader_id.term)
            .max(last.leader_id.term),
    );
    let index = last.index + 2;
    let then = then(numbers(&log_codec::log_id(LogIdRecord { term, index })).position)?;
    let op = LogOp::Vote(VoteRecord {
        term,
        node,
        committed: false,
    });
    writer.write(group, op).await.map_err(failed)?;
    let members = Membership::new_with_defaults(vec![BTreeSet::from([node])], [node]);
    let then = then.map(|change| EntryPayload::Normal(Command::Catalog(Arc::new(change))));
    let payloads = iter::once(EntryPayload::Membership(members)).chain(then);
    let entries = (last.index + 1..).zip(payloads).map(|(index, payload)| {
        let log_id = log_codec::log_id(LogIdRecord { term, index });
        log_codec::encode_entry(&RaftEntry { log_id, payload })
    });
    let op = LogOp::Append(entries.collect());
    writer.write(group, op).await.map_err(failed)
}
