//! Purges classes from partitions, through the log.
//!
//! When the catalog has purged a class, the leader of each partition proposes the deletion of what the partition
//! stores of it. See `storage/class_purge.rs` for what the entries do.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::MIB;
use oprc_types::wire::JobKind;

use super::records::{PurgeClass, PurgeState};
use crate::catalog::SharedCatalog;
use crate::error::OdgmError;
use crate::messaging::apply::{
    ChangeDeadLetters, DeadLetterAction, DeadLetterKey, JobAddress, ReadyKey,
};
use crate::partition::handle::Partition;
use crate::storage::PageRange;

/// Interval at which the leader searches again. A turn that began before the purge may have committed since.
const INTERVAL: Duration = Duration::from_mins(1);
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(1);
/// Timers that are examined for one entry.
const TIMERS_PER_ENTRY: usize = 1_024;
/// Durable turns that one entry gives up. It also sends the messages that have waited for them.
const HELD_PER_ENTRY: usize = 4;
/// Size of these timers or durable turns. A single one may be larger.
const BYTES_PER_ENTRY: usize = MIB;
/// Jobs that one entry cancels. It stays small enough for a full disk.
const JOBS_PER_ENTRY: usize = 64;
/// Asynchronous calls that are examined at once.
const INVOCATIONS_PER_STEP: usize = 1_024;
/// Dead letters that are examined at once, up to [`BYTES_PER_ENTRY`].
const LETTERS_PER_STEP: usize = 256;
/// The pause after such a step, as a multiple of the time of its read. A search reads the dead letters of all classes.
const PAUSE_FACTOR: u32 = 20;

/// Purges classes until the future is dropped. Run it only while this host leads the partition.
pub(crate) async fn purge_classes(partition: &Partition, catalog: &SharedCatalog) {
    tokio::join!(
        purge_objects(partition, catalog),
        purge_dead_letters(partition, catalog)
    );
}

/// Searches for dead letters of purged classes after each purge. Listings hide them until they are deleted.
///
/// The search is repeated once, because a message that was running during the purge can become a dead letter afterwards.
async fn purge_dead_letters(partition: &Partition, catalog: &SharedCatalog) {
    let mut views = catalog.watch();
    let mut searched = 0;
    loop {
        let purges = catalog.purged_count();
        if purges > 0
            && let Err(problem) = delete_dead_letters(partition, catalog).await
        {
            tracing::debug!(group = partition.group(), %problem, "a purge of dead letters continues later");
            tokio::time::sleep(RETRY).await;
            continue;
        }
        let is_repetition = std::mem::replace(&mut searched, purges) == purges;
        let pause = if is_repetition {
            Duration::MAX
        } else {
            INTERVAL
        };
        let has_purged = views.wait_for(|_| catalog.purged_count() != purges);
        let _ = tokio::time::timeout(pause, has_purged).await;
    }
}

/// Deletes the dead letters that are bound to purged classes.
async fn delete_dead_letters(
    partition: &Partition,
    catalog: &SharedCatalog,
) -> Result<(), Problem> {
    let mut after = Vec::new();
    loop {
        let state = partition.state().clone();
        let (page, elapsed) = blocking(move || {
            let begun = Instant::now();
            let page = state.dead_letter_owners(PageRange {
                after: &after,
                items: LETTERS_PER_STEP,
                bytes: BYTES_PER_ENTRY,
            })?;
            Ok((page, begun.elapsed()))
        })
        .await?;
        let is_purged = |class| catalog.with(|state| state.is_purged(class));
        let owners = page.items.iter().map(|(_, owner)| owner);
        let purged: Vec<_> = owners
            .filter(|owner| owner.class.is_some_and(is_purged))
            .collect();
        for of_name in purged.chunk_by(|a, b| a.name == b.name) {
            let change = ChangeDeadLetters {
                class: of_name[0].name.clone(),
                letters: of_name.iter().map(|owner| owner.letter).collect(),
                action: DeadLetterAction::Purge as i32,
            };
            partition.change_dead_letters(change).await?;
        }
        match page.items.last() {
            Some((position, _)) if page.more => after = position.clone(),
            _ => return Ok(()),
        }
        tokio::time::sleep(elapsed * PAUSE_FACTOR).await;
    }
}

/// Deletes all other data of purged classes.
async fn purge_objects(partition: &Partition, catalog: &SharedCatalog) {
    let mut views = catalog.watch();
    loop {
        let before = catalog.purged_count();
        let pause = match purge_all(partition, catalog).await {
            Ok(()) => INTERVAL,
            Err(problem) => {
                tracing::debug!(group = partition.group(), %problem, "a purge continues later");
                RETRY
            }
        };
        // A search examines each class of the partition, so other changes of the catalog must not cause one.
        let has_cause = views.wait_for(|_| catalog.purged_count() != before);
        let _ = tokio::time::timeout(pause, has_cause).await;
    }
}

