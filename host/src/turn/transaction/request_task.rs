//! Runs the request of a guest in a task of its own. A callee on this host so uses neither the thread nor the processor time of its caller.

use oprc_telemetry::trace::in_current_span;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::Answer;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// Starts `request` in a task, and returns its answer or error. Dropping the future cancels the task, and the callee's turn too unless
/// its commit is proposed.
pub(super) fn receive(
    request: impl Future<Output = Result<Answer, Problem>> + Send + 'static,
) -> impl Future<Output = Result<Answer, Problem>> {
    // boxed, so that the task has only one copy of it
    let task = AbortOnDropHandle::new(tokio::spawn(in_current_span(Box::pin(request))));
    async move {
        let broke_off =
            |error| Problem::new(Code::Internal, format!("the call broke off: {error}"));
        task.await.map_err(broke_off)?
    }
}

/// Like [`receive`], but fails with `deadline` at `until`.
pub(super) async fn receive_until(
    request: impl Future<Output = Result<Answer, Problem>> + Send + 'static,
    until: Instant,
) -> Result<Answer, Problem> {
    let answer = timeout_at(until, receive(request)).await;
    answer.map_err(|_| {
        Problem::new(Code::Deadline, "no answer in time").with_execution(Execution::Unknown)
    })?
}
