//! Adds the operations of a request to the audit log.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::audit::{check_size, describe};
use oprc_types::error::Execution;
use oprc_types::wire::{Audited, AuditedOperation, Empty, Initiator, Operation};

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
    let Some(description) = descriptions(context, op)?.pop() else {
        return Ok(());
    };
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
