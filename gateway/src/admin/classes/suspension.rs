//! `/classes/{class}/read-only` and `/classes/{class}/quarantine/{method}`: PUT begins a
//! suspension, and DELETE ends it.

use axum::http::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::id::{ClassName, MethodName};
use oprc_types::loose_names;
use oprc_types::wire::ChangeSuspension;

use crate::admin::requests::await_revision;
use crate::audit::change_catalog;
use crate::context::Context;
use crate::error::Result;
use crate::http::Path;

type MethodPath = Path<(ClassName, MethodName)>;
type NoContent = Result<StatusCode>;

/// Refuse writes and methods that may write
#[utoipa::path(put, path = "/api/v1/classes/{class}/read-only", operation_id = "beginReadOnly",
    responses((status = 204, description = "The change has taken effect.")))]
pub(crate) async fn read_only(context: Context, Path(class): Path<ClassName>) -> NoContent {
    change(&context, &class, None, true).await
}

/// Permit writes again
#[utoipa::path(delete, path = "/api/v1/classes/{class}/read-only", operation_id = "endReadOnly",
    responses((status = 204, description = "The change has taken effect.")))]
pub(crate) async fn writable(context: Context, Path(class): Path<ClassName>) -> NoContent {
    change(&context, &class, None, false).await
}

/// Refuse the calls of a method
#[utoipa::path(put, path = "/api/v1/classes/{class}/quarantine/{method}", operation_id = "quarantineMethod",
    responses((status = 204, description = "The change has taken effect.")))]
pub(crate) async fn quarantine(context: Context, Path((class, method)): MethodPath) -> NoContent {
    change(&context, &class, Some(&method), true).await
}

/// Permit the calls of a quarantined method again
#[utoipa::path(delete, path = "/api/v1/classes/{class}/quarantine/{method}", operation_id = "releaseMethod",
    responses((status = 204, description = "The change has taken effect.")))]
pub(crate) async fn release(context: Context, Path((class, method)): MethodPath) -> NoContent {
    change(&context, &class, Some(&method), false).await
}

/// Begins or ends the suspension of a `method`, or of the writes of the class.
async fn change(
    context: &Context,
    class: &ClassName,
    method: Option<&MethodName>,
    suspended: bool,
) -> NoContent {
    let catalog = context.load_catalog().await?;
    // A quarantine outlives its method, and must be found under its own name then.
    let quarantined = |name: &MethodName| {
        let mut names = catalog.suspension(class.as_str())?.quarantined.iter();
        names
            .find(|it| loose_names::compare(it, name.as_str()).is_eq())
            .cloned()
    };
    let method = method.map(|name| {
        quarantined(name).unwrap_or_else(|| catalog.exported_name(class, None, name).to_string())
    });
    let op = ChangeSuspension {
        class: class.to_string(),
        method,
        suspended,
    };
    let changed = change_catalog(context, op, Idempotency::Idempotent).await?;
    await_revision(context, changed.revision, None).await;
    Ok(StatusCode::NO_CONTENT)
}
