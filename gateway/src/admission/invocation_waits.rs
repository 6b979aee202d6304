//! Limits how many results the waits for asynchronous calls fetch at once.
//!
//! A wait has no call slot, and its answer can have 1 MiB. So a wait first reads the present state, and a caller has few such
//! reads at once. Only if the call is unfinished does it wait on the host. One request at a time does so for each call.
//! Otherwise the end of a call would send its result to thousands of requests at once.

use std::pin::pin;
use std::time::Duration;

use oprc_types::error::{Code, Execution};
use oprc_types::wire::{Invocation, InvocationState};
use tokio::time::{Instant, timeout, timeout_at};

use super::keyed_semaphores::KeyedSemaphores;
use crate::http::api_error::ApiError;

/// Reads of one caller within their [`READ_LEASE`].
const LEASED_READS_MAX: usize = 32;
/// After this time, a read lets the next one begin. Otherwise a partition without a leader would stop the reads of all others.
const READ_LEASE: Duration = Duration::from_millis(250);

/// The queues of all waits of a gateway.
pub(crate) struct InvocationWaits {
    /// By caller.
    reads: KeyedSemaphores,
    /// By caller and call.
    calls: KeyedSemaphores,
}

/// A request that waits for an asynchronous call.
#[derive(Clone, Copy)]
pub(crate) struct InvocationWait<'a> {
    pub(crate) caller: &'a str,
    /// The id of the call.
    pub(crate) id: &'a str,
    /// From this time on, an unfinished state is the answer too.
    pub(crate) until: Instant,
    pub(crate) deadline: Instant,
}

impl InvocationWaits {
    pub(crate) fn new() -> Self {
        Self {
            reads: KeyedSemaphores::new(LEASED_READS_MAX),
            calls: KeyedSemaphores::new(1),
        }
    }

    /// Returns the state of a call once it has finished, or when the wait ends. `read` gets the state from the host, which waits
    /// up to the given time.
    ///
    /// # Errors
    /// Those of `read`; `overloaded` if the deadline passes behind other reads of the caller.
    pub(crate) async fn run<F: Future<Output = Result<Invocation, ApiError>>>(
        &self,
        wait: InvocationWait<'_>,
        read: impl Fn(Instant) -> F,
    ) -> Result<Invocation, ApiError> {
        let call = self.calls.get(&format!("{} {}", wait.caller, wait.id));
        let first_in_line = timeout_at(wait.until, call.acquire()).await;
        let present = self.read_present(wait, &read).await?;
        let is_finished = matches!(
            present.state(),
            InvocationState::Done | InvocationState::Failed
        );
        if is_finished || first_in_line.is_err() || Instant::now() >= wait.until {
            return Ok(present);
        }
        drop(present); // it can contain a large error
        read(wait.until).await
    }

    /// Reads the present state, after the reads of the caller that already wait.
    async fn read_present<F: Future<Output = Result<Invocation, ApiError>>>(
        &self,
        wait: InvocationWait<'_>,
        read: &impl Fn(Instant) -> F,
    ) -> Result<Invocation, ApiError> {
        let lease = self.reads.get(wait.caller).acquire_owned();
        let lease = timeout_at(wait.deadline, lease).await.map_err(|_| {
            let detail = "this caller reads too many results of asynchronous calls at once";
            ApiError::new(Code::Overloaded, detail).execution(Execution::NotRun)
        })?;
        let mut answer = pin!(read(Instant::now()));
        if let Ok(result) = timeout(READ_LEASE, &mut answer).await {
            return result;
        }
        drop(lease);
        answer.await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::cell::Cell;
    use std::future::{pending, ready};

    use futures::future::join_all;
    use futures::poll;
    use tokio::sync::watch;

    use super::*;

    const PATIENCE: Duration = Duration::from_mins(1);

    fn wait<'a>(caller: &'a str, id: &'a str) -> InvocationWait<'a> {
        let until = Instant::now() + PATIENCE;
        InvocationWait {
            caller,
            id,
            until,
            deadline: until,
        }
    }

    fn in_state(state: InvocationState) -> Invocation {
        Invocation {
            state: state as i32,
            ..Invocation::default()
        }
    }

    #[tokio::test]
    async fn read_past_the_limit_of_its_caller_begins_when_a_lease_ends() {
        let waits = InvocationWaits::new();
        let (count, mut begun) = watch::channel(0);
        let slow_read = |_: Instant| {
            count.send_modify(|count| *count += 1);
            pending::<Result<Invocation, ApiError>>()
        };
        let ids: Vec<_> = (0..=LEASED_READS_MAX).map(|id| id.to_string()).collect();
        let mut reads: Vec<_> = ids
            .iter()
            .map(|id| Box::pin(waits.run(wait("a", id), slow_read)))
            .collect();
        for read in &mut reads {
            assert!(poll!(read).is_pending());
        }
        assert_eq!(*begun.borrow(), LEASED_READS_MAX);
        let done = |_: Instant| ready(Ok(in_state(InvocationState::Done)));
        waits.run(wait("b", "0"), done).await.unwrap();
        let all_begun = timeout(PATIENCE, begun.wait_for(|count| *count > LEASED_READS_MAX));
        tokio::select! {
            _ = join_all(reads) => unreachable!("the reads never end"),
            result = all_begun => assert!(result.is_ok()),
        }
    }

    #[tokio::test]
    async fn one_request_for_each_call_waits_on_the_host() {
        let waits = InvocationWaits::new();
        let (finish, finished) = watch::channel(false);
        let on_host = Cell::new(0);
        let read = |until: Instant| {
            let is_waiting = until > Instant::now();
            on_host.set(on_host.get() + usize::from(is_waiting));
            let mut finished = finished.clone();
            async move {
                let is_done = *finished
                    .wait_for(|done| *done || !is_waiting)
                    .await
                    .unwrap();
                Ok::<_, ApiError>(in_state(if is_done {
                    InvocationState::Done
                } else {
                    InvocationState::Pending
                }))
            }
        };
        let requests = ["x", "x", "x", "y"].map(|id| waits.run(wait("a", id), read));
        let mut requests = pin!(join_all(requests));
        assert!(poll!(&mut requests).is_pending());
        assert_eq!(on_host.get(), 2);
        let short = InvocationWait {
            until: Instant::now() + Duration::from_millis(1),
            ..wait("a", "x")
        };
        let present = waits.run(short, read).await.unwrap();
        assert_eq!(present.state(), InvocationState::Pending);
        finish.send_replace(true);
        for result in requests.await {
            assert_eq!(result.unwrap().state(), InvocationState::Done);
        }
        assert_eq!(on_host.get(), 2);
    }
}
