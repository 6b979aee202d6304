//! Lists, shows and cancels unfinished tasks and workflows.

use std::sync::Arc;

use oprc_odgm::{
    ChangeDeadLetters, DeadLetterAction, JobAddress, JobRecord, NEVER_MS, PageRange, Partition,
};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ObjectId};
use oprc_types::limits::{PAGE_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::text::truncated;
use oprc_types::wire::{
    Consistency, DeadLetterId, Empty, Job, JobKind, JobPage, JobRequest, JobState, KeptSignal,
    ListJobs, Outcome, Timeline, TimelineStep,
};
use tokio::time::Instant;

use super::checks::{class_number, known_class, led_partition, page_limit};
use crate::executor::TurnExecutor;
use crate::workflows::journal::{Journal, Step};

/// How much of a value or a failure a timeline shows. The journal itself can have megabytes.
const OUTCOME_BYTES_MAX: usize = 200;

/// Lists a page of tasks or workflows.
///
/// # Errors
/// `invalid` for a name or page size; `not-found` for the class; `not-leader`, `no-quorum`.
pub(crate) async fn list(
    turns: &TurnExecutor,
    list: &ListJobs,
    deadline: Instant,
) -> Result<JobPage, Problem> {
    let name = known_class(turns, &list.class, list.revision, deadline).await?;
    let object = list.object.as_deref();
    let partition_id = match object.map(ObjectId::parse).transpose()? {
        Some(object) => turns.locator.locate(&name, &object)?.partition.id(),
        None => list.partition,
    };
    let partition = led_partition(turns, partition_id).await?;
    let range = PageRange {
        after: &list.after,
        items: page_limit(list.limit)?,
        bytes: PAGE_BYTES_MAX,
    };
    let page = partition.messages().jobs(
        class_number(turns, &name, ClassId::NONE)?,
        list.kind(),
        object,
        range,
    )?;
    let items = page.items.into_iter().map(|(position, record)| Job {
        position: position.into(),
        ..job(&partition, list.kind(), record)
    });
    Ok(JobPage {
        items: items.collect(),
        more: page.more,
    })
}

/// Reads a workflow with its steps.
///
/// # Errors
/// `not-found` if it has ended; `not-leader`, `no-quorum`.
pub(crate) async fn timeline(
    turns: &TurnExecutor,
    request: &JobRequest,
    deadline: Instant,
) -> Result<Timeline, Problem> {
    let (partition, address) = locate(turns, request, deadline).await?;
    // In this order, a workflow that ends in between is not shown as one without steps.
    let journal = Journal::new(partition.messages().journal(address.name)?);
    let record = find(&partition, address)?;
    let signals = journal.signals.iter().map(|position| KeptSignal {
        name: journal.entries[*position].name.clone(),
        at_ms: journal.entries[*position].at_ms,
        payload: summary(&journal.outcome_at(*position)),
    });
    Ok(Timeline {
        job: job(&partition, address.kind, record),
        steps: journal.steps.iter().map(|it| step(&journal, it)).collect(),
        signals: signals.take(PAGE_ITEMS_MAX).collect(),
        now_ms: partition.now_ms(),
    })
}

/// Cancels a task or a workflow. A workflow ends later, with its last turn.
///
/// # Errors
/// `not-found` if it has ended; `conflict` for a dead letter without `force`; `not-leader`,
/// `no-quorum`.
pub(crate) async fn cancel(
    turns: &TurnExecutor,
    request: &JobRequest,
    deadline: Instant,
) -> Result<Empty, Problem> {
    let (partition, address) = locate(turns, request, deadline).await?;
    if find(&partition, address)?.dead.is_some() && !request.force {
        let detail = "the workflow is a dead letter, so it cannot run its compensation";
        let hint = "correct the code and run `oprc call dead-letters retry` first, or end it without compensation: `oprc call workflows cancel --force`";
        return Err(Problem::not_run(Code::Conflict, detail).hint(hint));
    }
    partition.cancel_jobs(&[address], request.force).await?;
    // A dead letter needs one more turn, which runs no code and gives the caller an outcome.
    let dead = partition
        .messages()
        .job(address)?
        .and_then(|record| record.dead);
    if let Some(letter) = dead.filter(|_| request.force) {
        let retry = ChangeDeadLetters {
            class: request.class.clone(),
            letters: vec![letter],
            action: DeadLetterAction::Retry as i32,
        };
        partition.change_dead_letters(retry).await?;
    }
    Ok(Empty {})
}

async fn locate<'a>(
    turns: &TurnExecutor,
    request: &'a JobRequest,
    deadline: Instant,
) -> Result<(Arc<Partition>, JobAddress<'a>), Problem> {
    let object = ObjectId::parse(&request.object)?;
    let class = known_class(turns, &request.class, request.revision, deadline).await?;
    let location = turns.locator.locate(&class, &object)?;
    let address = JobAddress {
        class: location.class,
        kind: request.kind(),
        object: &request.object,
        name: &request.name,
    };
    let partition = location.partition;
    partition.confirm_leadership(Consistency::Lease).await?;
    Ok((partition, address))
}

