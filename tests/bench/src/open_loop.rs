//! Open-loop load: calls begin at a fixed rate, however slowly the server responds.
//!
//! A client that gets no response in time closes its connection, without having told the server its
//! timeout. After any failure it pauses, and tries again. An attempt that the throttle holds
//! back counts as a failed one.

// the policy of the generated clients
#[path = "../../../cli/src/client_code/runtime/throttle.rs"]
mod throttle;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::throttle::Throttle;
use crate::args::OverloadArgs;
use crate::connection::Connections;
use crate::load::{Target, is_success};

/// Attempts in progress, each with a connection. One more fails without being sent.
const CONNECTIONS_MAX: usize = 8_192;

/// A time with a fixed number of new calls per second.
#[derive(Clone, Copy)]
pub(super) struct Phase {
    pub(super) rate: f64,
    pub(super) duration: Duration,
}

/// What has become of one call.
#[derive(Default)]
pub(super) struct Call {
    /// When it was to begin, since the start of the first phase.
    pub(super) due: Duration,
    /// The time from then to its success, so that a generator which is late hides no delay.
    pub(super) latency: Option<Duration>,
    /// Its attempts that got the status 429.
    pub(super) rejected: u8,
    pub(super) timed_out: u8,
    /// Its attempts that failed in another way.
    pub(super) failed: u8,
    /// Its attempts beyond [`CONNECTIONS_MAX`].
    pub(super) unsent: u8,
    pub(super) held_back: u8,
}

struct Clients {
    target: Target,
    args: OverloadArgs,
    start: Instant,
    in_progress: Semaphore,
    throttle: Mutex<Throttle>,
    idle: Mutex<Vec<Connections>>,
}

/// Runs the phases without a pause between them. Returns when all calls have ended.
pub(super) async fn run(target: &Target, args: OverloadArgs, phases: &[Phase]) -> Vec<Call> {
    let clients = Arc::new(Clients {
        target: target.clone(),
        args,
        start: Instant::now(),
        in_progress: Semaphore::new(CONNECTIONS_MAX),
        throttle: Mutex::default(),
        idle: Mutex::default(),
    });
    let mut running = JoinSet::new();
    let mut calls = Vec::new();
    let mut next_request = 0;
    let mut due = Duration::ZERO;
    let mut end = Duration::ZERO;
    for phase in phases {
        end += phase.duration;
        while due < end {
            sleep_until(clients.start + due).await;
            running.spawn(Arc::clone(&clients).call(next_request, due));
            calls.extend(std::iter::from_fn(|| running.try_join_next()).flatten());
            next_request = (next_request + 1) % target.requests.len();
            due += Duration::from_secs_f64(1.0 / phase.rate);
        }
    }
    calls.extend(running.join_all().await);
    calls
}

impl Clients {
    async fn call(self: Arc<Self>, request: usize, due: Duration) -> Call {
        let patience = Duration::from_secs_f64(self.args.timeout);
        let mut call = Call {
            due,
            ..Call::default()
        };
        for attempt in 0..self.args.attempts {
            let is_retry = attempt > 0;
            if is_retry {
                sleep(Duration::from_secs_f64(self.args.retry_pause)).await;
            }
            if !self.args.eager && !self.throttle.lock().admits(is_retry) {
                call.held_back += 1;
                continue;
            }
            let Ok(_permit) = self.in_progress.try_acquire() else {
                call.unsent += 1;
                continue;
            };

            let response = timeout(patience, self.send(request)).await;
            let is_rejected = matches!(response, Ok(Some(429)) | Err(_));
            self.throttle.lock().record(is_retry, is_rejected);
            match response {
                Ok(Some(status)) if is_success(status) => {
                    call.latency = Some((self.start + due).elapsed());
                    break;
                }
                Ok(Some(429)) => call.rejected += 1,
                Ok(_) => call.failed += 1,
                Err(_) => call.timed_out += 1,
            }
        }
        call
    }

    /// Returns the status of the response, or `None` if the connection fails.
    async fn send(&self, request: usize) -> Option<u16> {
        let idle = self.idle.lock().pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connections::open(self.target.route.clone()).await.ok()?,
        };
        let (status, _) = connection.call(&self.target.requests[request]).await.ok()?;
        self.idle.lock().push(connection);
        Some(status)
    }
}
