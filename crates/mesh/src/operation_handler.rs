//! The interface between the mesh and the host in this process.

use futures::future::BoxFuture;
use oprc_types::error::Problem;
use oprc_types::wire::{Answer, Op};
use tokio::time::Instant;

/// Runs the operations of one host, for calls from this process and from others alike.
pub trait OperationHandler: Send + Sync + 'static {
    /// Runs `op`. Dropping the future cancels it, unless a commit was already proposed.
    ///
    /// # Errors
    /// The [`Problem`] that the caller gets.
    fn handle(&self, op: Op, deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>>;

    /// False while the host can commit nothing, for example after a failure of its disk. The answer
    /// to each ping carries this, so it must not block.
    fn is_available(&self) -> bool {
        true
    }
}
