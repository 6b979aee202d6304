//! Reads pages of the event log for gateways. A reader that has read every event waits for the next
//! one.

use std::time::Duration;

use oprc_odgm::{EventFilter, Partition};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName};
use oprc_types::limits::EVENT_WAIT_MS_MAX;
use oprc_types::wire::{Consistency, EventPage, ReadEvents};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::values::add_values;
use crate::components::class_registry::find_class;
use crate::executor::TurnExecutor;
use crate::turn::object_location::no_replica;

/// When a reader retries after the host closed its request because it drains. By then another host
/// leads the partition.
const RETRY_AFTER_MS: u64 = 100;

/// Returns the events of a class after `read.after`. If there are none, waits up to `read.wait_ms`
/// for the next one. Without `read.after`, returns the number of the newest event, and for a single
/// object its running tasks.
///
/// # Errors
/// `not-found` for the class, `not-leader`, `no-quorum`, and `unavailable` once `draining` is
/// cancelled, which ends a wait.
pub(crate) async fn read_events(
    turns: &TurnExecutor,
    read: &ReadEvents,
    deadline: Instant,
    draining: &CancellationToken,
) -> Result<EventPage, Problem> {
    let _reader = turns.metrics.event_readers.token();
    let name = ClassName::parse(&read.class)?;
    turns
        .classes
        .wait_for_class(&name, read.revision, deadline)
        .await?;
    let class = find_class(&turns.classes.odgm.catalog().view(), &name)?.id;
    let partition = turns.classes.odgm.partition(read.partition);
    let partition = partition.ok_or_else(|| no_replica(None))?;
    partition.leader_term()?;
    if read.exact && read.after.is_none() {
        let owner = (class, read.prefix.clone());
        return Ok(turns.output_starts.end_of_log(&partition, &owner));
    }
    let newest = *partition.follow_events().borrow();
    let Some(after) = read.after else {
        return Ok(EventPage {
            read_up_to: newest,
            ..EventPage::default()
        });
    };
    if read.wait_ms == 0 {
        // The reader concludes from this page that there are no further events.
        partition
            .confirm_leadership(Consistency::Linearizable)
            .await?;
        let stored = timeout_at(deadline, partition.await_stored_events());
        stored.await.map_err(|_| no_replica(None))?;
    }
    if after > newest && is_from_lost_history(&partition, after).await? {
        let end = *partition.follow_events().borrow();
        return Ok(EventPage {
            read_up_to: end,
            gap: Some(end),
            ..EventPage::default()
        });
    }
    let mut page = next_page(turns, &partition, class, read, after, deadline, draining).await?;
    if read.values || !read.field.is_empty() {
        add_values(&partition, &mut page, read)?;
    }
    Ok(page)
}

async fn next_page(
    turns: &TurnExecutor,
    partition: &Partition,
    class: ClassId,
    read: &ReadEvents,
    mut after: u64,
    deadline: Instant,
    draining: &CancellationToken,
) -> Result<EventPage, Problem> {
    let wait = Duration::from_millis(read.wait_ms.min(EVENT_WAIT_MS_MAX));
    let wait_end = deadline.min(Instant::now() + wait);
    let filter = EventFilter {
        class: Some(class),
        prefix: &read.prefix,
        exact: read.exact,
    };
    let mut leaderships = turns.classes.odgm.leadership();
    loop {
        let mut waiter = partition.event_waiter(class);
        leaderships.borrow_and_update();
        // the reader must wait at the leader, which gets new events first
        partition.leader_term()?;
        let page = partition.read_events(filter, after)?;
        if !page.items.is_empty() || page.gap.is_some() {
            return Ok(page);
        }
        after = page.read_up_to;
        if page.more {
            if Instant::now() >= wait_end {
                return Ok(page);
            }
            tokio::task::yield_now().await;
            continue;
        }
        let is_over = tokio::select! {
            biased;
            () = draining.cancelled() => return Err(stopping()),
            () = sleep_until(wait_end) => true,
            () = waiter.woken() => false,
            changed = leaderships.changed() => changed.map(|()| false).map_err(|_| no_replica(None))?,
        };
        // the log may have deleted the events of other classes by now, which is no gap for this
        // reader
        after = after.max(waiter.skip_to());
        if is_over {
            return Ok(EventPage {
                read_up_to: after,
                ..page
            });
        }
    }
}

/// Returns whether `seq` is beyond the newest event. Then it is from a history that the partition
/// lost, for example in a restore.
///
/// # Errors
/// `not-leader` if another host leads the partition, which may have newer events.
async fn is_from_lost_history(partition: &Partition, seq: u64) -> Result<bool, Problem> {
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    Ok(seq > *partition.follow_events().borrow())
}

fn stopping() -> Problem {
    Problem::not_run(Code::Unavailable, "the host is stopping").retry_after_ms(RETRY_AFTER_MS)
}
