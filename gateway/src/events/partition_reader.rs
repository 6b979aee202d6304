//! Reads events from the leaders of partitions into a hub: one task for each partition, and one
//! that ends the hub.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::wire::{EventPage, ReadEvents};
use tokio::time::{
    Instant, Interval, MissedTickBehavior, interval_at, sleep, sleep_until, timeout_at,
};

use super::hub::{Hub, HubKey};
use super::item::StreamEnd;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::state::GatewayState;

/// Time for which a host waits for an event before it returns an empty page.
const WAIT_MS: u64 = 15_000;
/// Time for the response after that, and for requests that do not wait.
pub(super) const RESPONSE_MS: u64 = 10_000;
/// Minimum interval between two pages of a partition, so that events in quick succession share a
/// page. A single event is not delayed.
const PAGE_INTERVAL_MS: u64 = 2;
/// Pause before a failed request is repeated.
const RETRY_PAUSE_MS: u64 = 250;
/// Number of partitions that a new stream queries at the same time.
const PARALLEL_QUERIES_MAX: usize = 32;
/// Interval of heartbeats on idle streams.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Starts the missing readers of `partitions`. A new reader begins after the newest event.
///
/// # Errors
/// The error of a partition whose leader does not respond before the deadline.
pub(super) async fn start_readers(
    context: &Context,
    hub: &Arc<Hub>,
    partitions: &[PartitionId],
) -> Result<()> {
    let state = &context.state;
    let deadline = context.deadline.at;
    let missing = || {
        let read = hub.position().positions;
        partitions
            .iter()
            .copied()
            .filter(|partition| !read.contains_key(partition))
            .collect::<Vec<_>>()
    };
    if missing().is_empty() {
        return Ok(());
    }
    let timed_out = |_| {
        ApiError::new(Code::Deadline, "the stream could not be opened in time")
            .execution(Execution::NotRun)
    };
    let _start = timeout_at(deadline, hub.reader_start.lock())
        .await
        .map_err(timed_out)?;
    let newest = stream::iter(missing()).map(|partition| async move {
        let page = read_events(
            state,
            &hub.key.class,
            &hub.read_request(partition),
            deadline,
        )
        .await?;
        Ok::<_, ApiError>((partition, page.read_up_to))
    });
    let newest: Vec<_> = newest
        .buffer_unordered(PARALLEL_QUERIES_MAX)
        .try_collect()
        .await?;
    for (partition, position) in newest {
        hub.add_partition(partition, position);
        let reader = read_partition(state.clone(), hub.clone(), partition, position);
        let stop = hub.stop.clone();
        state.spawn(async move { stop.run_until_cancelled(reader).await.unwrap_or_default() });
    }
    Ok(())
}

/// Reads a page of events from the leader of a partition.
pub(super) async fn read_events(
    state: &GatewayState,
    class: &ClassName,
    read: &ReadEvents,
    deadline: Instant,
) -> Result<EventPage> {
    let target = Target::ClassPartition(class, read.partition);
    let operation = |revision| ReadEvents {
        revision,
        ..read.clone()
    };
    state
        .call(target, deadline, Idempotency::Safe, operation)
        .await
}

/// Lets the watchers of a hub see each commit of a partition that has happened before `time`. The
/// callers of one moment share a request.
///
/// # Errors
/// The error of a partition whose leader does not respond in time.
pub(super) async fn catch_up(
    state: &GatewayState,
    hub: &Hub,
    partition: PartitionId,
    time: Instant,
) -> Result<()> {
    let deadline = Instant::now() + Duration::from_millis(RESPONSE_MS);
    let mut seen_until = hub.seen_until[&partition].lock().await;
    if *seen_until > time {
        return Ok(());
    }

    let begun = Instant::now();
    loop {
        let read = ReadEvents {
            after: hub.watched_position(partition),
            ..hub.read_request(partition)
        };
        let page = read_events(state, &hub.key.class, &read, deadline).await?;
        hub.deliver_to_watchers(partition, &page);
        if !page.more {
            *seen_until = begun;
            return Ok(());
        }
    }
}

/// Reads a page of events, and repeats the request until it succeeds.
async fn read_page(state: &GatewayState, class: &ClassName, read: &ReadEvents) -> EventPage {
    loop {
        let deadline = Instant::now() + Duration::from_millis(read.wait_ms + RESPONSE_MS);
        match read_events(state, class, read, deadline).await {
            Ok(page) => return page,
            Err(error) => {
                tracing::debug!(partition = read.partition.0, problem = %error.problem(), "cannot read events; trying again");
            }
        }
        retry_pause().await;
    }
}

/// The pause before a request is repeated.
pub(super) async fn retry_pause() {
    sleep(Duration::from_millis(RETRY_PAUSE_MS)).await;
}

/// Delivers the events of a partition to the hub until the task is cancelled.
async fn read_partition(
    state: Arc<GatewayState>,
    hub: Arc<Hub>,
    partition: PartitionId,
    after: u64,
) {
    let mut read = ReadEvents {
        after: Some(after),
        wait_ms: WAIT_MS,
        ..hub.read_request(partition)
    };
    loop {
        let page = read_page(&state, &hub.key.class, &read).await;
        let not_before = Instant::now() + Duration::from_millis(PAGE_INTERVAL_MS);
        read.after = Some(page.read_up_to);
        hub.deliver(partition, &page);
        sleep_until(not_before).await;
    }
}

/// Sends heartbeats, and ends the hub when the class changes or the gateway shuts down.
pub(super) async fn supervise(state: Arc<GatewayState>, hub: Arc<Hub>) {
    let mut heartbeats = heartbeat_interval();
    let mut views = state.mesh.directory().watch_catalog();
    loop {
        if let Some(reason) = end_reason(&views.borrow_and_update(), &hub.key) {
            return hub.end(reason);
        }
        tokio::select! {
            () = hub.stop.cancelled() => return,
            () = state.shutdown.cancelled() => return hub.end(StreamEnd::Stopping),
            _ = heartbeats.tick() => hub.send_heartbeat(),
            changed = views.changed() => if changed.is_err() { return },
        }
    }
}

/// Why a hub cannot continue with this revision of the catalog.
fn end_reason(view: &CatalogView, key: &HubKey) -> Option<StreamEnd> {
    let class = view.class(key.class.as_str());
    let Some(class) = class.filter(|class| class.id == key.class_id) else {
        return Some(StreamEnd::Removed);
    };
    let partitions = view
        .grid(&class.grid)
        .into_iter()
        .flat_map(|grid| &grid.partitions);
    let current: BTreeSet<PartitionId> = partitions.map(|partition| partition.id).collect();
    (current != key.partitions.iter().copied().collect()).then_some(StreamEnd::Moved)
}

/// Ticks when the next heartbeat is due.
pub(crate) fn heartbeat_interval() -> Interval {
    let mut interval = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
