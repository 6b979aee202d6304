//! A write of an object's fields from outside. It runs as a turn whose body needs no guest.

use oprc_telemetry::trace::{Span, SpanKind};
use oprc_types::error::Problem;
use oprc_types::id::ObjectId;
use oprc_types::wire::{WriteObject, Written};
use tokio::time::Instant;

use super::checks::known_class;
use crate::commit::external_write::{check_before_queue, check_fields};
use crate::executor::TurnExecutor;
use crate::turn::request::TurnRequest;
use crate::turn::span_attributes::describe;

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
    let run = Box::pin(async {
        let object = ObjectId::parse(&write.object)?;
        check_fields(&write.fields)?;
        let class = known_class(turns, &write.class, write.revision, deadline).await?;
        if let Some(deployed) = turns.locator.catalog().class(class.as_str()) {
            check_before_queue(&write, deployed)?;
        }
        let request = TurnRequest::write(&class, &object, &write, deadline);
        turns.execute(&request, None).await?.into_written()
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
