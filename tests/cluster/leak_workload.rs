//! Clients whose work a leak would keep: timers, large values that are replaced and deleted, and an
//! event stream that reconnects all the time. The data that they leave is bounded, so whatever
//! grows is a leak.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use oprc_tests::{BackgroundLoad, Class, Events, Ingress, LoadStopped, brief, guests, within};
use rand::rngs::StdRng;
use rand::{Rng as _, RngCore as _, SeedableRng as _};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::indexed_objects::attempt;

const TIMER_OBJECTS: usize = 8;
const TIMER_DELAY_MS_MAX: u64 = 2_000;
const TIMER_PAUSE: Duration = Duration::from_millis(40);
const LARGE_OBJECTS: usize = 32;
const LARGE_BYTES: usize = 512 * 1024;
const LARGE_PAUSE: Duration = Duration::from_millis(100);
/// The reader closes each connection after this time.
const STREAM_TIME: Duration = Duration::from_millis(250);
const PATIENCE: Duration = Duration::from_mins(2);

/// The classes of these clients. A clone is the same one.
#[derive(Clone)]
pub(crate) struct SlowLoad {
    timers: Class,
    large: Class,
    reader: Arc<Mutex<Reader>>,
}

/// What the reader of the timers' events has seen, over all its connections.
#[derive(Default)]
struct Reader {
    last_id: Option<String>,
    versions: BTreeMap<String, u64>,
    connections: usize,
}

impl SlowLoad {
    pub(crate) async fn open(at: &impl Ingress) -> Self {
        let timers = Class::deploy(at, "Timers", guests::mailer(), "").await;
        let large = Class::deploy(at, "Large", guests::prober(), "").await;
        Self {
            timers,
            large,
            reader: Arc::default(),
        }
    }

    /// Starts the clients, until the load is stopped.
    pub(crate) fn load(&self, rng: &mut StdRng) -> BackgroundLoad {
        let mut load = BackgroundLoad::default();
        load.spawn(|over| {
            self.clone()
                .set_timers_until(over, StdRng::seed_from_u64(rng.random()))
        });
        load.spawn(|over| {
            self.clone()
                .write_large_until(over, StdRng::seed_from_u64(rng.random()))
        });
        let clients = self.clone();
        load.spawn(|over| async move {
            while !over.is_over() {
                clients.read_events().await;
            }
        });
        load
    }

    /// Deploys code that no host has compiled before, and runs it.
    pub(crate) async fn deploy_new_code(&self, generation: u32) {
        within(PATIENCE, "new code is deployed and runs", || async {
            let reply = self
                .large
                .redeploy(guests::prober_generation(generation), "")
                .await;
            assert!(reply.status < 300 || reply.status >= 500, "{reply:?}");
            let running = attempt(self.large.function("generation").json(&json!([]))).await?;
            (running.json() == guests::generation(generation)).then_some(())
        })
        .await;
    }

    /// Each call adds one to the field `sent`, and its timer adds one to `n`.
    async fn set_timers_until(self, over: LoadStopped, mut rng: StdRng) {
        while !over.is_over() {
            let object = self
                .timers
                .object(format!("t{}", rng.random_range(0..TIMER_OBJECTS)));
            let delay_ms = rng.random_range(1..=TIMER_DELAY_MS_MAX);
            let timer = json!([self.timers.name, object.id, "bump", "[]", delay_ms, null]);
            attempt(object.method("post").json(&timer)).await;
            sleep(TIMER_PAUSE).await;
        }
    }

    async fn write_large_until(self, over: LoadStopped, mut rng: StdRng) {
        while !over.is_over() {
            let object = self
                .large
                .object(format!("l{}", rng.random_range(0..LARGE_OBJECTS)));
            let write = if rng.random_bool(0.2) {
                object.delete()
            } else {
                object
                    .field("PUT", "value")
                    .octets(large_value(rng.random()))
            };
            attempt(write).await;
            sleep(LARGE_PAUSE).await;
        }
    }

    /// Reads events for a moment on a new connection. The versions of each object must continue
    /// without a hole.
    async fn read_events(&self) {
        let last_id = self.reader.lock().unwrap().last_id.clone();
        let since = if last_id.is_none() {
            "?since=oldest"
        } else {
            ""
        };
        let path = format!("/classes/{}/events{since}", self.timers.name);
        let Ok(mut events) = Events::try_watch(&self.timers.http, &path, last_id.as_deref()).await
        else {
            return sleep(STREAM_TIME).await;
        };
        let read = async {
            while let Some(block) = events.next().await.filter(|block| block.name != "end") {
                assert_eq!(block.name, "", "the stream has no gap: {block:?}");
                let (object, version, ..) = brief(&block.data);
                let before = self
                    .reader
                    .lock()
                    .unwrap()
                    .versions
                    .insert(object, version)
                    .unwrap_or(0);
                assert_eq!(version, before + 1, "{block:?}");
            }
        };
        let _ = timeout(STREAM_TIME, read).await;
        let mut reader = self.reader.lock().unwrap();
        reader.last_id = Some(events.last().to_owned());
        reader.connections += 1;
    }

    /// Checks, after the load was stopped, that each timer ran once, the reader got every event,
    /// and large values are whole.
    pub(crate) async fn check(&self) {
        let mut timers = 0;
        for number in 0..TIMER_OBJECTS {
            let object = self.timers.object(format!("t{number}"));
            let document = within(
                PATIENCE,
                &format!("all timers of {} have run", object.id),
                || async {
                    let document = attempt(self.timers.http.get(object.path()))
                        .await?
                        .expect(200)
                        .json();
                    let [sent, run] = ["sent", "n"].map(|field| document["fields"][field].as_u64());
                    assert!(run <= sent, "a timer ran twice: {document}");
                    (run == sent).then_some(document)
                },
            )
            .await;
            timers += document["fields"]["n"].as_u64().unwrap();
            within(PATIENCE, "the reader has all events", || async {
                if self
                    .reader
                    .lock()
                    .unwrap()
                    .versions
                    .get(&object.id)
                    .copied()
                    >= document["version"].as_u64()
                {
                    return Some(());
                }
                self.read_events().await;
                None
            })
            .await;
        }
        let values = self.check_large_values().await;
        let connections = self.reader.lock().unwrap().connections;
        println!(
            "{timers} timers ran once, {connections} streams missed nothing, {values} large values are whole"
        );
    }

    /// Returns the number of values.
    async fn check_large_values(&self) -> usize {
        let mut values = 0;
        for number in 0..LARGE_OBJECTS {
            let read = self
                .large
                .object(format!("l{number}"))
                .field("GET", "value");
            let reply = within(PATIENCE, "a large value is read", || attempt(read.clone())).await;
            if reply.status == 200 {
                let seed = u64::from_le_bytes(*reply.body.first_chunk().unwrap());
                assert!(reply.body == large_value(seed), "l{number} is damaged");
                values += 1;
            }
        }
        assert!(values > 0, "no large value was written");
        values
    }
}

/// Bytes that cannot be compressed, and that begin with their seed.
fn large_value(seed: u64) -> Bytes {
    let mut value = vec![0; LARGE_BYTES];
    StdRng::seed_from_u64(seed).fill_bytes(&mut value);
    value[..8].copy_from_slice(&seed.to_le_bytes());
    value.into()
}
