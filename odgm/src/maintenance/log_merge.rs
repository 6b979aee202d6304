//! Merges logs, as the catalog demands. `docs/design/partition-splitting.md` has the reasons.
//!
//! 1. The catalog records the merge, and the number of the new log (`catalog/log_merge.rs`).
//! 2. The leader of each old log stops serving, and proposes an entry that closes the log.
//! 3. Each host that has applied all these entries flushes its state, and reports that to the catalog.
//! 4. The catalog ends the merge when enough hosts have reported.
//! 5. Each host stops the old logs, creates the new one from their states (`storage/merged_log.rs`), and deletes them.
//!
//! A host cancels a merge that does not reach step 4 in time. The leaders then open the old logs again.
//!
//! Each step follows from the catalog and the stored states, so any host can continue after a failure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::{CatalogView, PartitionInfo};
use oprc_types::id::NodeId;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::shared_logs::lead_new_log;
use crate::catalog::SharedCatalog;
use crate::catalog::client::Catalog;
use crate::partition::group_command::run_command;
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::{Command, Group};
use crate::storage::records::{CatalogCommand, MergePlan, MergeReport, MergeStep};

/// Interval of the steps during a merge. Calls wait meanwhile.
const MERGE_INTERVAL: Duration = Duration::from_millis(10);
/// Interval at which closed logs are looked for otherwise.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// How long a majority waits for the other hosts. A host that is not ready by then needs a snapshot of all partitions.
const WAIT_FOR_ALL: Duration = Duration::from_secs(1);

/// This host's part in merges.
pub(crate) struct LogMerger {
    pub(crate) me: NodeId,
    pub(crate) partitions: Arc<LocalPartitions>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) shared_catalog: Arc<SharedCatalog>,
    /// See [`crate::OdgmConfig::merge_timeout`].
    pub(crate) merge_timeout: Duration,
}

