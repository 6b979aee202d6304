//! Adds the operations of a request to the audit log.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::audit::{check_size, describe};
use oprc_types::catalog::AUDIT_LOG_VERSION;
use oprc_types::error::Execution;
use oprc_types::limits::DEADLINE_MS_DEFAULT;
use oprc_types::wire::{Answer, AuditedOperation, AuditedRequest, Initiator, Op, ReadCatalog};
use tokio::time::Instant;

use crate::http::api_error::ApiError;
use crate::http::request_context::RequestContext;

/// Whether all hosts know the audit log. During an upgrade of the cluster, nothing is recorded.
///
/// # Errors
/// `unavailable` if no host is reachable.
pub(super) async fn is_supported(context: &RequestContext<'_>) -> Result<bool, ApiError> {
    // the upload of a component may have taken longer than other requests may
    let deadline = context.deadline.with_default_ms(DEADLINE_MS_DEFAULT);
    if context.state.load_catalog(deadline).await?.log_version() >= AUDIT_LOG_VERSION {
        return Ok(true);
    }
    // Before log version 8, the upgrade of a host is no new revision of the catalog, so this gateway may not know of it.
    // Naming the revision before the known one returns all hosts, but only the latest classes.
    let changes = ReadCatalog {
        known_revision: context.state.catalog().revision.saturating_sub(1),
        accepts_changes: true,
    };
    let read = |_| Op::ReadCatalog(changes);
    match context
        .state
        .call_admitted(Target::Catalog, deadline, Idempotency::Natural, read)
        .await?
    {
        Answer::Catalog(read) => Ok(read.catalog.log_version() >= AUDIT_LOG_VERSION),
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// Sends an operation that changes the catalog to its leader.
///
/// # Errors
/// Those of [`crate::shared_state::GatewayState::call_admitted`].
pub(crate) async fn change_catalog(
    context: &RequestContext<'_>,
    op: Op,
    deadline: Instant,
    idempotency: Idempotency,
) -> Result<Answer, ApiError> {
    let op = audited(context, op).await?;
    context
        .state
        .call_admitted(Target::Catalog, deadline, idempotency, |_| op.clone())
        .await
}

/// Adds the description for the audit log to an operation that changes the catalog.
///
/// # Errors
/// `unavailable` if no host is reachable; `payload-too-large` if a record has no space for the description.
pub(crate) async fn audited(context: &RequestContext<'_>, op: Op) -> Result<Op, ApiError> {
    Ok(match description(context, &op).await? {
        Some(description) => Op::Audited(Box::new(AuditedRequest {
            description,
            op: Some(op),
        })),
        None => op,
    })
}

/// Records an operation that does not change the catalog. Call this before the operation begins: if it cannot be recorded,
/// it must not take place.
///
/// # Errors
/// `unavailable` or `no-quorum`, always with execution `not-run`.
pub(crate) async fn record(context: &RequestContext<'_>, op: &Op) -> Result<(), ApiError> {
    let Some(description) = description(context, op).await? else {
        return Ok(());
    };
    let request = |_| Op::RecordOperation(description.clone());
    let recorded = context
        .state
        .call_admitted(
            Target::Catalog,
            context.deadline.at,
            Idempotency::Natural,
            request,
        )
        .await;
    let not_recorded = |error: ApiError| {
        error.execution(Execution::NotRun).hint(
            "the operation has not begun, because the audit log cannot record it; \
             `oprc status` shows the leader of the catalog",
        )
    };
    match recorded.map_err(not_recorded)? {
        Answer::OperationRecorded(_) => Ok(()),
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// Describes an operation; `None` if the audit log does not record it.
async fn description(
    context: &RequestContext<'_>,
    op: &Op,
) -> Result<Option<AuditedOperation>, ApiError> {
    let is_supported = is_supported(context).await?;
    let description = describe(op, initiator(context)).filter(|_| is_supported);
    if let Some(description) = &description {
        check_size(description)?;
    }
    Ok(description)
}

fn initiator(context: &RequestContext<'_>) -> Initiator {
    let proxies = &context.state.config.trusted_proxies;
    Initiator {
        caller: context.caller.name().to_owned(),
        address: proxies.client_address(context.ends.client, context.headers()),
        gateway: context.ends.gateway.to_string(),
        quota: context.caller.audit_quota(),
        token_id: context.caller.token_id(),
    }
}
