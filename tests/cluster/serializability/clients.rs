//! Clients that make random calls, and record the history.

use std::collections::HashSet;
use std::mem::discriminant;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use oprc_tests::{BackgroundLoad, Class, Cluster, LoadStopped, guests, within};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::checker::Record;
use super::model::{Outcome, Step};
use super::programs::{ITEMS, Programs, Route, Workload};
use super::requests::{outcome, request};

const CLIENTS: u32 = 8;
/// How long a call may take over all its attempts.
const PATIENCE: Duration = Duration::from_mins(2);
const MANIFEST: &str = r#"
atomic = ["transact"]
readonly = ["read", "stamp", "count"]
index = [
  { name = "by-rank", fields = ["rank"] },
  { name = "by-tag", fields = ["tag"], unique = true },
]
"#;

/// A class and the calls that were made to it. Clones share the history.
#[derive(Clone)]
pub(super) struct Clients {
    class: Class,
    clock: Arc<AtomicU64>,
    /// The ended calls of each client.
    history: Arc<Mutex<Vec<Vec<Record>>>>,
}

impl Clients {
    /// Deploys the class, and starts the clients. They run until the load is stopped.
    pub(super) async fn start(
        cluster: &Cluster,
        workload: Workload,
        rng: &mut StdRng,
    ) -> (Self, BackgroundLoad) {
        let class = Class::deploy(cluster, "Shelf", guests::shelf(), MANIFEST).await;
        class.known().await;
        let clients = Self {
            class,
            clock: Arc::default(),
            history: Arc::new(Mutex::new(vec![Vec::new(); CLIENTS as usize])),
        };
        let mut load = BackgroundLoad::default();
        for client in 0..CLIENTS {
            let programs = Programs::new(workload, client, StdRng::seed_from_u64(rng.random()));
            load.spawn(|over| clients.clone().call_until(over, client as usize, programs));
        }
        (clients, load)
    }

    async fn call_until(self, over: LoadStopped, client: usize, mut programs: Programs) {
        while !over.is_over() {
            let (route, steps) = programs.generate();
            self.call(client, route, steps).await;
        }
    }

    /// Retries a call with one idempotency key until its outcome is known, and records it.
    async fn call(&self, client: usize, route: Route, steps: Vec<Step>) {
        let began = self.clock.fetch_add(1, SeqCst);
        let call = request(&self.class, route, &steps)
            .header("idempotency-key", began)
            .header("x-request-timeout-ms", 3_000);
        let what = format!("{route:?} {steps:?} has an outcome");
        let outcome = within(PATIENCE, &what, || async {
            outcome(route, &steps, &call.clone().try_send().await.ok()?)
        })
        .await;
        let record = Record {
            label: format!("{route:?}"),
            steps,
            outcome,
            began,
            ended: self.clock.fetch_add(1, SeqCst),
        };
        self.history.lock().unwrap()[client].push(record);
    }

    /// The number of ended calls whose outcome is `wanted`.
    pub(super) fn count(&self, wanted: impl Fn(&Outcome) -> bool) -> usize {
        let history = self.history.lock().unwrap();
        let calls = history.iter().flatten();
        calls.filter(|call| wanted(&call.outcome)).count()
    }

    /// The number of variants of [`super::model::Query`] that have found items in a committed call.
    pub(super) fn operators_with_matches(&self) -> usize {
        let mut operators = HashSet::new();
        for call in self.history.lock().unwrap().iter().flatten() {
            let Outcome::Committed(seen) = &call.outcome else {
                continue;
            };
            for (step, seen) in call.steps.iter().zip(seen) {
                if let Step::Query(query) = step
                    && !["", "0/0"].contains(&seen.as_str())
                {
                    operators.insert(discriminant(query));
                }
            }
        }
        operators.len()
    }

    /// Waits until this number of further calls have ended without being aborted.
    pub(super) async fn progress(&self, more: usize) {
        let count = || self.count(|outcome| *outcome != Outcome::Aborted);
        let goal = count() + more;
        within(PATIENCE, "calls go on", || async {
            (count() >= goal).then_some(())
        })
        .await;
    }

    /// Stops the clients, and returns their history. Its last call reads all items, so that the
    /// checker also notices a lost write that no client has read.
    pub(super) async fn finish(&self, load: BackgroundLoad) -> Vec<Vec<Record>> {
        load.stop().await;
        let steps = (1..=ITEMS).map(Step::Get).collect();
        self.call(0, Route::Function, steps).await;
        self.history.lock().unwrap().clone()
    }
}
