//! A write of an object's fields from outside. It runs as a turn whose body needs no guest.

use oprc_telemetry::trace::{Span, SpanKind};
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{AwaitedWorkflow, WriteMode, WriteObject, Written};
use tokio::time::Instant;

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
    let run = Box::pin(async {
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
