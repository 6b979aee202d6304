//! Tasks and workflows as items of work, and the timeline of a workflow.

use oprc_odgm::{EndState, JobRecord, JournalEvent, NEVER_MS, PageRange, Partition};
use oprc_types::error::Problem;
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::text::truncated;
use oprc_types::wire::{
    JobKind, KeptSignal, Outcome, Timeline, TimelineStep, TurnEffects, Work, WorkFilter, WorkKind,
    WorkState,
};

use super::item::{Batch, Item, Record, Selection, batch};
use crate::workflows::timeline::{self, StepSummary};

/// How much of a value or a failure a timeline shows. The journal itself can have megabytes.
const EXCERPT_BYTES_MAX: usize = 200;

/// Reads unfinished tasks or workflows, ordered by object and id.
pub(super) fn unfinished(
    selection: &Selection<'_>,
    kind: JobKind,
    range: PageRange<'_>,
) -> Result<Batch, Problem> {
    let object = selection.filter.object.as_deref();
    let messages = selection.partition.messages();
    let page = if kind == JobKind::Workflow && selects_only_paused(selection.filter) {
        messages.paused_workflows(selection.class, object, range)?
    } else {
        messages.jobs(selection.class, kind, object, range)?
    };
    let now_ms = selection.partition.now_ms();
    let catalog = selection.turns.locator.catalog();
    let is_external = |name: &str| {
        let class = catalog.class(selection.name.as_str());
        class.is_some_and(|class| class.variants().any(|it| it.settings.is_external(name)))
    };

    batch(page.items, page.more, |_, job| {
        let mut item = unfinished_item(kind, &job, now_ms);
        if is_external(&job.method)
            && let Some(key) = job.ready.filter(|key| key.at_ms <= now_ms)
            && let Some(ready) = messages.ready_message(key)?
        {
            selection.show_worker(&ready.message, &mut item.work);
        }
        Ok(Some(item))
    })
}

/// Whether no other unfinished workflow can match. Then the many that wait need not be read.
fn selects_only_paused(filter: &WorkFilter) -> bool {
    use WorkState::{Pending, Retrying, Running, Waiting};

    let others = [Pending, Running, Waiting, Retrying];
    !others.into_iter().any(|state| filter.has_state(state))
}

fn unfinished_item(kind: JobKind, job: &JobRecord, now_ms: u64) -> Item {
    let later = job.ready.filter(|ready| ready.at_ms > now_ms);
    let is_due = job.ready.is_some() && later.is_none();
    let failure = job.failure();
    let state = match kind {
        JobKind::Task if is_due && job.runs > 0 => WorkState::Running,
        // A failed step stays failed during a turn for a signal, and a retry must find it.
        JobKind::Workflow if is_due && job.step_failure.is_none() => WorkState::Running,
        _ if job.is_paused() => WorkState::Paused,
        _ if failure.is_some() => WorkState::Retrying,
        JobKind::Workflow if later.is_some() => WorkState::Waiting,
        _ => WorkState::Pending,
    };
    let wakes_ms = later
        .map(|ready| ready.at_ms)
        .filter(|at_ms| *at_ms < NEVER_MS);
    // The problem of the step names its effects. With any, a retry must name the workflow.
    let stuck = job.step_failure.as_ref().filter(|step| step.has_effects);
    let mut work = Work {
        effects: stuck.map(|_| TurnEffects::default()),
        attempts: failure.map_or(0, |failure| failure.attempts),
        problem: failure.map(|failure| failure.problem.clone()),
        due_ms: failure.map_or(wakes_ms, |failure| failure.retry_at_ms),
        ..describe(job, state)
    };
    if kind == JobKind::Workflow {
        return Item::new(work, Record::Workflow);
    }

    work.set_kind(WorkKind::Task);
    work.attempts = job.runs;
    let backoff = later.filter(|_| failure.is_some());
    Item::new(work, Record::Task { backoff })
}

