//! Deletes ended workflows when their retention is over.

use std::time::Duration;

use oprc_types::error::Problem;

use crate::messaging::Messages;
use crate::partition::handle::Partition;
use crate::records::ReadyKey;

/// Interval at which a leader searches for them.
const INTERVAL: Duration = Duration::from_secs(5);
/// Workflows that one search returns.
const WORKFLOWS_PER_SEARCH: usize = 256;

/// Deletes expired workflows until the future is dropped. Run it only while this host leads.
pub(crate) async fn expire_workflows(partition: &Partition) {
    let mut from = ReadyKey::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(problem) = delete_expired(partition, &mut from).await {
            tracing::debug!(partition = partition.id().0, %problem, "ended workflows expire later");
        }
    }
}

/// No expiry is before `from`. It advances, so that searches do not pass the same tombstones again.
async fn delete_expired(partition: &Partition, from: &mut ReadyKey) -> Result<(), Problem> {
    loop {
        // Before the search: the workflows of entries that it misses expire at this time or later.
        let clock = ReadyKey::first_at(partition.messages().clock_ms()?);
        let start = *from;
        let end = ReadyKey::first_at(partition.now_ms()).max(clock);
        let search = partition.state().run_search(move |state| {
            Messages(state).workflow_expiries(start..end, WORKFLOWS_PER_SEARCH)
        });
        let expired = search.await?;

        partition.forget_workflows(&expired).await?;
        *from = expired
            .last()
            .map_or(clock, |last| last.successor().min(clock));
        if expired.len() < WORKFLOWS_PER_SEARCH {
            return Ok(());
        }
    }
}
