//! The catalog for the rest of the host: reads come from the local copy, changes go through the
//! log.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::access::ChangeKey;
use oprc_types::catalog::{
    BackupTimes, CatalogView, Class, ConfigEntry, Founding, Index, Node, NodeState,
};
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, ClassName, Digest, NodeId, PartitionId};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{
    AuditPage, AuditedOperation, ChangeConfig, ChangeGrid, ChangeSuspension, Deployed,
    DeploymentStart, Empty, PruneVersions, ReadAuditLog, RecordBackup, RecordIssuer, SplitGroup,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::catalog::audit_log::AuditLog;
use crate::catalog::new_revision::{ClassChange, log_entry};
use crate::catalog::standby_indexes::PREPARED_MS;
use crate::catalog::{
    CatalogChange, CatalogCommand, CatalogReply, CatalogState, NodeStateChange, PrepareIndexes,
    RemoveRecord, SharedCatalog, SplitGroupCommand, stale_deployments, version_summary,
};
use crate::partition::problems::proposal_failed;
use crate::peers::PeerClient;
use crate::raft::Group;
use crate::storage::failure_latch::Poison;

/// The cluster's hosts, grids, classes and API keys.
///
/// Changes return when they are durable and visible in the local copy. Those of administrators and
/// deployers are recorded in the audit log, as the given operation, by the same log entry. Without
/// an effect they are not recorded.
pub struct Catalog {
    pub(crate) group: Arc<Group>,
    pub(crate) shared: Arc<SharedCatalog>,
    pub(super) peers: PeerClient,
    pub(super) poison: Poison,
    pub(super) stop: CancellationToken,
    /// Held by the leader from the decision of a command until its entry is applied.
    pub(super) deciding: tokio::sync::Mutex<()>,
    /// The components that future voters have confirmed so far.
    pub(super) replicated: Mutex<HashMap<NodeId, Vec<Bytes>>>,
}

impl Catalog {
    pub(crate) fn new(
        group: Arc<Group>,
        shared: Arc<SharedCatalog>,
        poison: Poison,
        peers: PeerClient,
        stop: CancellationToken,
    ) -> Self {
        Self {
            group,
            shared,
            peers,
            poison,
            stop,
            deciding: tokio::sync::Mutex::default(),
            replicated: Mutex::default(),
        }
    }

    /// The current content.
    pub fn view(&self) -> Arc<CatalogView> {
        self.shared.view()
    }

    /// Follows the content.
    pub fn watch(&self) -> watch::Receiver<Arc<CatalogView>> {
        self.shared.watch()
    }

    /// The versions of a class, oldest first, without settings and methods. A copy of these could
    /// take 100 MB.
    ///
    /// # Errors
    /// `not-found` if the class is not deployed.
    pub fn versions(&self, class: &ClassName) -> Result<Vec<Class>, Problem> {
        self.shared.with(|state| {
            let versions = state.deployed(class.as_str())?.0.versions.iter();
            Ok(versions.map(|class| version_summary(class)).collect())
        })
    }

    /// The versions of a class, oldest first, also if the class was removed. Empty if it was purged
    /// or never deployed. It copies only pointers.
    pub fn stored_versions(&self, class: &ClassName) -> Vec<Arc<Class>> {
        self.shared
            .with(|state| state.stored_versions(class.as_str()))
    }

    /// The values and secrets of a class that were set without a deployment, ordered by name.
    pub fn class_config(&self, class: &ClassName) -> Vec<ConfigEntry> {
        self.shared.with(|state| state.class_config(class.as_str()))
    }

    /// Whether a value or secret of a class has changed since its last deployment began, and so
    /// after the dry run of its state migration.
    pub fn has_untried_config(&self, class: &ClassName) -> bool {
        self.shared
            .with(|state| state.has_untried_config(class.as_str()))
    }

    /// Like [`Self::class_config`], for the code that will read them. `None` if this code was
    /// replaced or removed: it must not get later secrets. The check and the read see the same
    /// content.
    pub fn config_for(&self, code: &Class) -> Option<Vec<ConfigEntry>> {
        self.shared.with(|state| state.config_for(code))
    }

    /// Whether the class with this number was purged. `false` if the local copy does not know the
    /// number yet.
    pub fn is_purged(&self, class: ClassId) -> bool {
        self.shared.with(|state| state.is_purged(class))
    }

    /// Whether a class with this name was purged. Another class may have the name by now.
    pub fn is_purged_name(&self, class: &str) -> bool {
        self.shared.with(|state| state.is_purged_name(class))
    }

    /// Whether a partition was deleted with its class. Its id is not used again.
    pub fn is_partition_deleted(&self, partition: PartitionId) -> bool {
        self.shared
            .with(|state| state.is_partition_deleted(partition))
    }

    /// Whether a version or canary of any class uses this component.
    pub fn refers_to(&self, digest: &Digest) -> bool {
        self.shared.with(|state| state.refers_to(digest.as_bytes()))
    }

    /// The digests of the components that all versions and canaries use.
    pub fn components(&self) -> BTreeSet<Bytes> {
        self.shared.with(CatalogState::components)
    }

    /// Those of [`Self::components`] that no class has in its last two versions.
    pub fn old_components(&self) -> BTreeSet<Bytes> {
        self.shared.with(CatalogState::old_components)
    }

    /// Milliseconds since the local copy was certainly up to date. `None` if it has not been since
    /// the start.
    pub fn stale_ms(&self) -> Option<u64> {
        self.group.staleness_ms()
    }

    /// The start of a deployment of `class` that begins at `at_ms`, for
    /// [`crate::NewRevision::start`].
    pub fn deployment_start(&self, class: &ClassName, at_ms: u64) -> DeploymentStart {
        self.shared
            .with(|state| stale_deployments::start(state, class.as_str(), at_ms))
    }

    /// Gives classes other versions by one log entry: all of them, or none. `at_ms` is this host's
    /// clock, and `operations` has a description for each class.
    ///
    /// # Errors
    /// One problem with the reasons of all classes:
    /// - `conflict` if a class would change its grid, break its callers or lose state, if it has a
    ///   canary or a later change, or if there is no space for it in the catalog;
    /// - `unauthenticated` if the API key of the operation is no longer valid;
    /// - `denied` for the promotion of a canary that can reach more than the caller;
    /// - `invalid` for a grid or percentage that is not possible;
    /// - `not-found` for a class or version that must exist;
    /// - `not-leader`, `no-quorum` or `unavailable`, each with whether the change may have taken
    ///   effect.
    pub async fn change_classes(
        &self,
        changes: Vec<ClassChange>,
        at_ms: u64,
        operations: &[AuditedOperation],
    ) -> Result<Vec<Deployed>, Problem> {
        let entry = log_entry(changes, at_ms, operations);
        Ok(self.submit(entry).await?.deployed)
    }

    /// What [`Self::change_classes`] would return if the local copy of the catalog is up to date.
    /// Changes nothing.
    ///
    /// # Errors
    /// Those of [`Self::change_classes`] that depend on the changes.
    pub fn preview(&self, changes: Vec<ClassChange>, at_ms: u64) -> Result<Vec<Deployed>, Problem> {
        let entry = log_entry(changes, at_ms, &[]);
        Ok(self.shared.decide(&entry)?.reply.deployed)
    }

    /// Lets partitions build `indexes` for the next version of the class `current`. They drop them
    /// after some minutes, so call it repeatedly: it writes only if half of that time has passed.
    ///
    /// # Errors
    /// `conflict` if the class was purged; `not-leader`, `no-quorum` or `unavailable`.
    pub async fn prepare_indexes(
        &self,
        current: &Class,
        indexes: &[Index],
        at_ms: u64,
    ) -> Result<(), Problem> {
        let lasting = current.indexes_at(at_ms + PREPARED_MS / 2);
        let enforced = current.unique_indexes(|| at_ms);
        let is_ready =
            |it: &Index| lasting.contains(it) && (!it.is_unique || enforced.contains(it));
        if indexes.iter().all(is_ready) {
            return Ok(());
        }
        let record = PrepareIndexes {
            class: current.id,
            indexes: indexes.to_vec(),
            at_ms,
        };
        self.run(CatalogCommand::PrepareIndexes(record)).await
    }

    /// Ends prepared standby indexes at the time `at_ms`.
    ///
    /// # Errors
    /// Those of [`Self::prepare_indexes`].
    pub async fn drop_indexes(
        &self,
        class: ClassId,
        indexes: Vec<Index>,
        at_ms: u64,
    ) -> Result<(), Problem> {
        let record = PrepareIndexes {
            class,
            indexes,
            at_ms: at_ms.saturating_sub(PREPARED_MS),
        };
        self.run(CatalogCommand::PrepareIndexes(record)).await
    }

    /// The versions that a rollback restores, by the local copy and without their methods. It
    /// concerns those of `classes` that were changed last. Each gets the version `to`, or by
    /// default the one before its current one; with a canary, the default is the current one.
    ///
    /// # Errors
    /// `not-found` if there is no such class or version; `conflict` if there is no previous
    /// version.
    pub fn rollback_targets(
        &self,
        classes: &[String],
        to: Option<u64>,
    ) -> Result<Vec<Class>, Problem> {
        self.shared
            .with(|state| crate::catalog::targets(state, classes, to.unwrap_or(0)))
    }

    /// Removes a class. Its objects remain, and a new deployment restores the class.
    /// Returns the new revision of the catalog.
    ///
    /// # Errors
    /// `not-found`; `not-leader`, `no-quorum` or `unavailable`, each with whether the change may
    /// have taken effect.
    pub async fn remove(
        &self,
        class: &ClassName,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::Remove(RemoveRecord {
            class: class.as_str().to_owned(),
            ..RemoveRecord::default()
        });
        let reply = self.request(command, operation).await;
        let reply = reply.map_err(|problem| problem.on("remove", class))?;
        Ok(reply.revision)
    }

    /// Deletes a class and its objects. Returns the new revision of the catalog.
    ///
    /// # Errors
    /// `denied` with `keeps_suspended`, if the class is read-only or has a quarantined method;
    /// `conflict` if it has its own grid and was deployed since the revision `drained_at`;
    /// otherwise as [`Self::remove`].
    pub async fn purge(
        &self,
        class: &ClassName,
        keeps_suspended: bool,
        drained_at: Option<u64>,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::Remove(RemoveRecord {
            class: class.as_str().to_owned(),
            purge: true,
            keeps_suspended,
            drained_at,
        });
        let reply = self.request(command, operation).await;
        let reply = reply.map_err(|problem| problem.on("purge", class))?;
        Ok(reply.revision)
    }

    /// Changes the state of a host, for an operator. Returns the new revision of the catalog.
    ///
    /// # Errors
    /// `not-found`; `conflict` if the change would lose data, with what to do; `not-leader`,
    /// `no-quorum` or `unavailable`.
    pub async fn set_node_state(
        &self,
        node: NodeId,
        state: NodeState,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let change = NodeStateChange {
            node: node.0,
            state: state as i32,
            from: None,
        };
        let name = match state {
            NodeState::Draining => "drain",
            NodeState::Removed => "remove",
            NodeState::Live | NodeState::Down => "change",
        };
        let reply = async {
            if state == NodeState::Removed {
                self.wait_until_replaced(node).await?;
            }
            self.request(CatalogCommand::SetNodeState(change), operation)
                .await
        };
        let reply = reply.await.map_err(|problem| problem.on(name, node))?;
        Ok(reply.revision)
    }

    /// Creates, updates or removes a grid. Returns the new revision of the catalog; replicas move
    /// after it.
    ///
    /// # Errors
    /// `invalid` for settings that are not possible on the hosts of the cluster; `conflict` if the
    /// name is in use, or if a class would lose its grid; `not-found`; `not-leader`, `no-quorum`
    /// or `unavailable`, each with whether the change may have taken effect.
    pub async fn change_grid(
        &self,
        change: ChangeGrid,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::ChangeGrid(change);
        Ok(self.request(command, operation).await?.revision)
    }

    /// Checks a change of a grid against the local copy of the catalog. Changes nothing.
    ///
    /// # Errors
    /// Those of [`Self::change_grid`] that depend on the change.
    pub fn check_grid_change(&self, change: ChangeGrid) -> Result<(), Problem> {
        let entry = CatalogChange::from(CatalogCommand::ChangeGrid(change));
        self.shared.decide(&entry).map(drop)
    }

    /// Creates, rotates, confirms or revokes an API key. Returns the new revision of the catalog.
    ///
    /// # Errors
    /// `invalid` for an invalid key; `conflict` if the name is in use or there are too many keys;
    /// `not-found`; `not-leader`, `no-quorum` or `unavailable`, each with whether the change may
    /// have taken effect.
    pub async fn change_key(
        &self,
        change: ChangeKey,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::ChangeKey(change);
        Ok(self.request(command, operation).await?.revision)
    }

    /// Changes the configuration of a class, whose secrets must be encrypted. Returns the new
    /// revision of the catalog.
    ///
    /// # Errors
    /// `not-found` for the class or a name to remove; `conflict` for a name of the other kind;
    /// `payload-too-large`; `denied`; `not-leader`, `no-quorum` or `unavailable`, each with whether
    /// the change may have taken effect.
    pub async fn change_config(
        &self,
        change: ChangeConfig,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::ChangeConfig(change);
        Ok(self.request(command, operation).await?.revision)
    }

    /// Makes a class read-only or quarantines one of its methods, or ends that. Returns the new
    /// revision of the catalog.
    ///
    /// # Errors
    /// `not-found` for the class or method; `conflict` for too many methods; `not-leader`,
    /// `no-quorum` or `unavailable`.
    pub async fn change_suspension(
        &self,
        change: ChangeSuspension,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::ChangeSuspension(change);
        Ok(self.request(command, operation).await?.revision)
    }

    /// Deletes the old versions of a class. Returns the new revision of the catalog.
    ///
    /// # Errors
    /// `not-found` for the class; `not-leader`, `no-quorum` or `unavailable`.
    pub async fn prune_versions(
        &self,
        prune: PruneVersions,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::PruneVersions(prune);
        Ok(self.request(command, operation).await?.revision)
    }

    /// Lets half of the partitions that share a group move to a new one on the same hosts. Returns
    /// the new revision of the catalog; the partitions move after it.
    ///
    /// # Errors
    /// `not-found`; `conflict` if the group cannot be split now, with the reason; `not-leader`,
    /// `no-quorum` or `unavailable`.
    pub async fn split_group(
        &self,
        split: SplitGroup,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let SplitGroup { group, partitions } = split;
        let command = CatalogCommand::SplitGroup(SplitGroupCommand {
            group,
            partitions,
            ..SplitGroupCommand::default()
        });
        Ok(self.request(command, operation).await?.revision)
    }

    /// Makes a cluster version the active one, unless a later one is. Returns the new revision of
    /// the catalog.
    ///
    /// # Errors
    /// `conflict` if a host does not support it; `not-leader`, `no-quorum` or `unavailable`.
    pub async fn finalize(
        &self,
        version: ClusterVersion,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::Finalize(version.0);
        Ok(self.request(command, operation).await?.revision)
    }

    /// Records the first JWT issuer. Returns the new revision of the catalog.
    ///
    /// # Errors
    /// `conflict` if the catalog has another one; `not-leader`, `no-quorum` or `unavailable`.
    pub async fn record_issuer(
        &self,
        record: RecordIssuer,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::RecordIssuer(record);
        Ok(self.request(command, operation).await?.revision)
    }

    /// Records an operation in the audit log that does not change the catalog. It must begin only
    /// afterwards: then none takes place without a record.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum` or `unavailable`.
    pub async fn record_operation(&self, operation: &AuditedOperation) -> Result<(), Problem> {
        self.request(CatalogCommand::RecordOperation(Empty {}), operation)
            .await
            .map(drop)
    }

    /// Records that a backup, or a segment of the archive, was stored at `at_ms`.
    ///
    /// # Errors
    /// `conflict` if the active cluster version lacks the feature; `not-leader`, `no-quorum` or
    /// `unavailable`.
    pub async fn record_backup(&self, stored: RecordBackup, at_ms: u64) -> Result<(), Problem> {
        let mut times = BackupTimes::default();
        if stored.is_archive {
            times.archive_ms = at_ms;
        } else {
            times.backup_ms = at_ms;
        }
        self.run(CatalogCommand::RecordBackup(times)).await
    }

    /// Reads one page of the audit log, with all records that were acknowledged before the call.
    ///
    /// # Errors
    /// `not-leader`, because the leader alone has all of them; `no-quorum`; `unavailable` if
    /// storage has failed.
    pub async fn read_audit_log(&self, read: &ReadAuditLog) -> Result<AuditPage, Problem> {
        let confirmed = self.group.confirm_leadership().await;
        confirmed.map_err(|error| proposal_failed(error, self.group.poison()))?;
        self.group.check_quarantine()?;
        Ok(AuditLog(self.group.state()).read(read)?)
    }

    /// Runs a command that an administrator or deployer has requested.
    async fn request(
        &self,
        command: CatalogCommand,
        operation: &AuditedOperation,
    ) -> Result<CatalogReply, Problem> {
        let change = CatalogChange::requested(command, operation);
        self.submit(change).await
    }

    /// Adds this host, or updates its zone, labels and start. Returns the new revision.
    pub(crate) async fn set_node(&self, node: Node) -> Result<u64, Problem> {
        let command = CatalogCommand::SetNode(node);
        Ok(self.submit(command.into()).await?.revision)
    }

    /// Founds the cluster.
    pub(crate) async fn found(&self, founding: Founding) -> Result<u64, Problem> {
        let command = CatalogCommand::Found(founding);
        Ok(self.submit(command.into()).await?.revision)
    }

    /// Runs a command of the controller.
    pub(crate) async fn run(&self, command: CatalogCommand) -> Result<(), Problem> {
        self.submit(command.into()).await.map(drop)
    }
}
