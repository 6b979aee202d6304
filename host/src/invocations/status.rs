//! Answers requests for the state of an asynchronous invocation. They may wait until it is decided.

use std::time::Duration;

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{Consistency, Invocation, InvocationState, ReadInvocation};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::cancel::cancel;
use super::lookup::{InvocationLocation, StoredInvocation};
use super::running_invocations::RunningInvocations;
use crate::turn::TurnExecutor;

/// A waiting request reads the state this often without a notification: another call, or another host, may decide the
/// invocation.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the state of an invocation. If the request says so, cancels the invocation first, or waits until it is decided, or
/// until the host begins to stop (`ending`).
///
/// # Errors
/// `not-found` if the invocation never existed or has expired; `not-leader`, `no-quorum`; `overloaded` if too many requests
/// wait.
pub(crate) async fn read_invocation(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    read: &ReadInvocation,
    deadline: Instant,
    ending: &CancellationToken,
) -> Result<Invocation, Problem> {
    let class = ClassName::parse(&read.class)?;
    let object = read.object.as_deref().map(ObjectId::parse).transpose()?;
    turns
        .classes
        .wait_for_class(&class, read.revision, deadline)
        .await?;
    let location = InvocationLocation::find(turns, &class, object.as_ref(), &read.invocation)?;
    if read.cancel {
        cancel(turns, running, &location, &read.fingerprint).await?;
    }
    let until = deadline.min(Instant::now() + Duration::from_millis(read.wait_ms));
    if read.wait_ms == 0 {
        return read_now(&location, running, &read.fingerprint).await;
    }
    let waiting = running.wait(&location.class, location.key.clone())?;
    loop {
        let changed = waiting.changed.notified();
        tokio::pin!(changed);
        changed.as_mut().enable(); // before the read, so that no change is missed
        let invocation = read_now(&location, running, &read.fingerprint).await?;
        let is_decided = matches!(
            invocation.state(),
            InvocationState::Done | InvocationState::Failed
        );
        if is_decided || Instant::now() >= until || ending.is_cancelled() {
            return Ok(invocation);
        }
        tokio::select! {
            () = changed => {}
            () = ending.cancelled() => {}
            () = sleep_until(until.min(Instant::now() + POLL_INTERVAL)) => {}
        }
    }
}

async fn read_now(
    location: &InvocationLocation,
    running: &RunningInvocations,
    fingerprint: &[u8],
) -> Result<Invocation, Problem> {
    location
        .partition
        .confirm_leadership(Consistency::Lease)
        .await?;
    match location.read(running, fingerprint)? {
        StoredInvocation::Found(invocation) => Ok(*invocation),
        StoredInvocation::OtherCall => Err(not_found("another call has used its key since")),
        StoredInvocation::Absent => Err(not_found("it never existed, or its result has expired")),
    }
}

fn not_found(reason: &str) -> Problem {
    Problem::new(Code::NotFound, format!("no such invocation: {reason}"))
        .hint("a result is stored for `idempotency_retention_hours` of the class's manifest, by default 24, and shorter under heavy load")
}
