//! Adds the operations of a request to the audit log.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::audit::{check_size, describe, describe_unlisted_writes, describe_write};
use oprc_types::error::Execution;
use oprc_types::id::ClassName;
use oprc_types::wire::{Audited, AuditedOperation, Empty, Initiator, Operation, WriteObject};
use tokio::time::Instant;

use crate::audit_budget::{Record, Writer};
use crate::context::Context;
use crate::error::Result;

/// Sends an operation that changes the catalog to its leader.
///
/// # Errors
/// Those of [`audited`] and [`Context::call`].
pub(crate) async fn change_catalog<O: Operation>(
    context: &Context,
    op: O,
    idempotency: Idempotency,
) -> Result<O::Answer> {
    let op = audited(context, op)?;
    context
        .call(Target::Catalog, idempotency, |_| op.clone())
        .await
}

/// Adds the description for the audit log to an operation that changes the catalog.
///
/// # Errors
/// `payload-too-large` if a record has no space for the description.
pub(crate) fn audited<O: Operation>(context: &Context, operation: O) -> Result<Audited<O>> {
    Ok(Audited {
        descriptions: descriptions(context, &operation)?,
        operation,
    })
}

/// Records an operation that does not change the catalog. Call this before the operation begins: if
/// it cannot be recorded, it must not take place.
///
/// # Errors
/// `unavailable` or `no-quorum`, always with execution `not-run`.
pub(crate) async fn record(context: &Context, op: &impl Operation) -> Result<()> {
    match descriptions(context, op)?.pop() {
        Some(description) => append(context, description).await,
        None => Ok(()),
    }
}

/// Records a client's write of an object before it begins, if it is an edit: the class declares its
/// state, an administrator writes, or the write belongs to a `batch`. Any other write is the
/// ordinary traffic of a class that serves as a store.
///
/// # Errors
/// Those of [`Context::find_class`] and [`record`].
pub(crate) async fn record_write(
    context: &Context,
    class: &ClassName,
    write: &WriteObject,
    batch: Option<&str>,
) -> Result<()> {
    let (_, deployed) = context.find_class(class).await?;
    let caller = &context.caller;
    let is_by_administrator = caller.is_authenticated() && caller.is_admin();
    if deployed.state.is_none() && !is_by_administrator && batch.is_none() {
        return Ok(());
    }

    let writer = Writer {
        caller: caller.name().to_owned(),
        class: write.class.clone(),
        has_batch: batch.is_some(),
        is_forced: write.force,
    };
    let needed = (context.state.audit_budget).count(&writer, batch, Instant::now());
    let (Record::Listed(cell) | Record::Summary(cell)) = &needed;
    let append = || {
        let mut description = match needed {
            Record::Listed(_) => describe_write(write, batch),
            Record::Summary(_) => describe_unlisted_writes(write),
        };
        description.initiator = initiator(context);
        // boxed, so that the futures of other writes stay small
        Box::pin(append(context, description))
    };
    cell.get_or_try_init(append).await.copied()
}

async fn append(context: &Context, description: AuditedOperation) -> Result<()> {
    let request = |_| description.clone();
    let recorded = context.call(Target::Catalog, Idempotency::Safe, request);
    match recorded.await {
        Ok(Empty {}) => Ok(()),
        Err(error) => Err(error.execution(Execution::NotRun).hint(
            "the operation has not begun, because the audit log cannot record it; \
             `oprc status` shows the leader of the catalog",
        )),
    }
}

/// Describes an operation; empty if the audit log does not record it.
fn descriptions(context: &Context, op: &impl Operation) -> Result<Vec<AuditedOperation>> {
    let descriptions = describe(&op.clone().into_op(), &initiator(context));
    descriptions.iter().try_for_each(check_size)?;
    Ok(descriptions)
}

fn initiator(context: &Context) -> Initiator {
    let addresses = context.addresses.map(|addresses| {
        // a proxy does not name the port
        let client = if addresses.client == addresses.peer.ip() {
            addresses.peer.to_string()
        } else {
            addresses.client.to_string()
        };
        (client, addresses.gateway.to_string())
    });
    let (address, gateway) = addresses.unwrap_or_default();
    Initiator {
        caller: context.caller.name().to_owned(),
        address,
        gateway,
        token_id: context.caller.token_id(),
    }
}
