//! Permits for the steps of busy turns and of HTTP connections, which classes and teams get in rotation.
//!
//! Without them, each busy turn would be in the run queue, and other tasks would wait for one step of each. With one permit for
//! each runtime thread, they wait for about one step.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

use super::shareholder::Shareholder;
use super::shareholder_queues::ShareholderQueues;

/// After this time, a permit goes to the next turn even if it was not returned. A turn can be part of a task that stops
/// polling it, such as that of a connection whose client does not read.
pub(super) const LEASE: Duration = Duration::from_millis(20);

/// The permits of a host.
#[derive(Debug)]
pub(crate) struct StepPermits {
    /// Has at most one waiter for each shareholder, and serves them in order.
    free: Arc<Semaphore>,
    queues: ShareholderQueues,
    lease: Duration,
}

/// Allows one step. Dropping it returns it.
#[derive(Debug)]
pub(crate) struct StepPermit {
    _returned: oneshot::Sender<()>,
    /// Exists until the lease ends.
    place: Weak<OwnedSemaphorePermit>,
}

impl StepPermits {
    pub(crate) fn new(permits: usize) -> Self {
        Self::with_lease(permits, LEASE)
    }

    /// Creates permits that expire after `lease`.
    pub(crate) fn with_lease(permits: usize, lease: Duration) -> Self {
        Self {
            free: Arc::new(Semaphore::new(permits)),
            queues: ShareholderQueues::default(),
            lease,
        }
    }

    /// Queues a request for a permit. Dropping the receiver withdraws it. The receiver fails only if the runtime shuts down.
    pub(crate) fn request(&self, holder: &Shareholder) -> oneshot::Receiver<StepPermit> {
        let queue = self.queues.of(holder);
        let free = Arc::clone(&self.free);
        let lease = self.lease;
        let (mut grant, granted) = oneshot::channel();
        // A task has the place in the queue and the permit, so that a turn that is not polled blocks neither. It ends with the
        // request or the lease.
        tokio::spawn(async move {
            let acquire = async {
                let _first = queue.lock().await;
                free.acquire_owned().await
            };
            let permit = tokio::select! {
                permit = acquire => permit,
                () = grant.closed() => return,
            };
            let Ok(permit) = permit.map(Arc::new) else {
                return; // nothing closes the semaphore
            };
            // The thread first runs other tasks and polls the network.
            tokio::task::yield_now().await;
            let (sender, returned) = oneshot::channel();
            // A permit that cannot be sent is dropped, and so returned.
            drop(grant.send(StepPermit {
                _returned: sender,
                place: Arc::downgrade(&permit),
            }));
            drop(timeout(lease, returned).await);
        });
        granted
    }

    /// Polls for the permit of the next step. Returns `None` at once if none is needed or requested. The caller keeps `request`
    /// between polls.
    pub(crate) fn poll_permit(
        &self,
        cx: &mut Context<'_>,
        request: &mut Option<oneshot::Receiver<StepPermit>>,
        is_needed: bool,
        holder: impl FnOnce() -> Shareholder,
    ) -> Poll<Option<StepPermit>> {
        // an abandoned request would keep its permit for the whole lease
        if !is_needed && request.is_none() {
            return Poll::Ready(None);
        }
        let pending = request.get_or_insert_with(|| self.request(&holder()));
        let permit = ready!(Pin::new(pending).poll(cx));
        *request = None;
        Poll::Ready(permit.ok())
    }

    /// Runs `work` for `holder`, with a permit for each poll. Even the first one needs it: a server could start a long step on
    /// hundreds of new connections at once.
    pub(crate) async fn run<F: Future>(self: Arc<Self>, holder: Shareholder, work: F) -> F::Output {
        let mut work = pin!(work);
        let mut request = None;
        poll_fn(|cx| {
            let _permit = ready!(self.poll_permit(cx, &mut request, true, || holder.clone()));
            work.as_mut().poll(cx)
        })
        .await
    }

    /// Waits for a permit that does not expire, for work that needs no further poll. Returns `None` if the caller was not polled
    /// within the lease. It has waited for its turn then, and may go on too.
    pub(super) async fn acquire(&self, holder: &Shareholder) -> Option<Arc<OwnedSemaphorePermit>> {
        self.request(holder).await.ok()?.place.upgrade()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::StreamExt as _;
    use futures::stream::FuturesUnordered;

    use super::*;

    const NEVER: Duration = Duration::from_hours(1);
    const PATIENCE: Duration = Duration::from_mins(1);

    #[tokio::test]
    async fn shareholder_with_many_requests_gets_one_permit_in_each_round() {
        let permits = StepPermits::with_lease(1, NEVER);
        let first = permits.request(&Shareholder::class("C")).await.unwrap();
        let mut requests: FuturesUnordered<_> = "AAAABB"
            .chars()
            .map(|class| {
                let request = permits.request(&Shareholder::class(&class.to_string()));
                async move { request.await.map(|_permit| class).unwrap() }
            })
            .collect();
        // on this single thread, all requests are queued before the permit is free
        drop(first);
        let mut order = String::new();
        while let Some(class) = requests.next().await {
            order.push(class);
        }
        assert_eq!(order, "ABABAA");
    }

    #[tokio::test]
    async fn work_needs_a_permit_for_its_first_step() {
        let permits = Arc::new(StepPermits::with_lease(1, NEVER));
        let taken = permits.request(&Shareholder::class("A")).await.unwrap();
        let mut work = pin!(Arc::clone(&permits).run(Shareholder::class("B"), async {}));
        assert!(timeout(LEASE, &mut work).await.is_err());
        drop(taken);
        timeout(PATIENCE, work).await.unwrap();
    }

    #[tokio::test]
    async fn withdrawn_request_takes_no_permit() {
        let permits = StepPermits::with_lease(1, NEVER);
        let holder = Shareholder::class("A");
        drop(permits.request(&holder));
        timeout(PATIENCE, permits.request(&holder))
            .await
            .unwrap()
            .unwrap();
    }

    #[tokio::test]
    async fn turn_that_is_not_polled_loses_its_permit() {
        let permits = StepPermits::new(1);
        let holder = Shareholder::class("A");
        let _not_polled = permits.request(&holder);
        timeout(PATIENCE, permits.request(&holder))
            .await
            .unwrap()
            .unwrap();
    }
}
