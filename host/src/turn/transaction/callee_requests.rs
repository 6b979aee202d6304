//! Sends the call or write of a guest to the host that runs it.

use oprc_types::error::Problem;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{Answer, Op};
use tokio::time::Instant;

use super::remote_objects::ObjectClient;

/// Sends `op` to the leader of `object`, or to this host for a function.
///
/// # Errors
/// What the operation fails with.
pub(super) async fn send_to_callee(
    client: &ObjectClient,
    class: &ClassName,
    object: Option<&ObjectId>,
    op: Op,
    until: Instant,
) -> Result<Answer, Problem> {
    let Some(object) = object else {
        return client.send_to_this_host(op, until).await;
    };
    client.send_to_leader(class, object, op, until).await
}