fn find(partition: &Partition, address: JobAddress<'_>) -> Result<JobRecord, Problem> {
    partition.messages().job(address)?.ok_or_else(|| {
        let kind = address.kind.as_str();
        let name = address.name;
        let detail = format!("the object has no unfinished {kind} {name:?}");
        Problem::not_run(Code::NotFound, detail).hint(format!(
            "`oprc call {kind}s ls` lists the unfinished ones, with the names to use here"
        ))
    })
}

fn job(partition: &Partition, kind: JobKind, record: JobRecord) -> Job {
    let ready_ms = record.ready.map(|ready| ready.at_ms);
    let later_ms = ready_ms.filter(|at_ms| *at_ms > partition.now_ms());
    let is_due = ready_ms.is_some() && later_ms.is_none();
    let state = match kind {
        _ if record.dead.is_some() => JobState::DeadLetter,
        _ if record.problem.is_some() && !is_due => JobState::Retrying,
        JobKind::Task if is_due && record.runs > 0 => JobState::Running,
        JobKind::Workflow if is_due => JobState::Running,
        JobKind::Workflow if later_ms.is_some() => JobState::Waiting,
        _ => JobState::Pending,
    };
    Job {
        object: record.object,
        name: record.name,
        method: record.method,
        state: state as i32,
        started_ms: record.sent_ms,
        due_ms: later_ms.filter(|at_ms| *at_ms < NEVER_MS),
        attempts: record.runs,
        step: record.step,
        is_cancelled: record.is_cancelled,
        problem: record.problem,
        dead: record.dead.map(|key| DeadLetterId {
            index: key.index,
            position: key.nth,
        }),
        partition: partition.id(),
        ..Job::default()
    }
}

fn step(journal: &Journal, step: &Step) -> TimelineStep {
    let outcome = step.end.map(|end| journal.outcome_at(end));
    let outcome = outcome.unwrap_or_default();
    TimelineStep {
        name: step.name.clone(),
        kind: step.start.kind,
        target: step.start.target.clone(),
        begun_ms: step.begun_ms,
        ended_ms: step.end.map(|end| journal.entries[end].at_ms),
        due_ms: step.start.due_ms,
        code: outcome.failure().map(|failure| failure.code.to_owned()),
        outcome: summary(&outcome),
    }
}

/// The beginning of a value, of a method's own error, or of the description of another failure.
fn summary(outcome: &Outcome) -> String {
    let text = match outcome.failure() {
        Some(failure) => failure.error.unwrap_or(failure.detail).into(),
        None => String::from_utf8_lossy(&outcome.value),
    };
    if text.len() <= OUTCOME_BYTES_MAX {
        return text.into_owned();
    }
    format!("{} ...", truncated(&text, OUTCOME_BYTES_MAX))
}
