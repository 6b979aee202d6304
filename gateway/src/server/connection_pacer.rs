//! Decides when a connection reads its next batch of HTTP/2 frames, or handles its next HTTP/1.1 request.
//!
//! 12 bytes start a request and its task, and no limit of a caller covers a request that is rejected or needs no key. If thousands
//! of connections read a batch each, every call would wait behind their tasks.
//!
//! So frames cost credit, and only successful requests with credentials earn it. A connection without credit waits at the pacer of
//! its caller before each batch. All unauthenticated connections share one pacer. A connection writes also while it waits, and a
//! pacer waits for no client or timer. So pacing rejects nothing, and a client that does not read delays no other one.
//!
//! Pipelined HTTP/1.1 requests keep the task of their connection runnable, with the same effect. So each of them costs credit too.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::event_stream::hubs::{HubRegistry, MessagePacer};
use crate::http::connection_places::PlaceClaim;
use crate::http::counted_io::ByteCounts;
use crate::http::frame_scanner::COSTLY_FRAME_COST;
use crate::http::response::ApiResponse;

/// What h2 gets before other tasks run. It must hold more requests and resets than the limit on pending resets, or h2 never
/// reaches that limit.
const BATCH_COST: usize = 32 * COSTLY_FRAME_COST;
/// The credit of a new connection: enough for its settings and first requests, so that these wait at no pacer.
const BASE_CREDIT: usize = 8 * COSTLY_FRAME_COST;
/// The base credit returns at this interval, for health probes that keep their connection.
const REFILL_INTERVAL: Duration = Duration::from_secs(1);
/// What a successful request earns: enough for its head, its trailers and some control frames.
const SUCCESS_CREDIT: usize = 4 * COSTLY_FRAME_COST;
/// What an HTTP/1.1 request costs. The base credit lasts for three, and a success earns more than it has cost.
const HTTP1_REQUEST_COST: usize = 3 * COSTLY_FRAME_COST;
const _: () = assert!(HTTP1_REQUEST_COST < SUCCESS_CREDIT);
/// What any other request loses, so that saved credit permits no flood.
const FAILURE_CREDIT: usize = 3 * SUCCESS_CREDIT;
/// Enough to open all streams of a connection at once.
const CREDIT_MAX: usize = 12 * BATCH_COST;
/// The name of the pacer for connections without a caller. The name of a caller has a prefix, such as `key:`.
const UNAUTHENTICATED: &str = "unauthenticated";

/// The responses of a connection since the last update of its credit.
#[derive(Default)]
pub(super) struct Outcomes {
    successes: AtomicUsize,
    failures: AtomicUsize,
}

impl Outcomes {
    /// Counts a response. Sending it wakes the task of the connection, which then finds the credit.
    pub(super) fn record(&self, response: &ApiResponse) {
        let grpc_status = response.headers().get("grpc-status");
        let is_success = response.body().is_authenticated()
            && response.status().as_u16() < 400
            && grpc_status.is_none_or(|status| status == "0");
        let count = if is_success {
            &self.successes
        } else {
            &self.failures
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}

/// Passes the frames of one connection to h2 in batches.
pub(super) struct FramePacer {
    byte_counts: Arc<ByteCounts>,
    /// `None` if the connection only yields after each batch.
    pacing: Option<Pacing>,
}

impl FramePacer {
    pub(super) fn new(byte_counts: Arc<ByteCounts>, pacing: Option<Pacing>) -> Self {
        Self {
            byte_counts,
            pacing,
        }
    }

    /// Calls `poll`, which can read up to one batch, or nothing while the connection waits. Call this once per poll of the task.
    pub(super) fn run_batch<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let pacing = self.pacing.as_mut();
        let cost_max = pacing.map_or(BATCH_COST, |pacing| pacing.start_batch(cx));
        self.byte_counts.start_batch(cost_max);
        let polled = poll(cx);
        let cost_left = self.byte_counts.batch_cost_left();
        if let Some(pacing) = &mut self.pacing {
            pacing.credit = pacing.credit.saturating_sub(cost_max - cost_left);
        }
        if cost_max > 0 && cost_left == 0 {
            cx.waker().wake_by_ref();
        }
        polled
    }
}

/// The credit of one connection, and its place in the queue of a pacer.
pub(super) struct Pacing {
    hubs: Arc<HubRegistry>,
    claim: Arc<PlaceClaim>,
    outcomes: Arc<Outcomes>,
    credit: usize,
    refilled_at: Instant,
    wait: Option<BoxFuture<'static, ()>>,
}

impl Pacing {
    pub(super) fn new(
        hubs: Arc<HubRegistry>,
        claim: Arc<PlaceClaim>,
        outcomes: Arc<Outcomes>,
    ) -> Self {
        Self {
            hubs,
            claim,
            outcomes,
            credit: BASE_CREDIT,
            refilled_at: Instant::now(),
            wait: None,
        }
    }

