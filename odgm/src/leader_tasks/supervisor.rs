//! Runs a task for each partition while this host leads it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::CATALOG_PARTITION;
use oprc_types::id::PartitionId;
use oprc_types::wire::Leadership;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::partition::handle::Partition;

/// A leadership may be published a moment before its partition can be found. The search is repeated
/// after this time.
const RETRY: Duration = Duration::from_millis(50);

/// Runs `task` for each partition that this host leads, with the term. The task is dropped when the
/// term ends. Returns after `stop`, when all tasks are dropped.
pub(crate) async fn while_leading<F: Future<Output = ()> + Send + 'static>(
    mut leadership: watch::Receiver<Vec<Leadership>>,
    find_partition: impl Fn(PartitionId) -> Option<Arc<Partition>>,
    task: impl Fn(Arc<Partition>, u64) -> F,
    stop: CancellationToken,
) {
    let tasks = TaskTracker::new();
    // By partition and term.
    let mut running: BTreeMap<(PartitionId, u64), DropGuard> = BTreeMap::new();
    loop {
        let led: BTreeSet<(PartitionId, u64)> = leadership
            .borrow_and_update()
            .iter()
            .filter(|lead| lead.partition != CATALOG_PARTITION)
            .map(|lead| (lead.partition, lead.term))
            .collect();
        running.retain(|key, _| led.contains(key));
        let mut is_missing = false;
        for (partition_id, term) in led {
            if running.contains_key(&(partition_id, term)) {
                continue;
            }
            let Some(partition) = find_partition(partition_id) else {
                is_missing = true;
                continue;
            };
            let token = CancellationToken::new();
            tasks.spawn(
                token
                    .clone()
                    .run_until_cancelled_owned(task(partition, term)),
            );
            running.insert((partition_id, term), token.drop_guard());
        }
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { break },
            () = tokio::time::sleep(RETRY), if is_missing => {}
            () = stop.cancelled() => break,
        }
    }
    drop(running);
    tasks.close();
    tasks.wait().await;
}
