//! What the clients of all workloads share: their pace, their retries, and their count of work.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use oprc_tests::{Call, Object, Reply, unique, within};
use serde_json::Value;
use tokio::time::sleep;

pub(super) const PATIENCE: Duration = Duration::from_mins(2);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The pause of a client, divided by the factor `OPRC_SOAK_LOAD`.
pub(super) fn paced(pause: Duration) -> Duration {
    static LOAD: LazyLock<f64> = LazyLock::new(|| {
        let text = std::env::var("OPRC_SOAK_LOAD");
        text.map_or(1.0, |text| text.parse().expect("the load is a number"))
    });
    pause.div_f64(*LOAD)
}

/// Repeats a request until it gets a response that no fault explains.
pub(super) async fn answer(request: &Call) -> Reply {
    let end = Instant::now() + PATIENCE;
    loop {
        match request.clone().try_send().await {
            Ok(reply) if !reply.is_transient() => return reply,
            failure => assert!(Instant::now() < end, "it keeps failing: {failure:?}"),
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// A call with a new idempotency key.
pub(super) fn keyed(object: &Object, method: &str, arguments: &Value) -> Call {
    let request = object.method(method).json(arguments);
    request.header("idempotency-key", unique("soak"))
}

/// Calls a method that must succeed, and take effect once.
pub(super) async fn call(object: &Object, method: &str, arguments: Value) -> Reply {
    answer(&keyed(object, method, &arguments)).await.ok()
}

/// Counts finished work. Clones share the count.
#[derive(Clone, Default)]
pub(super) struct Progress(Arc<AtomicUsize>);

impl Progress {
    pub(super) fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }

    pub(super) fn add(&self, more: usize) {
        self.0.fetch_add(more, Ordering::SeqCst);
    }

    /// Waits until the count is at least `goal`.
    pub(super) async fn reaches(&self, goal: usize, what: &str) {
        let is_reached = || async { (self.count() >= goal).then_some(()) };
        within(PATIENCE, what, is_reached).await;
    }

    /// Waits until the count has grown.
    pub(super) async fn advances(&self, what: &str) {
        self.reaches(self.count() + 1, what).await;
    }
}
