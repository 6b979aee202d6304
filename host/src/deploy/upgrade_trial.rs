//! Tries the upgrade hooks of new versions on all outdated objects, while the old versions serve.
//!
//! That refuses a hook which fails, and it prepares the index rows of the upgraded objects. After
//! the switch, a query therefore waits only for the objects that were written since their trial.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use oprc_types::catalog::Class;
use oprc_types::consent::failing_upgrade_name;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::PartitionId;
use oprc_types::limits::DEADLINE_MS_MAX;
use oprc_types::wire::{Deployed, TrialProgress, TryUpgrade};
use tokio::time::{Instant, sleep};

use super::consent::Consent;
use super::context::DeployContext;
use super::deployments::Progress;
use super::indexes::keep_indexes;
use crate::problems::is_transient;

/// Another pass follows one that has found more objects than this, to catch up with the writes.
const REMAINING_MAX: u64 = 64;
/// A class that is written as fast as its hook runs would never get below that.
const PASSES_MAX: usize = 4;
/// The pause after a partition has not answered.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The trial of one deployment.
struct Trial<'a> {
    host: &'a DeployContext,
    planned: &'a [Deployed],
    progress: Option<&'a Progress>,
    /// The classes whose hooks may fail.
    excused: Vec<&'a str>,
    deadline: Instant,
    objects: AtomicU64,
    partitions: usize,
    /// The partitions of all passes.
    finished: AtomicUsize,
}

/// The `planned` classes whose hooks may fail in the trial: all if it is `forced`, and otherwise
/// those that the deployer has named.
pub(super) fn excused_classes<'a>(
    planned: &'a [Deployed],
    consent: &Consent,
    forced: bool,
) -> Vec<&'a str> {
    let is_excused = |class: &&Class| {
        consent.accepts(&failing_upgrade_name(&class.name, class.state_version())) || forced
    };
    let classes = planned.iter().map(|next| &next.class).filter(is_excused);
    classes.map(|class| class.name.as_str()).collect()
}

/// Returns when the hooks of the `planned` versions have run on nearly all objects in their present
/// state. Their indexes must be built.
///
/// # Errors
/// `conflict` with the failure of a hook, unless its class is `excused`; `deadline`; `disk-full`.
pub(super) async fn try_upgrades(
    host: &DeployContext,
    planned: &[Deployed],
    excused: Vec<&str>,
    progress: Option<&Progress>,
    deadline: Instant,
) -> Result<(), Problem> {
    let view = host.odgm.catalog().view();
    let mut partitions = Vec::new();
    for Deployed {
        class,
        canary_percent,
        ..
    } in planned
    {
        let is_deployed = view.class(&class.name).is_some_and(|it| it.id == class.id);
        if is_deployed && *canary_percent == 0 && class.state_version() > 1 {
            let grid = view.grid(&class.grid).into_iter();
            partitions.extend(
                grid.flat_map(|grid| &grid.partitions)
                    .map(|it| (class, it.id)),
            );
        }
    }

    let trial = Trial {
        host,
        planned,
        progress,
        excused,
        deadline,
        objects: AtomicU64::new(0),
        partitions: partitions.len(),
        finished: AtomicUsize::new(0),
    };
    for _ in 0..PASSES_MAX {
        let before = trial.objects.load(Relaxed);
        let passes = partitions
            .iter()
            .map(|(class, partition)| trial.pass(class, *partition));
        let passes: Vec<_> = passes.collect();
        let hosts = view.nodes.len().max(1);
        futures::stream::iter(passes)
            .buffer_unordered(hosts)
            .try_collect::<()>()
            .await?;
        if trial.objects.load(Relaxed) - before <= REMAINING_MAX {
            break;
        }
    }
    Ok(())
}

impl Trial<'_> {
    /// One pass over the outdated objects of a class in a partition. The first index prepares the
    /// rows of all, so the others usually find nothing left.
    async fn pass(&self, class: &Class, partition: PartitionId) -> Result<(), Problem> {
        let view = self.host.odgm.catalog().view();
        let serving = view.class(&class.name);
        let is_serving = serving.is_some_and(|it| it.state_version() == class.state_version());
        for index in class.stored_indexes() {
            let mut next = Some(Bytes::new());
            while let Some(after) = next {
                let request = TryUpgrade {
                    class: class.without_methods(),
                    partition,
                    index: index.clone(),
                    after,
                    skips_failures: self.excused.contains(&class.name.as_str()),
                    is_serving,
                };
                next = self.step(request).await?;
            }
        }
        self.finished.fetch_add(1, Relaxed);
        Ok(())
    }

    /// Sends a request until it has an answer. Returns where the next one continues.
    async fn step(&self, request: TryUpgrade) -> Result<Option<Bytes>, Problem> {
        let tried = loop {
            let until = self
                .deadline
                .min(Instant::now() + Duration::from_millis(DEADLINE_MS_MAX));
            let attempt = async {
                keep_indexes(self.host, self.planned).await?;
                let objects = &self.host.objects;
                objects
                    .send_to_partition(request.partition, request.clone(), until)
                    .await
            };
            match attempt.await {
                Ok(tried) => break tried,
                Err(problem) if !is_transient(&problem) => {
                    return Err(problem.with_execution(Execution::NotRun));
                }
                Err(_) if Instant::now() + RETRY_PAUSE >= self.deadline => return Err(unfinished()),
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        };

        let objects = self.objects.fetch_add(tried.objects, Relaxed) + tried.objects;
        if let Some(progress) = self.progress.filter(|_| tried.objects > 0) {
            let finished = self.finished.load(Relaxed).min(self.partitions);
            progress.report_trial(TrialProgress {
                objects,
                percent: (100 * finished / self.partitions) as u32,
            });
        }
        Ok(tried.next)
    }
}

fn unfinished() -> Problem {
    let detail = "the upgrade hook has not been tried on all objects yet, so no class has changed";
    Problem::not_run(Code::Deadline, detail)
        .hint("repeat the command at once, and the dry run continues")
}
