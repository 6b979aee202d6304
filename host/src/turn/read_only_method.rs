//! Runs a read-only method: beside the mailbox, on a snapshot of the committed state.

use oprc_types::error::Problem;
use oprc_types::id::ObjectId;
use oprc_types::wire::Invoked;

use super::atomic::undecided_reads::StoredObject;
use super::executor::TurnExecutor;
use super::guest_run::{call_context, reply};
use super::read_consistency::confirm_object_read;
use super::request::{MethodCall, TurnSource};
use super::snapshot::TurnSnapshot;
use super::transaction::turn_transaction::TurnTransaction;
use crate::components::class_registry::LoadedClass;

/// Runs a method that the manifest lists as read-only.
///
/// # Errors
/// `suspended`, `not-leader`, `no-quorum`, `unavailable`, and what the method fails with.
pub(crate) async fn run_read_only(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    call: &MethodCall<'_>,
) -> Result<Invoked, Problem> {
    let location = turns
        .locator
        .locate_for(&class.class, &class.name, object)?;
    call.check_allowed(&location.catalog(), &class.name, Some(object))?;
    let stored = StoredObject {
        partition: &location.partition,
        class: location.class,
        id: object,
    };
    let permission = confirm_object_read(stored, call.invoke.consistency(), call.deadline).await?;
    let snapshot = TurnSnapshot::committed(&class.name, object, location, permission.term)?;
    let version = Some(snapshot.base().version);
    let transaction = TurnTransaction::read_only(turns.guests.objects.clone(), snapshot);
    // also for a message: nested calls only read, so they need no ids that differ between attempts
    let context = call_context(
        class,
        &MethodCall {
            source: TurnSource::Caller,
            ..*call
        },
    );
    let (result, _) = turns
        .guests
        .attempt(class, call, context, transaction, TurnTransaction::is_held)
        .await;
    Ok(Invoked {
        version,
        stale_ms: permission.stale_ms,
        ..reply(class, result?)
    })
}
