//! A workload that moves objects in several indexes, and the comparison of each index with the
//! objects.
//!
//! The comparison reads every possible object by its id, so it does not depend on an index. Queries
//! show only the leader's rows; `maintenance::check_replicas` compares the other replicas with
//! them.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use oprc_tests::{
    BackgroundLoad, Call, Class, Ingress, LoadStopped, Reply, encode, guests, within,
};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

const OBJECTS: usize = 200;
const CLIENTS: usize = 4;
/// The default pause of a client between two writes.
const PAUSE: Duration = Duration::from_millis(10);
/// Acknowledged writes between two deployments.
const WRITES_PER_DEPLOYMENT: usize = 200;
/// Less than there are objects, so that queries need their cursors.
const PAGE: usize = 50;
const PATIENCE: Duration = Duration::from_mins(2);

/// The fields of the objects that exist, by id.
type Objects = BTreeMap<String, Value>;

/// A class with three indexes. A clone is the same one.
#[derive(Clone)]
pub(crate) struct IndexedObjects {
    class: Class,
    pause: Duration,
    writes: Arc<AtomicUsize>,
    deployments: Arc<AtomicUsize>,
    latencies_us: Arc<Mutex<Vec<u64>>>,
}

impl IndexedObjects {
    pub(crate) async fn open(at: &impl Ingress) -> Self {
        let class = Class::deploy(at, "Indexed", guests::prober(), &manifest(0)).await;
        class.known().await;
        Self {
            class,
            pause: PAUSE,
            writes: Arc::default(),
            deployments: Arc::default(),
            latencies_us: Arc::default(),
        }
    }

    /// The same with this pause of a client between two writes.
    pub(crate) fn pause(self, pause: Duration) -> Self {
        Self { pause, ..self }
    }

    /// Starts clients that write and delete, and one that deploys, until the load is stopped.
    pub(crate) fn load(&self, rng: &mut StdRng) -> BackgroundLoad {
        let mut load = BackgroundLoad::default();
        for _ in 0..CLIENTS {
            let rng = StdRng::seed_from_u64(rng.random());
            load.spawn(|over| self.clone().write_until(over, rng));
        }
        load.spawn(|over| self.clone().deploy_until(over));
        load
    }

    async fn write_until(self, over: LoadStopped, mut rng: StdRng) {
        while !over.is_over() {
            let call = self.any_write(&mut rng);
            let begin = Instant::now();
            if attempt(call).await.is_some_and(|reply| reply.status != 404) {
                self.latencies_us
                    .lock()
                    .unwrap()
                    .push(begin.elapsed().as_micros() as u64);
                self.writes.fetch_add(1, Relaxed);
            }
            tokio::time::sleep(self.pause).await;
        }
    }

    fn any_write(&self, rng: &mut StdRng) -> Call {
        let object = self
            .class
            .object(format!("o{}", rng.random_range(0..OBJECTS)));
        let status = *["open", "done", "late"].choose(rng).unwrap();
        let due = rng.random_range(-50..50);
        let address = json!({ "city": format!("C{}", rng.random_range(0..5)) });
        match rng.random_range(0..10) {
            0..3 => object.put(&json!({ "status": status, "due": due, "address": address })),
            3 => object.patch(&json!({ "due": due })),
            4 => object.patch(&json!({ "status": status, "address": address })),
            5 => object.field(
                "DELETE",
                ["status", "due", "address", "n"].choose(rng).unwrap(),
            ),
            6 => object.delete(),
            _ => object
                .method("add")
                .json(&json!({ "by": rng.random_range(-3..=3) })),
        }
    }

    async fn deploy_until(self, over: LoadStopped) {
        let mut goal = 0;
        while !over.is_over() {
            if self.writes.load(Relaxed) >= goal {
                let number = self.deployments.fetch_add(1, Relaxed) + 1;
                let reply = self
                    .class
                    .redeploy(guests::prober(), &manifest(number))
                    .await;
                assert!(reply.status < 300 || reply.is_transient(), "{reply:?}");
                goal = self.writes.load(Relaxed) + WRITES_PER_DEPLOYMENT;
            }
            tokio::time::sleep(self.pause).await;
        }
    }

