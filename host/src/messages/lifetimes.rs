//! Applies a new or lower `expire_after_hours` to the existing objects, in the background.
//!
//! A pass reads the timer of each object of a class in a partition, and commits only where the
//! timer must change. No progress is stored, so each new leader makes one pass. A pass that is late
//! only delays deletions: the turn that deletes an object checks the deployed setting itself.

use std::collections::HashSet;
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

/// Adjusts the timers in the partitions that this host leads, until the future is dropped.
pub(crate) async fn adjust_lifetimes(turns: Arc<TurnExecutor>) {
    let odgm = &turns.classes.odgm;
    let mut views = odgm.catalog().watch();
    let mut leaderships = odgm.leadership();
    let mut done = HashSet::new();
    loop {
        let view = views.borrow_and_update().clone();
        let led = leaderships.borrow_and_update().clone();
        let passes = needed_passes(&view, &led);
        drop(view);

        let done_before = std::mem::take(&mut done);
        let mut has_failed = false;
        for (pass, class) in passes {
            if !done_before.contains(&pass)
                && let Err(problem) = adjust_partition(&turns, &class, pass.partition).await
            {
                tracing::debug!(class = %class.name, %problem, "lifetimes are adjusted later");
                has_failed = true;
                continue;
            }
            done.insert(pass);
        }

        tokio::select! {
            Ok(()) = views.changed() => {}
            Ok(()) = leaderships.changed() => {}
            () = sleep(RETRY_PAUSE), if has_failed => {}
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

/// Makes one pass over the objects of a class in a partition.
///
/// # Errors
/// That of a page which cannot be read, or of the last page that could not be adjusted completely.
async fn adjust_partition(
    turns: &TurnExecutor,
    class: &Class,
    partition: PartitionId,
) -> Result<(), Problem> {
    let name = ClassName::parse(&class.name)?;
    let mut after = String::new();
    let mut result = Ok(());
    loop {
        let replica = turns.locator.partition(partition)?;
        replica.leader_term()?;
        turns.locator.catalog().check_writable(&name)?;
        let (page, more) = replica
            .reader()
            .objects(class.id, "", &after, PAGE_OBJECTS)?;

        // An object that is locked or busy does not hold up the others.
        let mut adjustments = Vec::with_capacity(page.len());
        for entry in &page {
            adjustments.push(adjust_object(turns, class, &name, &entry.id).boxed());
        }
        let adjusted: Result<(), _> = join_all(adjustments).await.into_iter().collect();
        result = adjusted.and(result);

        match page.last() {
            Some(last) if more => after.clone_from(&last.id),
            _ => return result,
        }
        sleep(PAGE_PAUSE).await;
    }
}

async fn adjust_object(
    turns: &TurnExecutor,
    class: &Class,
    name: &ClassName,
    object: &str,
) -> Result<(), Problem> {
    let object = ObjectId::parse(object)?;
    let location = turns.locator.locate(name, &object)?;
    // Most objects need no turn. The turn decides again.
    if adjusted_idle_time(&location, &location.partition.reader(), name, &object)?.is_none() {
        return Ok(());
    }

    let deadline = attempt_deadline(&class.settings.limits);
    let source = TurnSource::Caller;
    let request = TurnRequest::expiry(name, &object, Expiry::Lifetime, class.id, source, deadline);
    Box::pin(turns.execute(&request, None)).await.map(drop)
}
