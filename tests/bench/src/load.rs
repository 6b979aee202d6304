//! Closed-loop load: each client has a connection and sends the next request after the response to
//! the last one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use hdrhistogram::Histogram;

use crate::connection::{Connections, Route};

/// Upper end of the histogram; longer latencies are counted as this.
const LATENCY_MAX_NS: u64 = 120_000_000_000;
/// Precision of the histogram in significant digits.
const LATENCY_DIGITS: u8 = 3;
/// Part of an error response that is printed.
const EXCERPT_BYTES: usize = 1_000;
/// Minimum of the connections that create the objects. With more of them, each commit of the server
/// contains more objects.
const CREATING_CLIENTS_MIN: u32 = 64;

/// The requests to a server. Each client sends them in a cycle, beginning at a different one.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) route: Route,
    pub(super) requests: Arc<[Bytes]>,
    /// Requests that a client sends one after the other: no client begins between them.
    pub(super) sequence: usize,
}

impl Target {
    /// Requests that are independent of each other.
    pub(super) fn new(route: Route, requests: Vec<Bytes>) -> Self {
        Self {
            route,
            requests: requests.into(),
            sequence: 1,
        }
    }
}

/// The end of a run: a time or a number of requests, whichever is reached first. Requests that have
/// begun are completed and counted.
pub(super) struct RunLimit {
    end: Instant,
    /// Requests that can still begin.
    requests: AtomicU64,
}

impl RunLimit {
    pub(super) fn new(time: Duration, requests: u64) -> Self {
        Self {
            end: Instant::now() + time,
            requests: AtomicU64::new(requests),
        }
    }

    /// Whether another request can begin; counts it.
    pub(super) fn begin_request(&self, now: Instant) -> bool {
        now < self.end
            && self
                .requests
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                    left.checked_sub(1)
                })
                .is_ok()
    }
}

/// The result of a run.
pub(super) struct Sample {
    /// Latencies of all responses, in nanoseconds.
    pub(super) latencies: Histogram<u64>,
    /// Responses with a 2xx status.
    pub(super) succeeded: u64,
    /// All other responses.
    pub(super) failed: u64,
    /// Status and beginning of the first failed response.
    pub(super) first_failure: Option<String>,
    /// Time from the first request to the last response.
    pub(super) elapsed: Duration,
}

impl Sample {
    pub(super) fn new() -> Result<Self, String> {
        let latencies = Histogram::new_with_max(LATENCY_MAX_NS, LATENCY_DIGITS)
            .map_err(|error| format!("the histogram of latencies: {error}"))?;
        Ok(Self {
            latencies,
            succeeded: 0,
            failed: 0,
            first_failure: None,
            elapsed: Duration::ZERO,
        })
    }

    pub(super) fn count(&mut self, latency: Duration, status: u16, body: &[u8]) {
        self.latencies.saturating_record(latency.as_nanos() as u64);
        if is_success(status) {
            self.succeeded += 1;
        } else {
            self.failed += 1;
            self.first_failure
                .get_or_insert_with(|| excerpt(status, body));
        }
    }

    /// Adds the result of a client that ran at the same time. The elapsed time is the longer one.
    pub(super) fn add_parallel(&mut self, other: Self) {
        let elapsed = self.elapsed.max(other.elapsed);
        self.add_sequential(other);
        self.elapsed = elapsed;
    }

    /// Adds the result of a later run. The elapsed time is the sum.
    pub(super) fn add_sequential(&mut self, other: Self) {
        // cannot fail, because both histograms have the same bounds
        let _ = self.latencies.add(&other.latencies);
        self.succeeded += other.succeeded;
        self.failed += other.failed;
        self.first_failure = self.first_failure.take().or(other.first_failure);
        self.elapsed += other.elapsed;
    }

    /// Successful requests per second.
    #[allow(
        clippy::cast_precision_loss,
        reason = "there are fewer than 2^52 requests"
    )]
    pub(super) fn rate(&self) -> f64 {
        let seconds = self.elapsed.as_secs_f64();
        if seconds > 0.0 {
            self.succeeded as f64 / seconds
        } else {
            0.0
        }
    }
}

/// The clients of a measurement. They connect anew for each run.
pub(super) struct Clients {
    target: Target,
    /// For each client, its server and the index of its next request.
    positions: Vec<(Route, usize)>,
}

struct LoadClient {
    connection: Connections,
    /// Index of the next request.
    next: usize,
}

impl Clients {
    pub(super) fn new(target: &Target, clients: u32) -> Self {
        let sequences = target.requests.len() / target.sequence;
        let first = |number| number * sequences / clients as usize * target.sequence;
        Self {
            target: target.clone(),
            positions: (0..clients as usize)
                .map(|number| (target.route.clone(), first(number)))
                .collect(),
        }
    }

