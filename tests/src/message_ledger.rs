//! Records the writes of clients during faults: attempted, acknowledged, or rejected as `not-run`.
//! Then compares them with the stored objects.
//!
//! Each attempt has a unique token. `append` stores the token as a field and increments a count in
//! the same turn. If count, version and number of tokens agree, the object has each token once. The
//! check detects tokens that no client sent, acknowledged tokens that are missing, and stored
//! tokens whose sender got `not-run`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    BackgroundLoad, Class, ConnectionLost, Http, Ingress, Reply, encode, eventually, guests, tag,
    within,
};

/// The number of objects, chosen so that some leaders have several and some have none.
const OBJECTS: usize = 6;

/// The default timeout of an append, in milliseconds.
const DEADLINE_MS: u64 = 2_000;

/// How long appends may keep failing while the cluster recovers.
const PROGRESS_PATIENCE: Duration = Duration::from_mins(2);

/// The attempts and responses for one object.
#[derive(Default)]
struct Known {
    attempted: BTreeSet<String>,
    acknowledged: BTreeSet<String>,
    not_run: BTreeSet<String>,
}

/// The record of attempted writes. Clones share it.
#[derive(Clone)]
pub struct Ledger {
    /// The cluster in which it was opened.
    cluster: Value,
    /// The class whose objects are written.
    pub class: Class,
    deadline_ms: u64,
    pause: Duration,
    book: Arc<[Mutex<Known>; OBJECTS]>,
    rounds: Arc<AtomicUsize>,
}

impl Ledger {
    /// Deploys a class for a new ledger.
    pub async fn open(at: &impl Ingress) -> Self {
        let class = Class::deploy(at, "Ledger", guests::prober(), "").await;
        let cluster = cluster(&class).await;
        Self {
            cluster,
            class,
            deadline_ms: DEADLINE_MS,
            pause: Duration::from_millis(1),
            book: Arc::default(),
            rounds: Arc::default(),
        }
    }

    /// The same with a timeout for appends, in milliseconds.
    #[must_use]
    pub fn deadline_ms(mut self, ms: u64) -> Self {
        self.deadline_ms = ms;
        self
    }

    /// The same with this pause of a client after each append.
    #[must_use]
    pub fn pause(self, pause: Duration) -> Self {
        Self { pause, ..self }
    }

    /// Starts clients that append until the load is stopped, also after failed calls.
    pub fn load(&self, http: &Http, clients: usize) -> BackgroundLoad {
        let round = self.rounds.fetch_add(1, Ordering::SeqCst);
        let mut load = BackgroundLoad::default();
        for client in 0..clients {
            let ledger = Self {
                class: self.class.through(http),
                ..self.clone()
            };
            load.spawn(|over| async move {
                // The test can kill the gateway and stop the load before the first answer.
                eventually("the gateway knows the class", || async {
                    (over.is_over() || ledger.class.is_known().await).then_some(())
                })
                .await;
                for attempt in 0.. {
                    if over.is_over() {
                        return;
                    }
                    ledger
                        .append(
                            (client + attempt) % OBJECTS,
                            format!("{round}-{client}-{attempt}"),
                        )
                        .await;
                }
            });
        }
        load
    }

    async fn append(&self, number: usize, token: String) {
        self.book[number]
            .lock()
            .unwrap()
            .attempted
            .insert(token.clone());
        let call = self
            .class
            .object(format!("o{number}"))
            .method("append")
            .json(&json!({ "token": token }));
        let answer = call
            .header("x-request-timeout-ms", self.deadline_ms)
            .try_send()
            .await;
        self.book[number].lock().unwrap().note(token, answer);
        tokio::time::sleep(self.pause).await;
    }

    /// How many appends were acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        self.book
            .iter()
            .map(|known| known.lock().unwrap().acknowledged.len())
            .sum()
    }

    /// The number of appends that were rejected as `not-run`.
    pub fn refused(&self) -> usize {
        self.book
            .iter()
            .map(|known| known.lock().unwrap().not_run.len())
            .sum()
    }

    /// The number of appends with an unknown outcome.
    pub fn unknown(&self) -> usize {
        let count =
            |known: &Known| known.attempted.len() - known.acknowledged.len() - known.not_run.len();
        self.book
            .iter()
            .map(|known| count(&known.lock().unwrap()))
            .sum()
    }

    /// Waits until this number of further appends were acknowledged.
    ///
    /// # Panics
    /// If they are not.
    pub async fn progress(&self, more: usize) {
        let goal = self.acknowledged() + more;
        within(PROGRESS_PATIENCE, "appends are acknowledged", || async {
            (self.acknowledged() >= goal).then_some(())
        })
        .await;
    }

    /// Accepts that the cluster has a new id since `oprc cluster recover`.
    pub async fn accept_recovered_cluster(&mut self) {
        self.cluster = cluster(&self.class).await;
    }

    /// Compares every object with the records. The cluster must be the one in which the ledger was
    /// opened.
    ///
    /// # Panics
    /// If they differ.
    pub async fn check(&self) {
        assert_eq!(
            cluster(&self.class).await,
            self.cluster,
            "another cluster than when the ledger was opened"
        );
        for (number, known) in self.book.iter().enumerate() {
            let (fields, version) = contents(&self.class, &format!("o{number}")).await;
            known.lock().unwrap().compare(number, &fields, version);
        }
    }
}

