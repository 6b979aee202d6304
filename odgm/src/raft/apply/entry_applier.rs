//! Applies a group's committed entries to its state.
//!
//! An entry is first durable in the logs of a majority, then applied here, and then its reply is
//! sent. Each entry is one batch: the writes, the last applied index and the membership.

use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftStateMachine};
use oprc_types::wire::VerificationResult;
use rocksdb::WriteBatch;
use tokio::sync::{Notify, watch};

use super::partition_applier::numbers;
use super::replica_verifier::{BegunVerification, ReplicaVerifier};
use super::shared_log::{SharedLog, StatesByPartition};
use super::snapshot::{Snapshot, SnapshotBuilder, SnapshotData};
use super::verification_state::{last_verification, put_verification};
use crate::catalog::audit_log::AuditLog;
use crate::catalog::records::CatalogEntry;
use crate::catalog::{CatalogWrite, SharedCatalog, put_catalog};
use crate::conflicts::ConflictTable;
use crate::error::OdgmError;
use crate::raft::log::log_codec;
use crate::raft::types::{
    Command, LogId, RaftEntry, Reply, SnapshotMeta, StoredMembership, TypeConfig, read_deferred,
};
use crate::records::{AppliedRecord, SharedOperation, VerificationRecord, VerifyReplicas};
use crate::storage::failure_latch::Poison;
use crate::storage::{PartitionStates, ReplicaState};

/// Capacity for the writes of a few dozen small commits, so that their batch does not grow in
/// steps.
const USUAL_BATCH_BYTES: usize = 8 * 1024;

/// What a group replicates.
#[derive(Clone)]
pub(crate) enum GroupKind {
    /// The objects and messages of the partitions that share the group.
    SharedLog(Arc<PartitionStates>),
    /// The catalog, with its copy in memory.
    Catalog(Arc<SharedCatalog>),
}

/// openraft's state machine for one group.
pub(crate) struct EntryApplier {
    state: Arc<ReplicaState>,
    kind: GroupKind,
    poison: Poison,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// The stored form of the two. It is kept because most entries change only its position.
    record: AppliedRecord,
    /// The term of the last applied entry. A new leader serves requests from its first applied
    /// entry on.
    applied_term: watch::Sender<u64>,
    /// Notified when an entry has left garbage.
    garbage: Arc<Notify>,
    /// The partitions of the group; `None` in the catalog.
    shared: Option<SharedLog>,
    /// The partitions whose states this group changes.
    partitions: watch::Sender<StatesByPartition>,
    /// Whether the group has a snapshot to offer.
    is_snapshot_built: Arc<AtomicBool>,
    verifier: Arc<ReplicaVerifier>,
    conflicts: Arc<ConflictTable>,
}

impl EntryApplier {
    /// Continues after the last applied entry of a group.
    pub(crate) fn open(
        state: &Arc<ReplicaState>,
        kind: GroupKind,
        poison: &Poison,
        garbage: &Arc<Notify>,
    ) -> Result<Self, OdgmError> {
        let (last_applied, membership) = log_codec::applied(&state.applied()?);
        let shared = match &kind {
            GroupKind::SharedLog(states) => Some(SharedLog::open(state, states, garbage)?),
            GroupKind::Catalog(_) => None,
        };

        let mut applier = Self {
            state: state.clone(),
            kind,
            poison: poison.clone(),
            applied: last_applied,
            record: log_codec::applied_record(None, &membership),
            membership,
            applied_term: watch::Sender::new(0),
            garbage: garbage.clone(),
            shared,
            partitions: watch::Sender::default(),
            // what is on the disk is durable, and the log may have been purged up to it before the
            // restart
            is_snapshot_built: Arc::new(AtomicBool::new(last_applied.is_some())),
            verifier: ReplicaVerifier::new(state),
            conflicts: Arc::default(),
        };

        applier.publish_partitions();
        applier.load_catalog()?;
        garbage.notify_one(); // The last stop may have left some.
        Ok(applier)
    }

    /// Follows the term of the last applied entry.
    pub(crate) fn applied_term(&self) -> watch::Receiver<u64> {
        self.applied_term.subscribe()
    }

    /// Follows the partitions whose states this group changes.
    pub(crate) fn watch_partitions(&self) -> watch::Receiver<StatesByPartition> {
        self.partitions.subscribe()
    }

    /// Publishes the partitions of the group.
    fn publish_partitions(&self) {
        if let Some(shared) = &self.shared {
            self.partitions.send_replace(shared.states());
        }
    }

