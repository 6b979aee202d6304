//! Clients that read, add and compare-and-set by every access path. They record their operations in
//! a [`History`], which is then checked for linearizability.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

use crate::linearizability::{Action, History, Outcome, Pending, Seen, State};
use crate::{
    BackgroundLoad, Class, ConnectionLost, Http, Ingress, LoadStopped, Reply, guests, tag, within,
};

/// Every object's state when its history begins.
const START: State = State {
    value: 0,
    version: 1,
};

/// How long operations may keep failing while the cluster recovers.
const PATIENCE: Duration = Duration::from_mins(2);

/// The deadline of each operation.
const TIMEOUT_MS: u64 = 2_000;

/// The number of the client that makes the final reads.
const LAST: u32 = u32::MAX;

/// How an object is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessPath {
    /// Through a read-only method.
    Method,
    /// As a whole object.
    Object,
    /// As a single field.
    Field,
}

/// The consistency level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    /// The default: the leader's lease.
    Lease,
    /// Confirmed by a round trip to a quorum.
    Linearizable,
    /// From any replica, without a check.
    Stale,
}

impl Consistency {
    /// The query of the URL.
    pub fn query(self) -> &'static str {
        match self {
            Self::Lease => "?consistency=lease",
            Self::Linearizable => "?consistency=linearizable",
            Self::Stale => "?consistency=stale",
        }
    }
}

/// A set of register objects with their history. Clones share both.
#[derive(Clone)]
pub struct Registers {
    class: Class,
    /// The objects' ids, each with the incarnation that it must keep.
    objects: BTreeMap<String, u64>,
    history: History,
    reads: Vec<Consistency>,
    pause_ms_max: u64,
}

impl Registers {
    /// Deploys a class and creates `objects` objects of it.
    pub async fn open(at: &impl Ingress, objects: usize) -> Self {
        let class = Class::deploy(at, "Register", guests::prober(), "readonly = [\"value\"]").await;
        let mut ids = BTreeMap::new();
        for number in 0..objects {
            let object = class.object(format!("r{number}"));
            let created = object
                .put(&json!({ "n": START.value }))
                .header("if-none-match", "*")
                .send()
                .await;
            let (incarnation, version) = tag(&created.expect(201).etag());
            assert_eq!(version, START.version);
            ids.insert(object.id, incarnation);
        }
        Self {
            class,
            objects: ids,
            history: History::default(),
            reads: vec![Consistency::Lease],
            pause_ms_max: 5,
        }
    }

    /// The consistency levels of reads, in turn; only the lease by default.
    #[must_use]
    pub fn reads(mut self, reads: &[Consistency]) -> Self {
        self.reads = reads.to_vec();
        self
    }

    /// The longest pause of a client between two operations.
    #[must_use]
    pub fn pause_ms_max(mut self, ms: u64) -> Self {
        self.pause_ms_max = ms;
        self
    }

    /// The objects' class.
    pub fn class(&self) -> &Class {
        &self.class
    }