/// Purges all classes that the catalog has purged and whose data the partition has.
async fn purge_all(partition: &Partition, catalog: &SharedCatalog) -> Result<(), Problem> {
    let state = partition.state();
    for class in catalog.purged(state.classes_with_invocations()?) {
        delete_dead_invocations(partition, class).await?;
    }
    for class in catalog.purged(state.classes_with_jobs()?) {
        end_jobs(partition, class, JobKind::Workflow).await?;
        end_jobs(partition, class, JobKind::Task).await?;
    }
    let purges = catalog.purged_count();
    let classes = pending_classes(partition, catalog).await?;
    let view = catalog.view();
    if classes.is_empty() {
        return Ok(());
    }
    begin_purges(partition, &classes, &view).await?;
    for &class in &classes {
        end_locks(partition, class, &view).await?;
    }
    // Without holds no commit takes effect, so no timer is added during the search.
    let classes = Arc::new(classes);
    delete_timers(partition, catalog, &classes, purges).await?;
    for &class in &*classes {
        let last = PurgeClass {
            is_last: true,
            ..empty_step(class, &view)
        };
        partition.purge(last).await?;
        tracing::info!(group = partition.group(), class, "purged a class");
    }
    Ok(())
}

/// The classes that the catalog has purged, and the partition not completely.
async fn pending_classes(
    partition: &Partition,
    catalog: &SharedCatalog,
) -> Result<BTreeSet<u64>, Problem> {
    let state = partition.state().clone();
    let stored =
        blocking(move || Ok([state.unpurged_classes()?, state.classes_with_schedules()?].concat()));
    let stored = stored.await?;
    Ok(catalog.purged(stored).into_iter().collect())
}

/// Deletes the objects of those classes whose purge has not begun. From then on, only turns that hold their objects can still
/// commit to them. The catalog `view` does not have the classes.
async fn begin_purges(
    partition: &Partition,
    classes: &BTreeSet<u64>,
    view: &CatalogView,
) -> Result<(), Problem> {
    for &class in classes {
        let before = partition.state().purge_state(class)?;
        if matches!(before, None | Some(PurgeState::None)) {
            let first = empty_step(class, view);
            partition.purge(first).await?;
        }
    }
    Ok(())
}

/// An entry of a purge that lists nothing.
fn empty_step(class: u64, view: &CatalogView) -> PurgeClass {
    PurgeClass {
        class,
        revision: view.revision,
        ..PurgeClass::default()
    }
}

/// Gives up the durable turns of a purged class, which sends their parked timers.
async fn end_locks(partition: &Partition, class: u64, view: &CatalogView) -> Result<(), Problem> {
    let state = partition.state();
    loop {
        let held = state.locked_objects(class, HELD_PER_ENTRY, BYTES_PER_ENTRY)?;
        if held.is_empty() {
            return Ok(());
        }
        let step = PurgeClass {
            held,
            ..empty_step(class, view)
        };
        partition.purge(step).await?;
    }
}

/// Deletes the timers of purged classes. Those that are due are messages that have been sent, and belong to their receivers.
///
/// One search serves all classes, because it reads the timers of all classes. If the catalog has more than `purges` meanwhile, the
/// objects of these classes do not wait for its end.
async fn delete_timers(
    partition: &Partition,
    catalog: &SharedCatalog,
    classes: &Arc<BTreeSet<u64>>,
    mut purges: u64,
) -> Result<(), Problem> {
    let mut next = Some(ReadyKey::first_at(partition.now_ms()));
    while let Some(from) = next {
        if catalog.purged_count() != purges {
            purges = catalog.purged_count();
            let pending = pending_classes(partition, catalog).await?;
            begin_purges(partition, &pending, &catalog.view()).await?;
        }
        let state = partition.state().clone();
        let classes = classes.clone();
        let scan = blocking(move || {
            state.timers_of_classes(&classes, from, TIMERS_PER_ENTRY, BYTES_PER_ENTRY)
        })
        .await?;
        next = scan.next;
        for (class, timers) in scan.found {
            let step = PurgeClass {
                timers,
                ..empty_step(class, &catalog.view())
            };
            partition.purge(step).await?;
        }
    }
    Ok(())
}

/// Deletes the dead letters of a class's asynchronous calls. Waiting calls end when they are due to run.
async fn delete_dead_invocations(partition: &Partition, class: u64) -> Result<(), Problem> {
    loop {
        let dead = partition
            .state()
            .dead_invocations(class, INVOCATIONS_PER_STEP)?;
        let Some(first) = dead.first() else {
            return Ok(());
        };
        // All calls of one class have the same class name.
        let name = first.class.clone();
        let letters: Vec<DeadLetterKey> = dead.iter().map(|invocation| invocation.letter).collect();
        let purge = DeadLetterAction::Purge as i32;
        let change = ChangeDeadLetters {
            class: name,
            letters,
            action: purge,
        };
        if partition.change_dead_letters(change).await? == 0 {
            return Ok(());
        }
    }
}

/// Cancels the tasks of a purged class, or makes its workflows due. Their delivery then deletes them.
async fn end_jobs(partition: &Partition, class: u64, kind: JobKind) -> Result<(), Problem> {
    let mut after = Vec::new();
    loop {
        let range = PageRange {
            after: &after,
            items: JOBS_PER_ENTRY,
            bytes: BYTES_PER_ENTRY,
        };
        let page = partition.messages().jobs(class, kind, None, range)?.items;
        let Some((last, _)) = page.last() else {
            return Ok(());
        };
        after.clone_from(last);
        let jobs = page.iter().map(|(_, job)| JobAddress {
            class,
            kind,
            object: &job.object,
            name: &job.name,
        });
        let jobs: Vec<_> = jobs.collect();
        partition.cancel_jobs(&jobs, true).await?;
    }
}

async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, OdgmError> + Send + 'static,
) -> Result<T, Problem> {
    let read = tokio::task::spawn_blocking(read).await;
    Ok(read.map_err(|error| {
        Problem::new(Code::Internal, format!("cannot search the state: {error}"))
    })??)
}