/// Reads the workflows that have ended in this way, ordered by object and id.
pub(super) fn ended(
    selection: &Selection<'_>,
    state: EndState,
    range: PageRange<'_>,
) -> Result<Batch, Problem> {
    let object = selection.filter.object.as_deref();
    let messages = selection.partition.messages();
    let page = messages.ended_workflows(selection.class, state, object, range)?;
    batch(page.items, page.more, |_, job| {
        let mut work = describe(&job, ended_state(state));
        if let Some(end) = job.end {
            work.ended_ms = Some(end.at_ms);
            work.is_cancellation_late = end.is_cancellation_late;
            work.expires_ms = Some(end.expiry.at_ms);
            work.problem = end.outcome.problem.map(|problem| *problem);
        }
        Ok(Some(Item::new(work, Record::EndedWorkflow)))
    })
}

pub(super) fn ended_state(state: EndState) -> WorkState {
    match state {
        EndState::Done => WorkState::Done,
        EndState::Failed => WorkState::Failed,
        EndState::Cancelled => WorkState::Cancelled,
    }
}

fn describe(job: &JobRecord, state: WorkState) -> Work {
    Work {
        id: job.name.clone(),
        kind: WorkKind::Workflow as i32,
        state: state as i32,
        object: Some(job.object.clone()),
        method: Some(job.method.clone()),
        since_ms: Some(job.sent_ms),
        step: job.step.clone(),
        is_cancelled: job.is_cancelled,
        ..Work::default()
    }
}

/// Reads the steps of a workflow, and the signals that no step has taken.
pub(super) fn read_timeline(partition: &Partition, workflow: &str) -> Result<Timeline, Problem> {
    let history = timeline::history(partition.messages().journal(workflow)?);
    let signals = history.signals.into_iter();
    let signals = signals.filter_map(|entry| match entry.event {
        Some(JournalEvent::Signal(payload)) => Some(KeptSignal {
            name: entry.name,
            at_ms: entry.at_ms,
            payload: excerpt(&String::from_utf8_lossy(&payload)),
        }),
        _ => None,
    });
    Ok(Timeline {
        steps: history.steps.into_iter().map(step).collect(),
        signals: signals.take(PAGE_ITEMS_MAX).collect(),
        now_ms: partition.now_ms(),
    })
}

fn step(step: StepSummary) -> TimelineStep {
    let (ended_ms, outcome) = step.ended.unzip();
    let outcome = outcome.unwrap_or_default();
    let shortened = |problem: Problem| Problem::new(problem.kind(), excerpt(&problem.detail));
    TimelineStep {
        name: step.name,
        kind: step.kind as i32,
        target: step.target,
        begun_ms: step.begun_ms,
        ended_ms,
        due_ms: step.due_ms,
        code: outcome.failure().map(|failure| failure.code.to_owned()),
        outcome: summary(&outcome),
        attempts: step.attempts,
        problem: step.last_problem.map(shortened),
    }
}

/// The beginning of a value, of a method's own error, or of the description of another failure.
fn summary(outcome: &Outcome) -> String {
    match outcome.failure() {
        Some(failure) => excerpt(failure.error.unwrap_or(failure.detail)),
        None => excerpt(&String::from_utf8_lossy(&outcome.value)),
    }
}

fn excerpt(text: &str) -> String {
    if text.len() <= EXCERPT_BYTES_MAX {
        return text.to_owned();
    }
    format!("{} ...", truncated(text, EXCERPT_BYTES_MAX))
}

#[cfg(test)]
mod tests {
    use oprc_odgm::StepFailure;

    use super::*;

    #[test]
    fn workflow_has_effects_if_a_retry_would_repeat_those_of_its_step() {
        for has_effects in [false, true] {
            let job = JobRecord {
                own_failure: Some(StepFailure::default()),
                step_failure: Some(StepFailure {
                    has_effects,
                    ..StepFailure::default()
                }),
                ..JobRecord::default()
            };
            let item = unfinished_item(JobKind::Workflow, &job, 0);
            assert_eq!(item.work.effects.is_some(), has_effects);
        }
    }
}
