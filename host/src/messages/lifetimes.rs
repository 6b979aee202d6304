//! Applies a new or lower `expire_after_hours` to the existing objects, in the background.
//!
//! A pass reads the timer of each object of a class in a partition, and commits only where the
//! timer must change. It retries only the objects that have failed. Its progress is only in
//! memory, so each new leader makes one pass. A pass that is late only delays deletions: the turn
//! that deletes an object checks the deployed setting itself.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, ClassName, ObjectId, PartitionId};
use oprc_types::version::Feature;
use oprc_types::wire::Leadership;
use tokio::time::sleep;

use crate::commit::expiry_timer::adjusted_idle_time;
use crate::executor::TurnExecutor;
use crate::turn::request::{Expiry, TurnRequest, TurnSource};
use crate::turn::retry_policy::attempt_deadline;

/// Objects that are examined, and adjusted at the same time.
const PAGE_OBJECTS: usize = 128;
/// The pause after each page, which leaves most of the host to calls.
const PAGE_PAUSE: Duration = Duration::from_millis(10);
/// The pause before a pass continues after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// A pass reads no further page while this many of its objects wait for a retry.
const FAILED_OBJECTS_MAX: usize = 1_024;

/// A pass, with everything whose change requires another one.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Pass {
    class: ClassId,
    partition: PartitionId,
    term: u64,
    lifetime_since_ms: u64,
    hours: u32,
    /// The percentage of the canary, and its hours.
    canary: Option<(u32, u32)>,
}

/// What remains of a pass.
#[derive(Default)]
struct Progress {
    /// The id of the last object that the pass has listed.
    after: String,
    is_listed: bool,
    /// The listed objects that could not be adjusted.
    failed: Vec<ObjectId>,
}

impl Progress {
    /// The id after which the next page begins. `None` if the pass reads no page now.
    fn next_page(&self) -> Option<&str> {
        (!self.is_listed && self.failed.len() < FAILED_OBJECTS_MAX).then_some(self.after.as_str())
    }

    fn note_page(&mut self, page: &[ObjectId], more: bool, failed: Vec<ObjectId>) {
        self.failed.extend(failed);
        match page.last() {
            Some(last) if more => last.as_str().clone_into(&mut self.after),
            _ => self.is_listed = true,
        }
    }

    fn is_done(&self) -> bool {
        self.is_listed && self.failed.is_empty()
    }
}

/// Adjusts the timers in the partitions that this host leads, until the future is dropped.
pub(crate) async fn adjust_lifetimes(turns: Arc<TurnExecutor>) {
    let odgm = &turns.classes.odgm;
    let mut views = odgm.catalog().watch();
    let mut leaderships = odgm.leadership();
    let mut progress_of: HashMap<Pass, Progress> = HashMap::new();
    loop {
        let view = views.borrow_and_update().clone();
        let led = leaderships.borrow_and_update().clone();
        let passes = needed_passes(&view, &led);
        drop(view);

        let mut earlier = std::mem::take(&mut progress_of);
        for (pass, class) in passes {
            let mut progress = earlier.remove(&pass).unwrap_or_default();
            if !progress.is_done()
                && let Err(problem) =
                    adjust_partition(&turns, &class, pass.partition, &mut progress).await
            {
                tracing::debug!(class = %class.name, %problem, "lifetimes are adjusted later");
            }
            progress_of.insert(pass, progress);
        }

        tokio::select! {
            Ok(()) = views.changed() => {}
            Ok(()) = leaderships.changed() => {}
            () = sleep(RETRY_PAUSE), if !progress_of.values().all(Progress::is_done) => {}
            else => return,
        }
    }
}

fn needed_passes(view: &CatalogView, led: &[Leadership]) -> Vec<(Pass, Arc<Class>)> {
    let mut passes = Vec::new();
    if !view.version().has(Feature::ValueExpiry) {
        return passes;
    }

    let hours = |class: &Class| class.settings.expire_after_hours;
    for class in view.classes.iter() {
        if class.variants().all(|variant| hours(variant) == 0) {
            continue;
        }
        for leadership in led {
            let grid = view.grid_of(leadership.partition);
            if grid.is_some_and(|grid| grid.name == class.grid) {
                let canary = class.canary.as_ref();
                let pass = Pass {
                    class: class.id,
                    partition: leadership.partition,
                    term: leadership.term,
                    lifetime_since_ms: class.lifetime_since_ms,
                    hours: hours(class),
                    canary: canary.map(|canary| (canary.percent, hours(&canary.class))),
                };
                passes.push((pass, class.clone()));
            }
        }
    }
    passes
}

