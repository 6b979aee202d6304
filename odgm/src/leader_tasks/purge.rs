//! Purges classes from partitions, through the log.
//!
//! When the catalog has purged a class, the leader of each partition proposes the deletion of what
//! the partition stores of it. See `purge/apply.rs` for what the entries do.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use oprc_types::error::Problem;
use oprc_types::id::ClassId;
use oprc_types::limits::MIB;
use oprc_types::wire::JobKind;

use crate::catalog::SharedCatalog;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::partition::handle::Partition;
use crate::purge::{
    classes_with, dead_letter_owners, locked_objects, timers_of_classes, unpurged_classes,
};
use crate::records::{
    ChangeDeadLetters, DeadLetterAction, JobAddress, JobRecord, PurgeClass, ReadyKey,
};
use crate::storage::PageRange;

/// Interval at which the leader searches again. A turn that began before the purge may have
/// committed since.
const INTERVAL: Duration = Duration::from_mins(1);
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(1);
/// The most timers that are examined for one entry.
const TIMERS_PER_ENTRY: usize = 1_024;
/// Durable turns that one entry gives up. It also sends the messages that have waited for them.
const LOCKS_PER_ENTRY: usize = 4;
/// Size of these timers or durable turns. A single one may be larger.
const BYTES_PER_ENTRY: usize = MIB;
/// Jobs that one entry cancels. It stays small enough for a full disk.
const JOBS_PER_ENTRY: usize = 64;
/// Dead letters that are examined at once, up to [`BYTES_PER_ENTRY`].
const LETTERS_PER_STEP: usize = 256;
/// The pause after such a step, as a multiple of the time of its read. A search reads the dead
/// letters of all classes.
const PAUSE_FACTOR: u32 = 4;

/// Purges classes until the future is dropped. Run it only while this host leads the partition.
pub(crate) async fn purge_classes(partition: &Partition, catalog: &SharedCatalog) {
    let mut views = catalog.watch();
    // The number of purges at the last two complete searches. Dead letters are searched twice for
    // each purge, because a message that was running during the purge can become one afterwards.
    let mut searched = [0, 0];
    loop {
        let purges = catalog.purged_count();
        let mut pause = INTERVAL;
        if purges > 0
            && let Err(problem) = purge_all(partition, catalog, searched[0] != purges).await
        {
            tracing::debug!(partition = partition.id().0, %problem, "a purge continues later");
            pause = RETRY;
        } else {
            searched = [searched[1], purges];
        }
        // A search examines each class of the partition, so other changes of the catalog must not
        // cause one.
        let has_purged = views.wait_for(|_| catalog.purged_count() != purges);
        let _ = tokio::time::timeout(pause, has_purged).await;
    }
}

/// Deletes what the partition has of all classes that the catalog has purged.
async fn purge_all(
    partition: &Partition,
    catalog: &SharedCatalog,
    is_recent: bool,
) -> Result<(), Problem> {
    let state = partition.state();
    for class in catalog.purged(classes_with(state, keys::JOB)?) {
        end_jobs(partition, class, JobKind::Workflow).await?;
        end_jobs(partition, class, JobKind::Task).await?;
    }
    for class in catalog.purged(classes_with(state, keys::ENDED_WORKFLOW)?) {
        delete_ended_workflows(partition, class).await?;
    }
    let classes = BTreeSet::from_iter(catalog.purged(state.run_search(unpurged_classes).await?));
    if !classes.is_empty() {
        delete_classes(partition, &classes, catalog.view().revision).await?;
    }
    // Asynchronous calls are dead letters, or end when they are due to run.
    let with_calls = classes_with(state, keys::INVOCATION)?;
    if is_recent || !catalog.purged(with_calls).is_empty() {
        delete_dead_letters(partition, catalog).await?;
    }
    Ok(())
}