    pub(crate) fn verifier(&self) -> &Arc<ReplicaVerifier> {
        &self.verifier
    }

    pub(crate) fn conflicts(&self) -> &Arc<ConflictTable> {
        &self.conflicts
    }

    /// Replaces the catalog's copy in memory by the stored one.
    fn load_catalog(&mut self) -> Result<(), OdgmError> {
        if let GroupKind::Catalog(catalog) = &self.kind {
            catalog.load(self.state.view().catalog_records()?)?;
            self.state.db().version.raise(catalog.view().version())?;
        }
        self.publish_position();
        Ok(())
    }

    /// Tells the catalog's copy in memory which entries it includes.
    fn publish_position(&self) {
        if let (GroupKind::Catalog(catalog), Some(at)) = (&self.kind, &self.applied) {
            catalog.set_applied(numbers(at).position);
        }
    }

    /// Applies an entry. If that fails, the group halts; after a storage failure the host stops.
    /// The entry is not skipped, because this replica would then differ from the others.
    pub(crate) fn apply_or_halt(&mut self, entry: &RaftEntry) -> Result<Reply, OdgmError> {
        let reply = catch_panic(|| self.apply_entry(entry)).map_err(|error| match error {
            OdgmError::Corrupt { .. } => self.poison.halt(entry.log_id.index, &error),
            _ => self.poison.latch(&error),
        })?;
        self.publish_position();
        Ok(reply)
    }

    fn apply_entry(&mut self, entry: &RaftEntry) -> Result<Reply, OdgmError> {
        let mut batch = WriteBatch::with_capacity_bytes(USUAL_BATCH_BYTES);
        let reply = match &entry.payload {
            EntryPayload::Blank | EntryPayload::Normal(Command::Noop) => Reply::None,
            EntryPayload::Membership(members) => {
                self.membership = StoredMembership::new(Some(entry.log_id), members.clone());
                self.record = log_codec::applied_record(None, &self.membership);
                Reply::None
            }
            EntryPayload::Normal(Command::Shared(shared)) => {
                let absent = || OdgmError::corrupt("an entry", "the catalog has no partitions");
                let log = self.shared.as_mut().ok_or_else(absent)?;
                let shared = shared.decoded()?;
                let reply = log.apply(&mut batch, &shared, &entry.log_id, &self.membership)?;
                if !matches!(shared.operation, Some(SharedOperation::Commits(_))) {
                    self.conflicts.begin_index_change();
                }
                self.conflicts.begin_entry(log.take_footprints());
                reply
            }
            EntryPayload::Normal(Command::Catalog(change)) => {
                return self.apply_catalog(batch, change, entry.log_id);
            }
            EntryPayload::Normal(Command::Verify(step)) => {
                return self.apply_verification(batch, step, entry.log_id);
            }
            EntryPayload::Normal(Command::Deferred(_)) => {
                unreachable!("`apply` reads a deferred entry first")
            }
        };

        self.write(batch, entry.log_id)?;
        Ok(reply)
    }

    /// Stores the writes of the entry `at` together with its position, then notifies everything
    /// that waits for it.
    fn write(&mut self, batch: WriteBatch, at: LogId) -> Result<(), OdgmError> {
        debug_assert!(
            self.applied < Some(at),
            "invariant 4: entry {at} is applied once, in the order of the log"
        );

        self.record.last_applied = Some(log_codec::log_id_record(&at));
        self.state.write(batch, &self.record)?;
        self.state.db().counters.entries.increment();
        self.applied = Some(at);
        if let Some(shared) = &mut self.shared
            && shared.publish()?
        {
            self.publish_partitions();
            self.conflicts.forget_sessions();
        }
        self.conflicts.end_entry();
        let term = at.leader_id.term;
        self.applied_term
            .send_if_modified(|applied| std::mem::replace(applied, term) != term);
        Ok(())
    }

    fn apply_verification(
        &mut self,
        mut batch: WriteBatch,
        step: &VerifyReplicas,
        at: LogId,
    ) -> Result<Reply, OdgmError> {
        let Some(result) = &step.result else {
            self.write(batch, at)?;
            // Only now: the checksum is that of the state after this entry.
            self.verifier.begin(BegunVerification {
                index: at.index,
                trusted: step.trusted,
            });
            return Ok(Reply::None);
        };

        let equal_at = match result.result() {
            VerificationResult::Equal => result.index,
            _ => last_verification(&self.state)?.map_or(0, |last| last.equal_at),
        };
        let record = VerificationRecord {
            result: result.clone(),
            ended_at: at.index,
            equal_at,
        };

        put_verification(&self.state, &mut batch, &record);
        self.write(batch, at)?;
        self.verifier.end(result);
        Ok(Reply::None)
    }

