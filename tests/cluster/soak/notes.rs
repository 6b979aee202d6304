//! Calls with idempotency keys, and live methods. A client appends the numbers from 0 on to a list,
//! so a lost or repeated call shows in every later state. A subscriber on each gateway watches it.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::{SinkExt as _, StreamExt as _};
use oprc_tests::{BackgroundLoad, Http, LoadStopped, Object};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;

use super::clients::{Progress, RETRY_PAUSE, answer, call, keyed, paced};

const PAUSE: Duration = Duration::from_millis(700);
/// One call in this many is sent again after its response, as if that had been lost.
const CALLS_PER_REPETITION: usize = 4;

/// The durations of calls in microseconds, with their retries.
pub(super) type Latencies = Arc<Mutex<Vec<u64>>>;

/// One list with its clients.
pub(super) struct Notes {
    object: Object,
    acknowledged: Progress,
    /// The length of the last result of each subscriber.
    seen: Vec<Progress>,
    subscribers: JoinSet<()>,
}

impl Notes {
    /// Adds the writer to `load`. The subscribers run until [`Self::check`].
    pub(super) fn start(
        object: Object,
        gateways: &[Http],
        latencies: Latencies,
        load: &mut BackgroundLoad,
    ) -> Self {
        let acknowledged = Progress::default();
        load.spawn(|over| append_until(over, object.clone(), acknowledged.clone(), latencies));

        let mut seen = Vec::new();
        let mut subscribers = JoinSet::new();
        for http in gateways {
            let watched = object.class.through(http).object(&object.id);
            let length = Progress::default();
            seen.push(length.clone());
            subscribers.spawn(async move {
                loop {
                    subscribe(&watched, &length).await;
                    sleep(RETRY_PAUSE).await;
                }
            });
        }
        Self {
            object,
            acknowledged,
            seen,
            subscribers,
        }
    }

    /// The number of acknowledged notes.
    pub(super) fn count(&self) -> usize {
        self.acknowledged.count()
    }

    /// Waits until a further note is acknowledged.
    pub(super) async fn progress(&self) {
        self.acknowledged.advances("a note is appended").await;
    }

    /// Waits until all subscribers have a result with `count` notes.
    pub(super) async fn seen_by_all(&self, count: usize) {
        for (gateway, seen) in self.seen.iter().enumerate() {
            let path = self.object.path();
            let what = format!("the subscriber at gateway {gateway} has {count} notes of {path}");
            seen.reaches(count, &what).await;
        }
    }

    /// Reads and checks the list, and returns its length.
    pub(super) async fn stored(&self) -> usize {
        let list = call(&self.object, "notes", json!([])).await.json();
        checked_length(&self.object, &list)
    }

    /// Checks, after the writer was stopped, that the object and all subscribers have all notes.
    pub(super) async fn check(&mut self) {
        assert_eq!(self.stored().await, self.count(), "{}", self.object.path());
        self.seen_by_all(self.count()).await;

        let ended = self.subscribers.try_join_next();
        assert!(ended.is_none(), "a subscriber has failed: {ended:?}");
        self.subscribers.shutdown().await;
    }
}

async fn append_until(over: LoadStopped, object: Object, done: Progress, latencies: Latencies) {
    while !over.is_over() {
        let text = done.count().to_string();
        let request = keyed(&object, "note", &json!([text]));
        let begin = Instant::now();
        let reply = answer(&request).await.ok();
        let latency_us = begin.elapsed().as_micros() as u64;
        latencies.lock().unwrap().push(latency_us);
        assert_eq!(reply.json(), text);
        done.add(1);

        if done.count().is_multiple_of(CALLS_PER_REPETITION) {
            let again = answer(&request).await.ok();
            assert_eq!(again.json(), text);
            assert_eq!(again.version(), reply.version(), "{again:?}");
        }
        sleep(paced(PAUSE)).await;
    }
}

/// Checks results until the connection breaks, or the gateway asks for a new subscription. It has
/// no timeout, because a new subscription would hide one that has silently stopped.
async fn subscribe(object: &Object, seen: &Progress) -> Option<()> {
    let address = object.class.http.address();
    let stream = TcpStream::connect(address).await.ok()?;
    let url = format!("ws://{address}/api/v1/ws");
    let mut handshake = url.into_client_request().unwrap();
    let bearer = object.class.http.authorization().unwrap().parse().unwrap();
    handshake.headers_mut().insert("authorization", bearer);
    let (mut socket, _) = client_async(handshake, stream).await.ok()?;

    let live = json!({ "class": object.class.name, "object": object.id, "method": "notes" });
    let request = json!({ "id": "notes", "live": live }).to_string();
    socket.send(Message::Text(request.into())).await.ok()?;

    loop {
        let Message::Text(text) = socket.next().await?.ok()? else {
            continue;
        };
        let message: Value = serde_json::from_str(&text).unwrap();
        let assert_transient = |problem: &Value| {
            let is_transient = matches!(problem["status"].as_u64(), Some(429 | 503 | 504));
            assert!(is_transient, "{}: {message}", object.path());
        };
        match message["event"].as_str() {
            Some("result") => {
                let length = checked_length(object, &message["data"]["result"]);
                let before = seen.count();
                assert!(length >= before, "after {before} notes came {message}");
                seen.add(length - before);
            }
            Some("failure") => assert_transient(&message["data"]),
            _ => {
                assert_transient(&message["error"]);
                return None;
            }
        }
    }
}

/// The length of a list, which must have each number from 0 on once.
fn checked_length(object: &Object, list: &Value) -> usize {
    let length = list.as_array().unwrap().len();
    let expected: Value = (0..length).map(|number| number.to_string()).collect();
    assert_eq!(*list, expected, "{}", object.path());
    length
}
