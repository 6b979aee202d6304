//! Replays the waiting workflows of one partition in a version that is not deployed yet.
//!
//! A turn of a workflow has no effect before its commit. So a trial is an ordinary turn on a
//! snapshot, beside the turns of its object, that is never committed.

use std::sync::Arc;

use oprc_odgm::{JobRecord, PageRange, Partition};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::limits::PAGE_BYTES_MAX;
use oprc_types::wire::{Consistency, JobKind, PathTrial, TryWorkflows, WorkflowsTried};
use tokio::time::{Duration, Instant};

use super::try_upgrade::planned_snapshot;
use crate::components::class_registry::LoadedClass;
use crate::executor::TurnExecutor;
use crate::executor::workflow_turn::{try_workflow, turn_context};
use crate::guest::runner::GuestRunner;
use crate::messages::delivery::call_of_workflow;
use crate::problems::is_unfinished;
use crate::turn::request::{MethodCall, TurnSource};
use crate::turn::retry_policy::attempt_deadline;
use crate::workflows::replay::Replay;

/// A request takes no further workflow after this number, or after this time.
const WORKFLOWS_MAX: usize = 1_024;
const TIME_MAX: Duration = Duration::from_secs(1);
/// A replay stops at its first recorded wait after this time, so that the request gets a response.
/// Its workflow is counted, but not as replayed.
const REPLAY_MS_MAX: u64 = 30_000;

/// The trial of one request.
struct Trial<'a> {
    turns: &'a TurnExecutor,
    /// What its guests print is in no log of their class.
    guests: GuestRunner,
    class: LoadedClass,
    partition: Arc<Partition>,
    sampled: &'a [u64],
    tried: WorkflowsTried,
}

/// Counts the next workflows by their paths, and replays those that the samples lack.
///
/// # Errors
/// `not-leader`, `unavailable`, `overloaded`.
pub(crate) async fn try_workflows(
    turns: &TurnExecutor,
    request: &TryWorkflows,
    deadline: Instant,
) -> Result<WorkflowsTried, Problem> {
    let next = &request.class;
    let partition = turns.locator.partition(request.partition)?;
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    let range = PageRange {
        after: &request.after,
        items: WORKFLOWS_MAX,
        bytes: PAGE_BYTES_MAX,
    };
    let messages = partition.messages();
    let page = messages.jobs(next.id, JobKind::Workflow, None, range)?;
    if page.items.is_empty() {
        return Ok(WorkflowsTried::default());
    }

    let name = ClassName::parse(&next.name)?;
    let mut trial = Trial {
        turns,
        guests: GuestRunner {
            logs: Arc::default(),
            ..turns.guests.clone()
        },
        class: turns.classes.load_planned(&name, next).await?,
        partition,
        sampled: &request.sampled,
        tried: WorkflowsTried::default(),
    };
    let until = deadline.min(Instant::now() + TIME_MAX);
    for (position, job) in page.items {
        trial.add(&job).await?;
        trial.tried.next = Some(position.into());
        if Instant::now() >= until {
            return Ok(trial.tried);
        }
        tokio::task::yield_now().await; // a workflow that is only counted waits for nothing
    }
    trial.tried.next.take_if(|_| !page.more);
    Ok(trial.tried)
}

impl Trial<'_> {
    /// Skips a workflow that has not begun, has ended meanwhile, or has stopped already.
    async fn add(&mut self, job: &JobRecord) -> Result<(), Problem> {
        let is_stopped = job.is_paused() || job.own_failure.is_some();
        let messages = self.partition.messages();
        let ready = job.ready.filter(|_| !is_stopped);
        let Some(ready) = ready.map_or(Ok(None), |key| messages.ready_message(key))? else {
            return Ok(());
        };

        let class = &self.class;
        let object = ObjectId::parse(&job.object)?;
        let snapshot = planned_snapshot(self.turns, class, &object)?;
        let exported = class.class.method_like(&job.method);
        let method = MethodName::parse(exported.map_or(&job.method, |method| &method.name))?;
        let mut context = turn_context(class, &method, &ready.message, &snapshot);
        context.replay_stop_ms = Some(context.now_ms + REPLAY_MS_MAX);
        let replay = Replay::new(context, messages.journal(&job.name)?);

        let path = replay.path();
        let trial = self.tried.paths.entry(path).or_default();
        trial.workflows += 1;
        if trial.replayed == PathTrial::SAMPLE || self.sampled.contains(&path) {
            return Ok(());
        }

        let call = MethodCall {
            method: &method,
            invoke: &call_of_workflow(&ready.message),
            client: None,
            source: TurnSource::of_message(&ready),
            deadline: attempt_deadline(&class.class.settings.limits)
                + Duration::from_millis(REPLAY_MS_MAX),
        };
        self.turns.metrics.replayed_steps.add(replay.steps() as u64);
        trial.replayed += 1;
        match try_workflow(&self.guests, class, &call, replay, snapshot).await {
            Ok(true) => {}
            Ok(false) => trial.replayed -= 1,
            // An import of the object has not ended.
            Err(problem) if problem.kind() == Code::Suspended => {}
            Err(problem) if is_unfinished(&problem) => return Err(problem),
            Err(problem) => {
                trial.failed += 1;
                let subject = format!("{}/{object}.{method}", class.name);
                trial.failure.get_or_insert(Problem { subject, ..problem });
            }
        }
        Ok(())
    }
}
