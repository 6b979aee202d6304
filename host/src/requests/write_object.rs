//! A write of an object's fields from outside. It runs as a turn whose body needs no guest.

use std::pin::pin;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use oprc_telemetry::trace::{Span, SpanKind};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::future::pin_in_place;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{
    AwaitedWorkflow, FailedWrites, WriteMode, WriteObject, WriteObjects, Written,
};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep};

use super::checks::known_class;
use crate::commit::external_write::{check_before_queue, check_fields};
use crate::executor::TurnExecutor;
use crate::turn::request::TurnRequest;
use crate::turn::span_attributes::describe;

/// Workflows that the answer to a deferred deletion names.
const AWAITED_WORKFLOWS_MAX: usize = 100;

/// Changes an object's fields, or deletes the object.
///
/// # Errors
/// `invalid` for names; `version-mismatch`; `not-found` if there is nothing to delete or to merge
/// into; `payload-too-large`; `write-limit`; `overloaded`; and what a commit fails with.
pub(crate) async fn write_object(
    turns: &TurnExecutor,
    write: WriteObject,
    deadline: Instant,
) -> Result<Written, Problem> {
    turns.classes.runtime.fair_queue().note_client();
    let run = pin_in_place(|| async {
        let object = ObjectId::parse(&write.object)?;
        check_fields(&write.fields)?;
        let class = known_class(turns, &write.class, write.revision, deadline).await?;
        if let Some(deployed) = turns.locator.catalog().class(class.as_str()) {
            check_before_queue(&write, deployed)?;
        }
        // Before the turn, whose cancellation wakes the paused ones.
        let workflows = match write.mode() {
            WriteMode::Delete | WriteMode::Erase => awaited_workflows(turns, &class, &object)?,
            _ => Vec::new(),
        };
        let request = TurnRequest::write(&class, &object, &write, deadline);
        let mut written = turns.execute(&request, None).await?.into_written()?;
        if written.is_deferred {
            written.workflows = workflows;
        }
        Ok::<_, Problem>(written)
    });
    let span = Span::current().child(SpanKind::Internal, || {
        format!("write {}", write.class).into()
    });
    if span.is_none() {
        return run.await;
    }
    describe(
        &span,
        &write.class,
        Some(&write.object),
        "",
        &write.invocation,
    );
    span.run(run).await
}

/// Runs many writes at the same time, each as [`write_object`] does. They begin in one poll of the
/// task, so that their commits share a log entry. The gateway bounds their number and size.
///
/// # Errors
/// `not-leader` unless this host leads the partition of the first object, because the sender takes
/// any other response for proof of that. `invalid`, `not-found` or `stale-class` for its names.
pub(crate) async fn write_objects(
    turns: &TurnExecutor,
    WriteObjects { writes }: WriteObjects,
    deadline: Instant,
) -> Result<FailedWrites, Problem> {
    if let Some(first) = writes.first() {
        let class = known_class(turns, &first.class, first.revision, deadline).await?;
        let location = turns
            .locator
            .locate(&class, &ObjectId::parse(&first.object)?)?;
        location.partition.leader_term()?;
    }

    let mut has_ended = vec![false; writes.len()];
    let running = FuturesUnordered::new();
    for (position, mut write) in writes.into_iter().enumerate() {
        // A slice would keep the whole request in the cache of the log, which counts only commits.
        for field in &mut write.fields {
            field.value = field.value.as_deref().map(Bytes::copy_from_slice);
        }
        running.push(async move { (position, write_object(turns, write, deadline).await.err()) });
    }

    // The response leaves before the deadline, so that a busy object hides no other result.
    let time_left = deadline.saturating_duration_since(Instant::now());
    let mut results = pin!(running.take_until(sleep(time_left * 9 / 10)));
    let mut failed = FailedWrites::default();
    while let Some((position, problem)) = unconstrained(results.next()).await {
        has_ended[position] = true;
        failed
            .problems
            .extend(problem.map(|it| (position as u32, it)));
    }
    for (position, _) in (0..).zip(has_ended).filter(|(_, has_ended)| !has_ended) {
        let problem = Problem::new(Code::Unavailable, "the write has not ended in time");
        (failed.problems).insert(position, problem.with_execution(Execution::Unknown));
    }
    Ok(failed)
}

/// The workflows that a deletion of the object must wait for.
fn awaited_workflows(
    turns: &TurnExecutor,
    class: &ClassName,
    object: &ObjectId,
) -> Result<Vec<AwaitedWorkflow>, Problem> {
    let location = turns.locator.locate(class, object)?;
    let messages = location.partition.messages();
    let jobs = messages.first_workflows(location.class, object.as_str(), AWAITED_WORKFLOWS_MAX)?;
    let workflows = jobs.into_iter().map(|job| AwaitedWorkflow {
        is_paused: job.is_paused(),
        id: job.name,
        method: job.method,
    });
    Ok(workflows.collect())
}