    /// The objects' ids.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.objects.keys().map(String::as_str)
    }

    /// The same objects and history through another gateway.
    #[must_use]
    pub fn through(&self, http: &Http) -> Self {
        Self {
            class: self.class.through(http),
            ..self.clone()
        }
    }

    /// Starts `clients` clients, spread over `gateways`, until the load is stopped.
    pub async fn load(&self, gateways: &[Http], clients: u32, rng: &mut StdRng) -> BackgroundLoad {
        for http in gateways {
            self.class.through(http).known().await;
        }
        let mut load = BackgroundLoad::default();
        for number in 0..clients {
            let registers = self.through(&gateways[number as usize % gateways.len()]);
            let client = Client {
                number,
                versions: self
                    .objects
                    .keys()
                    .map(|id| (id.clone(), START.version))
                    .collect(),
                rng: StdRng::seed_from_u64(rng.random()),
                registers,
            };
            load.spawn(|over| client.run(over));
        }
        load
    }

    /// How many operations succeeded so far.
    pub fn done(&self) -> usize {
        self.history
            .count(|outcome| matches!(outcome, Outcome::Done(_)))
    }

    /// Waits until this number of further operations succeeded.
    ///
    /// # Panics
    /// If they do not.
    pub async fn progress(&self, more: usize) {
        let goal = self.done() + more;
        within(PATIENCE, "operations succeed", || async {
            (self.done() >= goal).then_some(())
        })
        .await;
    }

    /// Reads every object once more, and checks the whole history.
    ///
    /// # Panics
    /// If an object cannot be read, or the history is not linearizable.
    pub async fn check(&self) {
        for id in self.ids() {
            within(PATIENCE, "every object can be read", || {
                self.read(LAST, id, AccessPath::Object, Consistency::Lease)
            })
            .await;
        }
        let unknown = self.history.count(|outcome| *outcome == Outcome::Unknown);
        println!(
            "{} operations, {} done, {unknown} of unknown outcome",
            self.history.len(),
            self.done()
        );
        self.history.check(START);
    }

    /// Reads an object, and returns its version if a response came. A stale read may return a state
    /// from before the history began; such a read is not recorded.
    pub async fn read(
        &self,
        client: u32,
        id: &str,
        way: AccessPath,
        consistency: Consistency,
    ) -> Option<u64> {
        let pending = self.history.invoke(client, id, Action::Read);
        let pending = if consistency == Consistency::Stale {
            pending.at_any_time_before()
        } else {
            pending
        };
        let object = self.class.object(id);
        let query = consistency.query();
        let call = match way {
            AccessPath::Method => self
                .class
                .http
                .post(format!("{}/invoke/value{query}", object.path()))
                .json(&json!({})),
            AccessPath::Object => self.class.http.get(format!("{}{query}", object.path())),
            AccessPath::Field => self
                .class
                .http
                .get(format!("{}/fields/n{query}", object.path())),
        };
        match call
            .header("x-request-timeout-ms", TIMEOUT_MS)
            .try_send()
            .await
        {
            Ok(reply) if reply.status == 200 => {
                let version = match way {
                    AccessPath::Method => reply.version(),
                    AccessPath::Object | AccessPath::Field => self.version(id, &reply.etag()),
                };
                let value = match way {
                    AccessPath::Method => reply.json(),
                    AccessPath::Object => reply.json()["fields"]["n"].take(),
                    AccessPath::Field => reply.bytes_as_json(),
                };
                if consistency == Consistency::Stale && version < START.version {
                    pending.end(Outcome::Failed);
                    return None;
                }
                Some(done(pending, value.as_i64(), version))
            }
            Ok(reply) if reply.status == 404 && consistency == Consistency::Stale => {
                pending.end(Outcome::Failed);
                None
            }
            // the object was created before the history began and is never deleted, so it must
            // exist
            Ok(reply) if reply.status == 404 => Some(done(pending, None, 0)),
            // a failed read adds no information
            answer => {
                let _ = failure(answer);
                pending.end(Outcome::Failed);
                None
            }
        }
    }

    /// Adds one, and returns the new version if it succeeded.
    pub async fn add(&self, client: u32, id: &str) -> Option<u64> {
        let pending = self.history.invoke(client, id, Action::Add(1));
        let call = self
            .class
            .object(id)
            .method("add")
            .json(&json!({ "by": 1 }));
        match call
            .header("x-request-timeout-ms", TIMEOUT_MS)
            .try_send()
            .await
        {
            Ok(reply) if reply.status == 200 => {
                Some(done(pending, reply.json().as_i64(), reply.version()))
            }
            answer => {
                pending.end(failure(answer));
                None
            }
        }
    }

    /// Sets an object that is still at `version`, and returns the new version if it succeeded.
    pub async fn set(&self, client: u32, id: &str, version: u64, value: i64) -> Option<u64> {
        let pending = self
            .history
            .invoke(client, id, Action::CompareAndSet { version, value });
        let etag = format!("\"{}.{version}\"", self.objects[id]);
        let call = self
            .class
            .object(id)
            .patch(&json!({ "n": value }))
            .header("if-match", etag);
        match call
            .header("x-request-timeout-ms", TIMEOUT_MS)
            .try_send()
            .await
        {
            Ok(reply) if reply.status == 200 => {
                Some(done(pending, Some(value), self.version(id, &reply.etag())))
            }
            answer => {
                pending.end(failure(answer));
                None
            }
        }
    }

    /// The version in an object's `ETag`. Checks that the incarnation is still the original one.
    fn version(&self, id: &str, etag: &str) -> u64 {
        let (incarnation, version) = tag(etag);
        assert_eq!(
            incarnation, self.objects[id],
            "{id} was created again: {etag}"
        );
        version
    }
}

fn done(pending: Pending, value: Option<i64>, version: u64) -> u64 {
    pending.end(Outcome::Done(Seen {
        value,
        version: Some(version),
    }));
    version
}

/// The outcome of a write whose response is an error.
fn failure(answer: Result<Reply, ConnectionLost>) -> Outcome {
    match answer {
        Err(ConnectionLost(_)) => Outcome::Unknown,
        Ok(reply) if reply.status == 412 => Outcome::Mismatch,
        Ok(reply) => {
            assert!(reply.is_transient(), "{reply:?}");
            let certain = reply.status == 429 || reply.json()["outcome"] == "not-run";
            if certain {
                Outcome::Failed
            } else {
                Outcome::Unknown
            }
        }
    }
}

/// A client with one operation at a time.
struct Client {
    number: u32,
    /// The version of each object as last seen.
    versions: BTreeMap<String, u64>,
    rng: StdRng,
    registers: Registers,
}

impl Client {
    async fn run(mut self, over: LoadStopped) {
        let ids: Vec<String> = self.versions.keys().cloned().collect();
        while !over.is_over() {
            let id = &ids[self.rng.random_range(0..ids.len())];
            let seen = match self.rng.random_range(0..10) {
                0..5 => {
                    let way = [AccessPath::Method, AccessPath::Object, AccessPath::Field]
                        [self.rng.random_range(0..3)];
                    let reads = &self.registers.reads;
                    let consistency = reads[self.rng.random_range(0..reads.len())];
                    let seen = self.registers.read(self.number, id, way, consistency).await;
                    seen.filter(|_| consistency != Consistency::Stale)
                }
                5..8 => self.registers.add(self.number, id).await,
                _ => {
                    let value = self.rng.random_range(-1_000_000_000..1_000_000_000);
                    self.registers
                        .set(self.number, id, self.versions[id], value)
                        .await
                }
            };
            if let Some(version) = seen {
                self.versions.insert(id.clone(), version);
            }
            // a rejected client waits a little longer
            let pause_ms = self.rng.random_range(
                0..=if seen.is_some() {
                    self.registers.pause_ms_max
                } else {
                    self.registers.pause_ms_max.max(20)
                },
            );
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }
}