    /// Waits until this number of further writes were acknowledged.
    pub(crate) async fn progress(&self, more: usize) {
        let goal = self.writes.load(Relaxed) + more;
        within(
            PATIENCE,
            "writes to indexed objects are acknowledged",
            || async { (self.writes.load(Relaxed) >= goal).then_some(()) },
        )
        .await;
    }

    /// The durations of the writes that were acknowledged since the last call.
    pub(crate) fn take_latencies_us(&self) -> Vec<u64> {
        std::mem::take(&mut *self.latencies_us.lock().unwrap())
    }

    /// Compares each index with the objects, after the load was stopped.
    pub(crate) async fn check(&self) {
        let (objects, indexes) =
            within(PATIENCE, "indexes and objects are read", || self.read_all()).await;
        assert!(
            objects.len() > 10 && indexes.len() == 3,
            "too little to compare: {objects:?}, {indexes:?}"
        );
        for index in &indexes {
            index.compare(&objects);
        }
        println!(
            "the indexes agree with {} objects after {} writes and {} deployments",
            objects.len(),
            self.writes.load(Relaxed),
            self.deployments.load(Relaxed)
        );
    }

    /// `None` if a read failed, or if a write with an unknown outcome took effect meanwhile.
    async fn read_all(&self) -> Option<(Objects, Vec<IndexContent>)> {
        let objects = self.read_objects().await?;
        let class = self.read("").await?;
        let mut indexes = Vec::new();
        for index in class["indexes"].as_array().unwrap() {
            let fields = serde_json::from_value(index["fields"].clone()).unwrap();
            indexes.push(self.read_index(fields, &objects).await?);
        }
        (self.read_objects().await? == objects).then_some((objects, indexes))
    }

    async fn read_objects(&self) -> Option<Objects> {
        let mut objects = Objects::new();
        for number in 0..OBJECTS {
            let object = self.class.object(format!("o{number}"));
            let reply = attempt(self.class.http.get(object.path())).await?;
            if reply.status == 200 {
                objects.insert(object.id, reply.json()["fields"].take());
            }
        }
        Some(objects)
    }

    async fn read_index(&self, fields: Vec<String>, objects: &Objects) -> Option<IndexContent> {
        let query = format!("/objects?limit={PAGE}&order={}", encode(&fields.join(",")));
        let mut ids = Vec::new();
        let mut cursor = String::new();
        loop {
            let page = self.read(&format!("{query}{cursor}")).await?;
            ids.extend(
                page["items"]
                    .as_array()?
                    .iter()
                    .map(|item| item["id"].as_str().unwrap().to_owned()),
            );
            let Some(next) = page["next"].as_str() else {
                break;
            };
            assert!(
                ids.len() <= 2 * OBJECTS,
                "the pages of {fields:?} do not end: {ids:?}"
            );
            cursor = format!("&cursor={}", encode(next));
        }
        let mut counts = BTreeMap::new();
        for condition in counts_by_condition(objects, &fields[0]).into_keys() {
            let counted = self
                .read(&format!("/object-count?where={}", encode(&condition)))
                .await?;
            counts.insert(condition, counted["count"].as_u64().unwrap());
        }
        Some(IndexContent {
            fields,
            ids,
            counts,
        })
    }

    /// Reads a document below the class. `None` while an index is built, or if a late deployment
    /// has replaced it.
    async fn read(&self, path: &str) -> Option<Value> {
        let reply = self
            .class
            .http
            .get(format!("{}{path}", self.class.path()))
            .try_send()
            .await
            .ok()?;
        let is_replaced =
            reply.status == 400 && reply.json()["detail"].to_string().contains("no index");
        (!reply.is_transient() && !is_replaced).then(|| reply.expect(200).json())
    }
}

