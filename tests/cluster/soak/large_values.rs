//! Values of 1 MB that are replaced, deleted and read through each gateway. A read returns the last
//! acknowledged value byte for byte, or that of a write with an unknown outcome.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use oprc_tests::{BackgroundLoad, Class, Cluster, LoadStopped, Object, guests, unique};
use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use tokio::sync::Mutex;

use super::clients::{Progress, answer, paced};
use crate::indexed_objects::attempt;

const VALUE_BYTES: usize = 1_000_000;
const OBJECTS_PER_CLIENT: usize = 8;
const PAUSE: Duration = Duration::from_secs(2);

/// The seed of a value, or `None` for a deleted one.
type Content = Option<u64>;

/// A client for each gateway. Clones share them.
#[derive(Clone)]
pub(super) struct LargeValues(Vec<Client>);

/// The only writer of its objects.
#[derive(Clone)]
struct Client {
    objects: Arc<Mutex<Vec<Written>>>,
    writes: Progress,
}

/// An object, and what it may contain.
struct Written {
    object: Object,
    acknowledged: Content,
    /// Writes that may take effect until the end of the round.
    unknown: Vec<Content>,
}

impl LargeValues {
    pub(super) async fn open(cluster: &Cluster) -> Self {
        let class = Class::deploy(cluster, "Large", guests::prober(), "").await;
        let mut clients = Vec::new();
        for http in cluster.gateways() {
            let class = class.through(&http);
            class.known().await;
            let objects = (0..OBJECTS_PER_CLIENT).map(|_| Written {
                object: class.object(unique("large")),
                acknowledged: None,
                unknown: Vec::new(),
            });
            clients.push(Client {
                objects: Arc::new(Mutex::new(objects.collect())),
                writes: Progress::default(),
            });
        }
        Self(clients)
    }

    /// Starts the clients, until the load is stopped.
    pub(super) fn load(&self, rng: &mut StdRng) -> BackgroundLoad {
        let mut load = BackgroundLoad::default();
        for client in &self.0 {
            let rng = StdRng::seed_from_u64(rng.random());
            load.spawn(|over| client.clone().run_until(over, rng));
        }
        load
    }

    pub(super) async fn progress(&self) {
        let what = "a large value is written through each gateway";
        join_all(self.0.iter().map(|client| client.writes.advances(what))).await;
    }

    /// Checks all objects, after the load was stopped and the cluster has settled.
    pub(super) async fn check(&self) {
        let mut writes = 0;
        for client in &self.0 {
            for written in client.objects.lock().await.iter_mut() {
                written.acknowledged = written.check().await;
                written.unknown.clear();
            }
            writes += client.writes.count();
        }
        println!("large values are intact after {writes} writes");
    }

    /// Checks only that there are values and that none is damaged, as after a restore.
    pub(super) async fn check_intact(&self) {
        let mut values = 0;
        for client in &self.0 {
            for written in client.objects.lock().await.iter() {
                values += usize::from(written.read().await.is_some());
            }
        }
        assert!(values > 0, "all large values are missing");
    }
}

impl Client {
    async fn run_until(self, over: LoadStopped, mut rng: StdRng) {
        let mut objects = self.objects.lock().await;
        while !over.is_over() {
            let content: Content = rng.random_bool(0.9).then(|| rng.random());
            let written = &mut objects[rng.random_range(0..OBJECTS_PER_CLIENT)];
            written.check().await;

            let request = match content {
                Some(seed) => written.object.field("PUT", "value").octets(value(seed)),
                None => written.object.delete(),
            };
            if attempt(request).await.is_some() {
                written.acknowledged = content;
                self.writes.add(usize::from(content.is_some()));
            } else {
                written.unknown.push(content);
            }
            over.sleep(paced(PAUSE)).await;
        }
    }
}

impl Written {
    /// Returns the content, which must be one of the possible ones.
    async fn check(&self) -> Content {
        let found = self.read().await;
        assert!(
            found == self.acknowledged || self.unknown.contains(&found),
            "{} has {found:?} instead of {:?}",
            self.object.id,
            self.acknowledged
        );
        found
    }

    /// Reads the value, and checks all its bytes.
    async fn read(&self) -> Content {
        let reply = answer(&self.object.field("GET", "value")).await;
        if reply.status == 404 {
            return None;
        }
        let body = reply.expect(200).body;
        let seed = u64::from_le_bytes(*body.first_chunk().unwrap());
        assert!(body == value(seed), "{} is damaged", self.object.id);
        Some(seed)
    }
}

/// Bytes that cannot be compressed, and that begin with their seed.
fn value(seed: u64) -> Bytes {
    let mut value = vec![0; VALUE_BYTES];
    StdRng::seed_from_u64(seed).fill_bytes(&mut value);
    value[..8].copy_from_slice(&seed.to_le_bytes());
    value.into()
}