impl Known {
    fn note(&mut self, token: String, answer: Result<Reply, ConnectionLost>) {
        match answer {
            Ok(reply) if reply.status == 200 => drop(self.acknowledged.insert(token)),
            Ok(reply) => {
                assert!(reply.is_transient(), "{reply:?}");
                if reply.json()["outcome"] == "not-run" {
                    self.not_run.insert(token);
                }
            }
            // no response, so the outcome is unknown
            Err(ConnectionLost(_)) => {}
        }
    }

    fn compare(&self, number: usize, fields: &BTreeMap<String, Value>, version: u64) {
        let tokens: BTreeSet<String> = fields
            .keys()
            .filter_map(|key| key.strip_prefix("t/"))
            .map(str::to_owned)
            .collect();
        let lost: Vec<_> = self.acknowledged.difference(&tokens).collect();
        assert!(
            lost.is_empty(),
            "o{number}: acknowledged and lost: {lost:?}"
        );
        let made_up: Vec<_> = tokens.difference(&self.attempted).collect();
        assert!(made_up.is_empty(), "o{number}: no client sent {made_up:?}");
        let ran: Vec<_> = tokens.intersection(&self.not_run).collect();
        assert!(
            ran.is_empty(),
            "o{number}: stored although rejected as not-run: {ran:?}"
        );
        let count = fields.get("n").map_or(0, |n| n.as_u64().unwrap());
        assert_eq!(
            count,
            tokens.len() as u64,
            "o{number}: an append took effect twice, or by half"
        );
        assert_eq!(
            version,
            tokens.len() as u64,
            "o{number}: a version is one commit"
        );
    }
}

/// The id of the cluster.
async fn cluster(class: &Class) -> Value {
    let mut cluster = class
        .http
        .get("/api/v1/cluster")
        .send()
        .await
        .expect(200)
        .json();
    let id = cluster["id"].take();
    assert!(
        id.is_string(),
        "a cluster that serves was founded: {cluster}"
    );
    id
}

/// The fields and the version of an object. A missing object has no fields and version 0.
async fn contents(class: &Class, id: &str) -> (BTreeMap<String, Value>, u64) {
    let mut fields = BTreeMap::new();
    let mut cursor = String::new();
    loop {
        let path = format!("{}/objects/{id}/fields?limit=1000{cursor}", class.path());
        let reply = class.http.get(path).send().await;
        if reply.status == 404 {
            // the class must exist; otherwise this is another server, or one that lost all its data
            let detail = reply.json()["detail"].to_string();
            assert!(!detail.contains("not deployed"), "{reply:?}");
            return (fields, 0);
        }
        reply.clone().expect(200);
        let page = reply.json();
        for item in page["items"].as_array().unwrap() {
            fields.insert(
                item["key"].as_str().unwrap().to_owned(),
                item["value"].clone(),
            );
        }
        match page["next"].as_str() {
            Some(next) => cursor = format!("&cursor={}", encode(next)),
            None => return (fields, tag(&reply.etag()).1),
        }
    }
}

/// Tests of the comparison: each kind of anomaly is detected.
#[cfg(test)]
mod comparison {
    use super::*;

    fn compare(change: impl FnOnce(&mut Known, &mut BTreeMap<String, Value>, &mut u64)) {
        let set = |tokens: &[&str]| tokens.iter().map(|token| (*token).to_owned()).collect();
        let mut known = Known {
            attempted: set(&["a", "b", "c"]),
            acknowledged: set(&["a"]),
            not_run: set(&["c"]),
        };
        let mut fields = BTreeMap::from(["t/a", "t/b"].map(|key| (key.to_owned(), json!(1))));
        fields.insert("n".to_owned(), json!(2));
        let mut version = 2;
        change(&mut known, &mut fields, &mut version);
        known.compare(0, &fields, version);
    }

    #[test]
    fn correct_history_passes() {
        compare(|_, _, _| {});
    }

    #[test]
    #[should_panic(expected = "acknowledged and lost")]
    fn a_lost_append() {
        compare(|known, _, _| assert!(known.acknowledged.insert("c".to_owned())));
    }

    #[test]
    #[should_panic(expected = "no client sent")]
    fn an_invented_append() {
        compare(|known, _, _| assert!(known.attempted.remove("b")));
    }

    #[test]
    #[should_panic(expected = "rejected as not-run")]
    fn stored_append_that_was_reported_as_not_run() {
        compare(|known, _, _| assert!(known.not_run.insert("b".to_owned())));
    }

    #[test]
    #[should_panic(expected = "took effect twice")]
    fn an_append_that_counted_twice() {
        compare(|_, fields, _| drop(fields.insert("n".to_owned(), json!(3))));
    }

    #[test]
    #[should_panic(expected = "a version is one commit")]
    fn a_commit_too_many() {
        compare(|_, _, version| *version = 3);
    }
}