/// Continues a pass over the objects of a class in a partition: retries one page of the objects
/// that have failed, and then adjusts those that it has not listed yet.
///
/// # Errors
/// This host cannot write the class in the partition, or the database cannot be read.
async fn adjust_partition(
    turns: &TurnExecutor,
    class: &Class,
    partition: PartitionId,
    progress: &mut Progress,
) -> Result<(), Problem> {
    let name = ClassName::parse(&class.name)?;
    let reader = || -> Result<_, Problem> {
        let replica = turns.locator.partition(partition)?;
        replica.leader_term()?;
        turns.locator.catalog().check_writable(&name)?;
        Ok(replica.reader())
    };

    // An object that was deleted, or has moved to another partition, needs no retry.
    let retries = progress.failed.len().min(PAGE_OBJECTS);
    let mut remaining = Vec::new();
    for object in &progress.failed[..retries] {
        if reader()?.head(class.id, object)?.is_some() {
            remaining.push(object.clone());
        }
    }
    let failed = adjust_objects(turns, class, &name, &remaining).await;
    progress.failed.drain(..retries);
    progress.failed.extend(failed);

    while let Some(after) = progress.next_page() {
        let (entries, more) = reader()?.objects(class.id, "", after, PAGE_OBJECTS)?;
        let mut page = Vec::with_capacity(entries.len());
        for entry in &entries {
            page.push(ObjectId::parse(&entry.id)?);
        }
        let failed = adjust_objects(turns, class, &name, &page).await;
        progress.note_page(&page, more, failed);
        if more {
            sleep(PAGE_PAUSE).await;
        }
    }
    Ok(())
}

/// Returns the objects that could not be adjusted. An object that is locked or busy does not hold
/// up the others.
async fn adjust_objects(
    turns: &TurnExecutor,
    class: &Class,
    name: &ClassName,
    objects: &[ObjectId],
) -> Vec<ObjectId> {
    let mut adjustments = Vec::with_capacity(objects.len());
    for object in objects {
        adjustments.push(adjust_object(turns, class, name, object).boxed());
    }
    let results = join_all(adjustments).await;

    let mut failed = Vec::new();
    for (object, result) in objects.iter().zip(results) {
        if let Err(problem) = result {
            tracing::debug!(class = %class.name, %problem, "a lifetime is adjusted later");
            failed.push(object.clone());
        }
    }
    failed
}

async fn adjust_object(
    turns: &TurnExecutor,
    class: &Class,
    name: &ClassName,
    object: &ObjectId,
) -> Result<(), Problem> {
    let location = turns.locator.locate(name, object)?;
    // Most objects need no turn. The turn decides again.
    if adjusted_idle_time(&location, &location.partition.reader(), name, object)?.is_none() {
        return Ok(());
    }

    let deadline = attempt_deadline(&class.settings.limits);
    let source = TurnSource::Caller;
    let request = TurnRequest::expiry(name, object, Expiry::Lifetime, class.id, source, deadline);
    Box::pin(turns.execute(&request, None)).await.map(drop)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn failed_object_is_kept_for_a_retry_and_no_page_is_listed_again() {
        let [locked, second, last] = ["a", "b", "c"].map(|id| ObjectId::parse(id).unwrap());
        let mut progress = Progress::default();
        assert_eq!(progress.next_page(), Some(""));
        progress.note_page(&[locked.clone(), second], true, vec![locked.clone()]);
        assert_eq!(progress.next_page(), Some("b"));
        progress.note_page(&[last], false, Vec::new());

        assert_eq!(progress.next_page(), None);
        assert_eq!(progress.failed, [locked]);
        assert!(!progress.is_done());
    }
}