impl LogMerger {
    /// Runs until `stop` is cancelled.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut views = self.catalog.watch();
        // Since when this host is ready, by the number of the new log.
        let mut ready_since = BTreeMap::new();
        // Since when this host knows of each merge.
        let mut known_since = BTreeMap::new();
        loop {
            let view = views.borrow_and_update().clone();
            let merges = merges(&view, self.me);
            let round = async {
                self.lead_ended(&view, &mut ready_since);
                self.serve_after_cancellation();
                let groups = self.partitions.groups();
                join_all(
                    groups
                        .iter()
                        .map(|group| self.propose(group, &view, &merges)),
                )
                .await;
                self.cancel_overdue(&merges, &mut known_since).await;
                for merge in merges.values() {
                    self.report(merge, &mut ready_since).await;
                }
                let interval = if merges.is_empty() {
                    IDLE_INTERVAL
                } else {
                    MERGE_INTERVAL
                };
                !matches!(timeout(interval, views.changed()).await, Ok(Err(_)))
            };
            if stop.run_until_cancelled(round).await != Some(true) {
                return;
            }
        }
    }

    /// Forgets the merges that have ended. The preferred leader of the new log asks for the votes at once.
    fn lead_ended(&self, view: &CatalogView, ready_since: &mut BTreeMap<u64, Instant>) {
        ready_since.retain(|new_log, _| {
            let leader = view
                .log(*new_log)
                .and_then(|info| info.desired_hosts().next());
            if leader == Some(self.me) {
                tokio::spawn(lead_new_log(self.partitions.clone(), *new_log));
            }
            view.partitions()
                .any(|info| info.merged_log() == Some(*new_log))
        });
    }

    /// Cancels the merges that take too long. Otherwise a log that cannot close would keep the other ones closed forever.
    async fn cancel_overdue(
        &self,
        merges: &BTreeMap<u64, Merge<'_>>,
        known_since: &mut BTreeMap<u64, Instant>,
    ) {
        known_since.retain(|new_log, _| merges.contains_key(new_log));
        for (&new_log, merge) in merges {
            let since = known_since.entry(new_log).or_insert_with(Instant::now);
            if since.elapsed() < self.merge_timeout {
                continue;
            }
            match self.catalog.run(CatalogCommand::CancelMerge(new_log)).await {
                Ok(()) => {
                    let logs = &merge.plan.logs;
                    tracing::warn!(
                        new_log,
                        ?logs,
                        "a merge has timed out, and is cancelled unless it has just ended"
                    );
                }
                Err(problem) => tracing::debug!(new_log, %problem, "a merge is cancelled later"),
            }
        }
    }

    /// Whether the merge of `log` into `new_log` was cancelled.
    fn is_cancelled(&self, log: u64, new_log: u64) -> bool {
        // After the end of a merge, the old log is deleted. So this is never true for a new log that may have run.
        self.shared_catalog
            .with(|state| state.is_log_deleted(new_log) && !state.is_log_deleted(log))
    }

    /// Undoes [`Self::stop_serving`] for cancelled merges. If a closing entry is still committed, its log is opened again.
    fn serve_after_cancellation(&self) {
        for partition in self.partitions.all() {
            if let Some(new_log) = partition.closing_for()
                && self.is_cancelled(partition.raft().id(), new_log)
            {
                partition.set_closing_for(None);
            }
        }
    }

    /// Closes a log or opens it again, if this host leads it and that is due.
    async fn propose(
        &self,
        group: &Arc<Group>,
        view: &CatalogView,
        merges: &BTreeMap<u64, Merge<'_>>,
    ) {
        let log = group.id();
        let (plan, is_cancelled) = if let Some(closed) = group.closed_log() {
            if !self.is_cancelled(log, closed.plan.new_log) {
                return;
            }
            (closed.plan, true)
        } else if let Some(merge) = merges.values().find(|merge| merge.plan.logs.contains(&log)) {
            (merge.plan.clone(), false)
        } else {
            return;
        };
        let leads = group.watch_leader().status().leading_term.is_some();
        if !leads || !(is_cancelled || self.stop_serving(group, view, plan.new_log)) {
            return;
        }
        let step = MergeStep { plan, is_cancelled };
        match run_command(group, Command::Merge(Arc::new(step))).await {
            Ok(_) if is_cancelled => {
                tracing::info!(log, "opened a log again, because its merge was cancelled");
            }
            Ok(_) => tracing::info!(log, "closed a log for a merge"),
            Err(problem) => tracing::debug!(log, %problem, "a step of a merge is repeated later"),
        }
    }

    /// Stops serving the partitions of a log: other hosts may start the new log before this one has applied the closing
    /// entry. Returns `false` if the log does not run with all its partitions yet.
    fn stop_serving(&self, group: &Arc<Group>, view: &CatalogView, new_log: u64) -> bool {
        let users = view
            .partitions()
            .filter(|info| info.log_number() == group.id());
        let running = |info: &PartitionInfo| {
            let partition = self.partitions.get(info.group);
            partition.filter(|partition| Arc::ptr_eq(partition.raft(), group))
        };
        let Some(users) = users.map(running).collect::<Option<Vec<_>>>() else {
            return false;
        };
        for partition in users {
            partition.set_closing_for(Some(new_log));
        }
        true
    }

    /// Reports to the catalog if all logs of a merge are closed on this host, and again if it has waited for the others.
    async fn report(&self, merge: &Merge<'_>, ready_since: &mut BTreeMap<u64, Instant>) {
        let Merge { plan, info } = merge;
        // The state of a quarantined replica must not be the only one that is left.
        let closed = |log: &u64| {
            self.partitions.group(*log).filter(|group| {
                group.check_quarantine().is_ok()
                    && group
                        .closed_log()
                        .is_some_and(|closed| closed.plan == *plan)
            })
        };
        let Some(groups) = plan.logs.iter().map(closed).collect::<Option<Vec<_>>>() else {
            return;
        };
        let since = ready_since.entry(plan.new_log).or_insert_with(Instant::now);
        let has_waited = since.elapsed() >= WAIT_FOR_ALL;
        let is_recorded = info
            .merge
            .as_ref()
            .is_some_and(|merge| merge.ready_nodes.contains(&self.me.0));
        if is_recorded && !(has_waited && info.is_majority_ready()) {
            return;
        }
        // The old logs do not run after the end of the merge, so a crash must not undo the closing entries.
        let db = groups[0].state().db().clone();
        let flushed = tokio::task::spawn_blocking(move || db.flush_through(db.sequence())).await;
        if !matches!(flushed, Ok(Ok(()))) {
            return; // A failed flush has poisoned the host.
        }
        let report = MergeReport {
            new_log: plan.new_log,
            node: self.me.0,
            has_waited,
        };
        if let Err(problem) = self.catalog.run(CatalogCommand::ReportMerge(report)).await {
            tracing::debug!(new_log = plan.new_log, %problem, "a merge is reported later");
        }
    }
}

/// A merge that has not ended.
struct Merge<'v> {
    plan: MergePlan,
    /// One of its partitions.
    info: &'v PartitionInfo,
}

/// The merges of logs on the host `me`, by the number of the new log.
fn merges(view: &CatalogView, me: NodeId) -> BTreeMap<u64, Merge<'_>> {
    let mut merges = BTreeMap::new();
    for (log, info) in view.logs() {
        let Some(new_log) = info
            .merged_log()
            .filter(|_| info.desired_nodes.contains(&me.0))
        else {
            continue;
        };
        let mut voters = info.desired_nodes.clone();
        voters.sort_unstable();
        let plan = MergePlan {
            new_log,
            logs: Vec::new(),
            voters,
        };
        merges
            .entry(new_log)
            .or_insert(Merge { plan, info })
            .plan
            .logs
            .push(log);
    }
    merges
}