/// Proposes the entries of a purge for classes that the catalog lacks at `revision`.
async fn delete_classes(
    partition: &Partition,
    classes: &BTreeSet<ClassId>,
    revision: u64,
) -> Result<(), Problem> {
    let state = partition.state();
    let step = |class| PurgeClass {
        class,
        revision,
        ..PurgeClass::default()
    };
    for &class in classes {
        // The first entry deletes the objects, and prevents new locks. Giving up a turn sends its
        // parked timers.
        let mut next = step(class);
        loop {
            partition.purge(next.clone()).await?;
            next.locked_objects = locked_objects(state, class, LOCKS_PER_ENTRY, BYTES_PER_ENTRY)?;
            if next.locked_objects.is_empty() {
                break;
            }
        }
    }
    // Without locks no commit takes effect, so no timer is added during the search. Timers that are
    // due are messages that have been sent, and belong to their receivers.
    let mut next = Some(ReadyKey::first_at(partition.now_ms()));
    while let Some(from) = next {
        let classes = classes.clone();
        let items = TIMERS_PER_ENTRY.min(partition.messages_per_step());
        let search = state.run_search(move |state| {
            timers_of_classes(state, &classes, from, items, BYTES_PER_ENTRY)
        });
        let scan = search.await?;
        next = scan.next;
        for (class, timers) in scan.found {
            let step = step(class);
            partition.purge(PurgeClass { timers, ..step }).await?;
        }
        tokio::task::yield_now().await; // A short search without a result does not wait for anything.
    }
    for &class in classes {
        let last = PurgeClass {
            is_last: true,
            ..step(class)
        };
        partition.purge(last).await?;
        tracing::info!(
            partition = partition.id().0,
            class = class.0,
            "purged a class"
        );
    }
    Ok(())
}

/// Deletes the dead letters that are bound to purged classes. Listings hide them until then.
async fn delete_dead_letters(
    partition: &Partition,
    catalog: &SharedCatalog,
) -> Result<(), Problem> {
    let mut after = Vec::new();
    loop {
        let begun = Instant::now();
        let search = partition.state().run_search(move |state| {
            dead_letter_owners(state, &after, LETTERS_PER_STEP, BYTES_PER_ENTRY)
        });
        let (mut letters, has_more) = search.await?;
        let elapsed = begun.elapsed();
        let last = letters.last().map(|last| last.key.clone());
        let is_purged = |class| catalog.with(|state| state.is_purged(class));
        letters.retain(|owner| owner.class.is_some_and(is_purged));
        for of_name in letters.chunk_by(|a, b| a.name == b.name) {
            let change = ChangeDeadLetters {
                class: of_name[0].name.clone(),
                letters: of_name.iter().map(|owner| owner.letter).collect(),
                action: DeadLetterAction::Purge as i32,
            };
            partition.change_dead_letters(change).await?;
        }
        match last {
            Some(key) if has_more => after = key,
            _ => return Ok(()),
        }
        tokio::time::sleep(elapsed * PAUSE_FACTOR).await;
    }
}

/// Cancels the tasks of a purged class, or makes its workflows due. Their delivery then deletes
/// them.
async fn end_jobs(partition: &Partition, class: ClassId, kind: JobKind) -> Result<(), Problem> {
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

/// Deletes the ended workflows of a purged class.
async fn delete_ended_workflows(partition: &Partition, class: ClassId) -> Result<(), Problem> {
    let prefix = keys::ENDED_WORKFLOW.class(class);
    let mut after = Vec::new();
    loop {
        let range = PageRange {
            after: &after,
            items: JOBS_PER_ENTRY,
            bytes: BYTES_PER_ENTRY,
        };
        let page = partition.messages().page::<JobRecord>(&prefix, range)?;
        let mut expiries = Vec::new();
        for (position, job) in page.items {
            after = position;
            expiries.extend(job.end.map(|end| end.expiry));
        }
        partition.forget_workflows(&expiries).await?;
        if !page.more {
            return Ok(());
        }
    }
}
