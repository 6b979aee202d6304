//! Sends the call or write of a guest to the host that runs it.

use oprc_types::error::Problem;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{Answer, Op};
use tokio::time::Instant;

use super::answer_memory::AnswerShare;
use super::remote_objects::ObjectClient;

/// Sends `op` to the leader of `object`, or to this host for a function. For another host, a team waits for room in its window.
///
/// # Errors
/// What the operation fails with.
pub(super) async fn send_to_callee(
    client: &ObjectClient,
    share: &AnswerShare,
    class: &ClassName,
    object: Option<&ObjectId>,
    op: Op,
    until: Instant,
) -> Result<Answer, Problem> {
    let Some(object) = object else {
        return client.send_to_this_host(op, until).await;
    };
    let team = share.holder.team();
    if team.is_none() || client.class_led_here(class, object).is_some() {
        return client.send_to_leader(class, object, op, until).await;
    }
    let bytes = op.encoded_len();
    let request = client.send_to_leader(class, object, op, until);
    client.windows.send(team, bytes, request).await
}