    /// Connects, and then sends requests from all clients until one of the limits is reached.
    pub(super) async fn run(&mut self, time: Duration, requests: u64) -> Result<Sample, String> {
        let routes = self.positions.iter().map(|(route, _)| route.clone());
        let connections = try_join_all(routes.map(Connections::open))
            .await
            .map_err(|error| format!("cannot connect to {error}"))?;
        let limit = Arc::new(RunLimit::new(time, requests));
        let clients = connections.into_iter().zip(&self.positions);
        let tasks = clients.map(|(connection, &(_, next))| {
            let mut client = LoadClient { connection, next };
            let requests = self.target.requests.clone();
            let limit = limit.clone();
            tokio::spawn(async move {
                let sample = client.run(&requests, &limit).await;
                sample.map(|sample| (sample, client))
            })
        });
        let finished = join_all(tasks).await;
        let mut all = Sample::new()?;
        for (done, position) in finished.into_iter().zip(&mut self.positions) {
            let done = done.map_err(|error| format!("a client failed: {error}"))?;
            let (sample, client) = done?;
            all.add_parallel(sample);
            *position = (client.connection.route, client.next);
        }
        Ok(all)
    }
}

impl LoadClient {
    async fn run(&mut self, requests: &[Bytes], limit: &RunLimit) -> Result<Sample, String> {
        let mut sample = Sample::new()?;
        let begin = Instant::now();
        let mut now = begin;
        while limit.begin_request(now) {
            let response = self.connection.call(&requests[self.next]).await;
            self.next = (self.next + 1) % requests.len();
            let (status, body) =
                response.map_err(|error| format!("a connection failed: {error}"))?;
            let received = Instant::now();
            sample.count(received - now, status, body);
            now = received;
        }
        sample.elapsed = now - begin;
        Ok(sample)
    }
}

/// Sends each request once, with as many connections as the largest measurement has `clients`.
///
/// # Errors
/// A request failed.
pub(super) async fn send_once(target: &Target, clients: &[u32]) -> Result<(), String> {
    let next = Arc::new(AtomicUsize::new(0));
    let connections = clients.iter().copied().fold(CREATING_CLIENTS_MIN, u32::max);
    let clients = (0..connections).map(|_| {
        let Target {
            route, requests, ..
        } = target.clone();
        let next = next.clone();
        tokio::spawn(async move {
            let failed = |error: std::io::Error| format!("a connection failed: {error}");
            let mut connection = Connections::open(route).await.map_err(failed)?;
            while let Some(request) = requests.get(next.fetch_add(1, Ordering::Relaxed)) {
                let (status, body) = connection.call(request).await.map_err(failed)?;
                if !is_success(status) {
                    return Err(format!("creating objects: {}", excerpt(status, body)));
                }
            }
            Ok(())
        })
    });
    for done in join_all(clients).await {
        done.map_err(|error| format!("a client failed: {error}"))??;
    }
    Ok(())
}

pub(super) fn is_success(status: u16) -> bool {
    (200..300).contains(&status)
}

/// The status of a response, and its problem or its beginning.
fn excerpt(status: u16, body: &[u8]) -> String {
    format!(
        "{status} {}",
        String::from_utf8_lossy(&body[..body.len().min(EXCERPT_BYTES)])
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn run_is_limited_by_requests_and_time() {
        let limit = RunLimit::new(Duration::from_mins(1), 2);
        let now = Instant::now();
        assert!(limit.begin_request(now) && limit.begin_request(now) && !limit.begin_request(now));
        assert!(!RunLimit::new(Duration::ZERO, 2).begin_request(Instant::now()));
    }

    #[test]
    fn parallel_time_is_the_maximum_and_sequential_time_the_sum() {
        let sample = |ms: u64, status| {
            let mut sample = Sample::new().unwrap();
            sample.count(Duration::from_millis(ms), status, b"why");
            sample.elapsed = Duration::from_millis(ms);
            sample
        };
        let mut round = sample(100, 200);
        round.add_parallel(sample(300, 503));
        assert_eq!(
            (round.succeeded, round.failed, round.elapsed.as_millis()),
            (1, 1, 300)
        );
        assert_eq!(round.first_failure.as_deref(), Some("503 why"));
        round.add_sequential(sample(200, 200));
        assert_eq!(
            (
                round.succeeded,
                round.elapsed.as_millis(),
                round.latencies.len()
            ),
            (2, 500, 3)
        );
        assert!((round.rate() - 4.0).abs() < 1e-9);
    }
}