    /// Pays for an HTTP/1.1 request. Without credit, it returns the pacer at which the request has to wait.
    pub(super) fn start_request(&mut self) -> Option<MessagePacer> {
        self.update_credit();
        if self.credit == 0 {
            return Some(caller_pacer(&self.hubs, &self.claim));
        }
        self.credit = self.credit.saturating_sub(HTTP1_REQUEST_COST);
        None
    }

    /// Returns the cost that the connection may read now. If it is 0, the pacer wakes the task later.
    fn start_batch(&mut self, cx: &mut Context<'_>) -> usize {
        self.update_credit();
        if self.credit > 0 {
            self.wait = None;
            return self.credit.min(BATCH_COST);
        }
        let wait = self
            .wait
            .get_or_insert_with(|| wait_at_pacer(self.hubs.clone(), self.claim.clone()).boxed());
        if wait.poll_unpin(cx).is_pending() {
            return 0;
        }
        self.wait = None;
        // the rest of the batch expires: otherwise many connections could save theirs for one moment
        self.credit = BASE_CREDIT;
        BATCH_COST
    }

    fn update_credit(&mut self) {
        let successes = self.outcomes.successes.swap(0, Ordering::Relaxed);
        let failures = self.outcomes.failures.swap(0, Ordering::Relaxed);
        self.credit = credit_after(self.credit, successes, failures);
        if self.credit < BASE_CREDIT
            && self.wait.is_none()
            && self.refilled_at.elapsed() >= REFILL_INTERVAL
        {
            self.credit = BASE_CREDIT;
            self.refilled_at = Instant::now();
        }
    }
}

/// Failures take only earned credit, because the requests of a health probe count among them.
fn credit_after(credit: usize, successes: usize, failures: usize) -> usize {
    (credit + successes * SUCCESS_CREDIT)
        .saturating_sub(failures * FAILURE_CREDIT)
        .clamp(credit.min(BASE_CREDIT), CREDIT_MAX)
}

/// A connection moves to the pacer of its caller as soon as it is authenticated. Its first requests may need further frames to end.
async fn wait_at_pacer(hubs: Arc<HubRegistry>, claim: Arc<PlaceClaim>) {
    if !claim.is_authenticated() {
        let pacer = hubs.message_pacer(UNAUTHENTICATED);
        let passed = claim.run_until_authenticated(pacer.wait_for_frames()).await;
        if passed.is_some() {
            return;
        }
    }
    let pacer = caller_pacer(&hubs, &claim);
    pacer.wait_for_frames().await;
}

/// Returns the pacer of the latest caller of a connection, or the one for connections without a caller.
fn caller_pacer(hubs: &HubRegistry, claim: &PlaceClaim) -> MessagePacer {
    hubs.message_pacer(claim.caller().as_deref().unwrap_or(UNAUTHENTICATED))
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use hyper::StatusCode;
    use hyper::header::HeaderValue;

    use super::*;
    use crate::http::connection_places::{ClaimGuard, ConnectionPlaces};
    use crate::http::response::empty;

    /// A connection whose client always has further frames.
    struct Flood {
        pacer: FramePacer,
        outcomes: Arc<Outcomes>,
        guard: ClaimGuard,
    }

    impl Flood {
        /// Returns the cost that one poll of the task reads.
        fn read(&mut self) -> usize {
            if let Some(pacing) = &mut self.pacer.pacing {
                pacing.refilled_at = Instant::now() + Duration::from_hours(1); // also on a slow machine
            }
            let counts = self.pacer.byte_counts.clone();
            let mut cost = 0;
            let mut cx = Context::from_waker(Waker::noop());
            let polled = self.pacer.run_batch(&mut cx, |_| {
                cost = counts.batch_cost_left();
                counts.start_batch(0);
                Poll::<()>::Pending
            });
            assert!(polled.is_pending());
            cost
        }
    }

    /// Opens 20 connections that have used their base credit, and wait at the pacer.
    fn waiting_floods() -> Vec<Flood> {
        let hubs = HubRegistry::new(1, 0);
        let places = ConnectionPlaces::new(20);
        let open = |_| {
            let guard = places.open();
            let outcomes = Arc::<Outcomes>::default();
            let pacing = Pacing::new(hubs.clone(), guard.0.clone(), outcomes.clone());
            let mut flood = Flood {
                pacer: FramePacer::new(Arc::default(), Some(pacing)),
                outcomes,
                guard,
            };
            assert_eq!(flood.read(), BASE_CREDIT, "the first requests do not wait");
            assert_eq!(flood.read(), 0);
            flood
        };
        (0..20).map(open).collect()
    }

    fn response(caller: Option<&str>, status: StatusCode) -> ApiResponse {
        let mut response = empty(status);
        response.body_mut().count_for(caller.map(Arc::from));
        response
    }

    #[test]
    fn unauthenticated_connections_read_four_batches_at_a_time() {
        let mut floods = waiting_floods();
        for round in 0..2 {
            let read: usize = floods.iter_mut().rev().map(Flood::read).sum();
            assert!(read <= 4 * BATCH_COST, "round {round}: {read}");
            assert!(round > 0 || read == 4 * BATCH_COST);
        }
        assert!(
            (0..20).any(|_| floods
                .iter_mut()
                .map(Flood::read)
                .collect::<Vec<_>>()
                .ends_with(&[BATCH_COST])),
            "the last one gets its batch"
        );
    }

    #[test]
    fn authenticated_connection_moves_to_the_pacer_of_its_caller() {
        let mut floods = waiting_floods();
        let last = &mut floods[19];
        last.guard.0.take("key:a".into(), false).unwrap();
        assert_eq!([last.read(), last.read()], [0, BATCH_COST]);
    }

    #[test]
    fn only_a_success_with_credentials_earns_credit() {
        let mut floods = waiting_floods();
        let last = &mut floods[19];
        let mut grpc_error = response(Some("key:a"), StatusCode::OK);
        let headers = grpc_error.headers_mut();
        headers.insert("grpc-status", HeaderValue::from_static("8"));
        for failure in [
            response(None, StatusCode::OK),
            response(Some("key:a"), StatusCode::TOO_MANY_REQUESTS),
            grpc_error,
        ] {
            last.outcomes.record(&failure);
            assert_eq!(last.read(), 0);
        }
        let success = response(Some("key:a"), StatusCode::OK);
        last.outcomes.record(&success);
        assert_eq!([last.read(), last.read()], [SUCCESS_CREDIT, 0]);
    }

    fn http1_pacing(hubs: &Arc<HubRegistry>, guard: &ClaimGuard) -> Pacing {
        let mut pacing = Pacing::new(hubs.clone(), guard.0.clone(), Arc::default());
        pacing.refilled_at += Duration::from_hours(1); // also on a slow machine
        pacing
    }

    /// Returns whether a request had to wait before it got `response`.
    fn has_waited(pacing: &mut Pacing, response: &ApiResponse) -> bool {
        let pacer = pacing.start_request();
        pacing.outcomes.record(response);
        pacer.is_some()
    }

    #[test]
    fn http1_request_waits_after_three_failures_until_one_succeeds() {
        let guard = ConnectionPlaces::new(1).open();
        let success = response(Some("key:a"), StatusCode::OK);
        for failure in [
            response(None, StatusCode::OK),
            response(Some("key:a"), StatusCode::NOT_FOUND),
        ] {
            let mut pacing = http1_pacing(&HubRegistry::new(1, 0), &guard);
            let waits = [(); 5].map(|()| has_waited(&mut pacing, &failure));
            assert_eq!(waits, [false, false, false, true, true]);
            assert!(has_waited(&mut pacing, &success));
            assert!((0..1_000).all(|_| !has_waited(&mut pacing, &success)));
        }
    }

    #[test]
    fn http1_requests_of_a_caller_pass_64_at_a_time() {
        let hubs = HubRegistry::new(1, 0);
        let places = ConnectionPlaces::new(1);
        let start_wait = |index| {
            let guard = places.open();
            if index == 65 {
                guard.0.take("key:a".into(), false).unwrap();
            }
            let mut pacing = http1_pacing(&hubs, &guard);
            pacing.credit = 0;
            let pacer = pacing.start_request().unwrap();
            let mut wait = Box::pin(async move { pacer.wait_for_request().await });
            assert!(wait.as_mut().now_or_never().is_none());
            wait
        };
        let mut waits: Vec<_> = (0..66).map(start_wait).collect();
        let mut passes = |index: usize| waits[index].as_mut().now_or_never().is_some();
        assert!(passes(65), "a caller with a key has its own pacer");
        assert!(!passes(64));
        assert!(passes(63));
    }

    #[test]
    fn credit_is_bounded_and_failures_leave_the_base() {
        assert_eq!(credit_after(CREDIT_MAX - SUCCESS_CREDIT, 1, 0), CREDIT_MAX);
        assert_eq!(credit_after(CREDIT_MAX, 1, 0), CREDIT_MAX);
        assert_eq!(credit_after(CREDIT_MAX, 0, 32), BASE_CREDIT);
        assert_eq!(credit_after(5, 0, 1), 5);
    }
}