/// Two indexes stay for the whole run. Each deployment replaces the third one, so that faults also
/// strike its build.
fn manifest(deployment: usize) -> String {
    let changing = [&["address#/city"][..], &["-address#/city", "n"]][deployment % 2];
    let indexes = [
        ("by-status", &["status", "-due"][..]),
        ("by-n", &["n"]),
        ("by-city", changing),
    ];
    indexes
        .map(|(name, fields)| format!("[[class.index]]\nname = {name:?}\nfields = {fields:?}\n"))
        .concat()
}

/// Sends a request once. Returns a success or a 404, and `None` for an error that a fault explains.
pub(crate) async fn attempt(call: Call) -> Option<Reply> {
    let reply = call
        .header("x-request-timeout-ms", 3_000)
        .try_send()
        .await
        .ok()?;
    (!reply.is_transient()).then(|| {
        if reply.status == 404 {
            reply
        } else {
            reply.ok()
        }
    })
}

/// What queries have found in one index.
#[derive(Debug)]
struct IndexContent {
    /// The fields of the index, as in the manifest.
    fields: Vec<String>,
    /// The objects of all rows, in the order of the index.
    ids: Vec<String>,
    /// The number of rows that meet each condition on the first field.
    counts: BTreeMap<String, u64>,
}

impl IndexContent {
    fn compare(&self, objects: &Objects) {
        let fields = &self.fields;
        // The sort is stable, so objects with equal values stay in the order of their ids.
        let mut expected: Vec<String> = objects.keys().cloned().collect();
        expected.sort_by(|one, other| {
            let orders = fields
                .iter()
                .map(|field| order(field, &objects[one], &objects[other]));
            orders.fold(Ordering::Equal, Ordering::then)
        });
        assert_eq!(
            self.ids, expected,
            "the rows of {fields:?} differ from the objects {objects:?}"
        );
        assert_eq!(
            self.counts,
            counts_by_condition(objects, &fields[0]),
            "the counts of {fields:?} differ"
        );
    }
}

/// The value of an object for a field of an index, such as `-address#/city`.
fn value<'o>(field: &str, object: &'o Value) -> &'o Value {
    let pointer = format!("/{}", field.trim_start_matches('-').replace('#', ""));
    object.pointer(&pointer).unwrap_or(&Value::Null)
}

/// The order of two objects by one field: those without a value, then numbers, then texts.
fn order(field: &str, one: &Value, other: &Value) -> Ordering {
    let [one, other] = [one, other].map(|object| {
        let value = value(field, object);
        (value.as_str(), value.as_i64())
    });
    if field.starts_with('-') {
        other.cmp(&one)
    } else {
        one.cmp(&other)
    }
}

/// A condition for each value that a field has, with the number of objects that meet it.
fn counts_by_condition(objects: &Objects, field: &str) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for object in objects.values() {
        let condition = format!("{}={}", field.trim_start_matches('-'), value(field, object));
        *counts.entry(condition).or_default() += 1;
    }
    counts
}

/// What the comparison must never overlook.
mod comparison {
    use super::*;

    fn compare(change: impl FnOnce(&mut IndexContent)) {
        let objects =
            json!({ "a": { "s": "x", "n": 1 }, "b": { "s": "x", "n": 2 }, "c": { "n": 0 } });
        let mut index = IndexContent {
            fields: ["s", "-n"].map(str::to_owned).into(),
            ids: ["c", "b", "a"].map(str::to_owned).into(),
            counts: [("s=\"x\"".to_owned(), 2), ("s=null".to_owned(), 1)].into(),
        };
        change(&mut index);
        index.compare(&serde_json::from_value(objects).unwrap());
    }

    #[test]
    fn right_index_passes() {
        compare(|_| {});
    }

    #[test]
    #[should_panic(expected = "the rows of")]
    fn missing_row_is_found() {
        compare(|index| index.ids.truncate(2));
    }

    #[test]
    #[should_panic(expected = "the rows of")]
    fn row_with_an_old_value_is_found() {
        compare(|index| index.ids.swap(1, 2));
    }

    #[test]
    #[should_panic(expected = "the counts of")]
    fn row_that_only_counts_see_is_found() {
        compare(|index| index.counts.values_mut().for_each(|count| *count += 1));
    }
}