    fn apply_catalog(
        &mut self,
        mut batch: WriteBatch,
        change: &CatalogEntry,
        at: LogId,
    ) -> Result<Reply, OdgmError> {
        let GroupKind::Catalog(catalog) = self.kind.clone() else {
            return Err(OdgmError::corrupt(
                format!("entry {at}"),
                "a catalog change in a partition's log",
            ));
        };
        let Some(writes) = change.writes_at(numbers(&at).position)? else {
            self.write(batch, at)?;
            return Ok(Reply::Displaced);
        };

        for version in writes.iter().filter_map(CatalogWrite::version) {
            self.state.db().version.raise(version)?;
        }
        AuditLog(&self.state).append(&mut batch, change.audit_records.clone())?;
        put_catalog(&self.state, &mut batch, &writes);
        self.write(batch, at)?;
        // Published only after it is stored, because readers of the catalog may act on it at once.
        catalog.apply(writes);
        Ok(Reply::None)
    }
}

/// Turns a panic into an error, so that a bug which one entry triggers does not end the host.
///
/// The database is consistent afterwards, because an entry is one atomic write. The memory may not
/// be, so no further entry must be applied.
fn catch_panic<T>(apply: impl FnOnce() -> Result<T, OdgmError>) -> Result<T, OdgmError> {
    let panicked = |payload: Box<dyn Any + Send>| {
        let text = payload.downcast_ref::<&str>().copied();
        let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
        Err(OdgmError::corrupt(
            "the entry or the state",
            format!("panic: {}", text.unwrap_or("no message")),
        ))
    };
    catch_unwind(AssertUnwindSafe(apply)).unwrap_or_else(panicked)
}

impl RaftStateMachine<TypeConfig> for EntryApplier {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let entry = read_deferred(entry)?;
            let _pending = self.state.db().applying.begin();
            let reply = self.apply_or_halt(&entry)?;
            // A quarantined replica must not tell a caller whether a commit took effect: its state
            // may decide otherwise than those of the others.
            let is_reliable = matches!(reply, Reply::None) || self.state.quarantined_at().is_none();
            if let Some(responder) = responder.filter(|_| is_reliable) {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder::new(&self.state, &self.is_snapshot_built)
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let applied = log_codec::applied_record(meta.last_log_id.as_ref(), &meta.last_membership);
        let state = self.state.clone();
        self.conflicts.forget_sessions();
        let mut shared = self.shared.take();
        let install = move || -> Result<Option<SharedLog>, OdgmError> {
            match (snapshot, &mut shared) {
                (SnapshotData::Received(to), Some(shared)) => shared.install(&to, &applied)?,
                (SnapshotData::Received(to), None) => state.activate(to.log, &applied)?,
                (SnapshotData::Local(view), _) => {
                    let to = state.new_generation()?;
                    view.copy_to(state.db(), to)?;
                    state.activate(to, &applied)?;
                }
            }
            Ok(shared)
        };

        self.shared = oprc_system::spawn_blocking(install)
            .await
            .map_err(io::Error::other)??;
        self.state.db().counters.snapshots_installed.increment();

        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.record = log_codec::applied_record(None, &self.membership);
        self.is_snapshot_built.store(true, Ordering::Release);

        self.garbage.notify_one(); // A snapshot contains the sender's garbage.
        self.publish_partitions();
        self.load_catalog()?;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        if !self.is_snapshot_built.load(Ordering::Acquire) {
            return Ok(None);
        }
        // The current state costs no more than an older one, and the follower needs fewer entries
        // after it.
        let view = self.state.view();
        Ok(Some(Snapshot {
            meta: view.meta()?,
            snapshot: SnapshotData::Local(view),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_is_an_error_that_halts_the_group() {
        let error = catch_panic::<()>(|| panic!("a bug")).unwrap_err();
        assert!(
            matches!(error, OdgmError::Corrupt { .. })
                && error.to_string().ends_with("panic: a bug"),
            "{error}"
        );
        assert!(matches!(catch_panic(|| Ok(7)), Ok(7)));
    }
}
