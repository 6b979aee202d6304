//! Timers that each run once, and a reader of their events that reconnects all the time and misses
//! none.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use oprc_tests::{BackgroundLoad, Class, Events, Ingress, LoadStopped, brief, guests, within};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::clients::{PATIENCE, Progress, RETRY_PAUSE, answer, paced};
use crate::indexed_objects::attempt;

const OBJECTS: usize = 8;
const DELAY_MS_MAX: u64 = 2_000;
const PAUSE: Duration = Duration::from_millis(400);
/// The reader closes each connection after this time.
const STREAM_TIME: Duration = Duration::from_secs(1);

/// The class with the timers. Clones share it.
#[derive(Clone)]
pub(super) struct Timers {
    class: Class,
    acknowledged: Progress,
    events: Progress,
    reader: Arc<Mutex<Reader>>,
}

/// What the reader has seen, over all its connections.
#[derive(Default)]
struct Reader {
    last_id: Option<String>,
    versions: BTreeMap<String, u64>,
    connections: usize,
}

impl Timers {
    pub(super) async fn open(at: &impl Ingress) -> Self {
        Self {
            class: Class::deploy(at, "Timers", guests::mailer(), "").await,
            acknowledged: Progress::default(),
            events: Progress::default(),
            reader: Arc::default(),
        }
    }

    /// Starts the clients, until the load is stopped.
    pub(super) fn load(&self, rng: &mut StdRng) -> BackgroundLoad {
        let mut load = BackgroundLoad::default();
        let rng = StdRng::seed_from_u64(rng.random());
        load.spawn(|over| self.clone().set_until(over, rng));
        let timers = self.clone();
        load.spawn(|over| async move {
            while !over.is_over() {
                timers.read_events().await;
            }
        });
        load
    }

    pub(super) async fn progress(&self) {
        let goal = self.acknowledged.count() + OBJECTS;
        self.acknowledged.reaches(goal, "timers are set").await;
        self.events.advances("an event arrives").await;
    }

    /// Each call adds one to the field `sent`, and its timer adds one to `n`.
    async fn set_until(self, over: LoadStopped, mut rng: StdRng) {
        while !over.is_over() {
            let number = self.acknowledged.count() % OBJECTS;
            let object = self.class.object(format!("t{number}"));
            let delay_ms = rng.random_range(1..=DELAY_MS_MAX);
            let timer = json!([self.class.name, object.id, "bump", "[]", delay_ms, null]);
            if attempt(object.method("post").json(&timer)).await.is_some() {
                self.acknowledged.add(1);
            }
            sleep(paced(PAUSE)).await;
        }
    }

    /// Reads events for a moment on a new connection. The versions of each object must continue
    /// without a hole.
    async fn read_events(&self) {
        let last_id = self.reader.lock().unwrap().last_id.clone();
        let since = last_id.as_ref().map_or("?since=oldest", |_| "");
        let path = format!("/classes/{}/events{since}", self.class.name);
        let opened = Events::try_watch(&self.class.http, &path, last_id.as_deref()).await;
        let Ok(mut events) = opened else {
            return sleep(RETRY_PAUSE).await;
        };

        let read = async {
            while let Some(block) = events.next().await.filter(|block| block.name != "end") {
                assert_eq!(block.name, "", "the stream has no gap: {block:?}");
                let (object, version, ..) = brief(&block.data);
                let before = self.reader.lock().unwrap().versions.insert(object, version);
                assert_eq!(version, before.unwrap_or(0) + 1, "{block:?}");
                self.events.add(1);
            }
        };
        let _ = timeout(STREAM_TIME, read).await;

        let mut reader = self.reader.lock().unwrap();
        reader.last_id = Some(events.last().to_owned());
        reader.connections += 1;
    }

    /// Checks, after the load was stopped, that each timer ran once and the reader got every event.
    pub(super) async fn check(&self) {
        let commits = self.check_each_ran_once().await;
        within(PATIENCE, "the reader has all events", || async {
            self.read_events().await;
            (self.events.count() >= commits).then_some(())
        })
        .await;

        let timers = self.acknowledged.count();
        let connections = self.reader.lock().unwrap().connections;
        println!("{timers} timers ran once, {connections} streams missed nothing");
    }

    /// Waits until all timers have run, and returns the number of commits of their objects.
    pub(super) async fn check_each_ran_once(&self) -> usize {
        let mut commits = 0;
        for number in 0..OBJECTS {
            let path = self.class.object(format!("t{number}")).path();
            let what = format!("all timers of {path} have run");
            let read = self.class.http.get(path);
            let version = within(PATIENCE, &what, || async {
                let document = answer(&read).await.expect(200).json();
                let [sent, run] = ["sent", "n"].map(|field| document["fields"][field].as_u64());
                assert!(run <= sent, "a timer ran twice: {document}");
                document["version"].as_u64().filter(|_| run == sent)
            })
            .await;
            commits += version as usize;
        }
        commits
    }
}
