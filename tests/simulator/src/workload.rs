//! The calls of clients, and the checks of their results.
//!
//! Each write has a key, and its client repeats it until it has a result. So the final balance of
//! each object is known exactly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oprc_tests::linearizability::{Action, History, Outcome, Seen, State};
use parking_lot::Mutex;
use rand::{random_bool, random_range};
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use crate::client::{Call, Client, result_text};
use crate::cluster::{Cluster, Gateway};
use crate::faults::pick;
use crate::workflows::Workflows;

/// The objects of each kind of call.
const OBJECTS: u32 = 3;
/// The result of a method whose nested call has failed with `call-timeout`,
const TIMED_OUT: i64 = -1;
/// and with `disk-full`.
const DISK_FULL: i64 = -2;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    /// Adds to a register.
    Write,
    /// Reads a register.
    Read,
    /// Moves money between vaults, in an atomic method.
    Atomic,
    /// Reads all vaults, in an atomic method.
    Audit,
    /// Moves money between accounts, by a nested call of a durable turn.
    Durable,
    /// Moves money between accounts, by a message or a timer.
    Message,
    /// Runs a workflow that ships or refunds.
    Order,
    /// Runs a workflow that handles signals in a loop.
    Loop,
}

impl Kind {
    /// Any kind that is no workflow.
    pub(crate) fn random() -> Self {
        use Kind::{Atomic, Audit, Durable, Message, Read, Write};
        pick(&[Write, Write, Read, Read, Atomic, Audit, Durable, Message])
    }
}

/// All clients. Clones share everything.
#[derive(Clone, Default)]
pub(crate) struct Workload {
    /// The calls that have no result yet.
    pub(crate) pending: TaskTracker,
    /// Set from the first fault until a majority has recovered. At other times no nested call may
    /// fail.
    pub(crate) may_time_out: Arc<AtomicBool>,
    /// Set while a majority may need a host whose disk is full. At other times no call may be
    /// refused.
    pub(crate) may_refuse: Arc<AtomicBool>,
    pub(crate) workflows: Workflows,
    registers: History,
    /// The balances after all calls that have a result.
    balances: Arc<Mutex<BTreeMap<String, i64>>>,
    /// The writes with their results.
    answered: Arc<Mutex<Vec<(Call, Seen)>>>,
}

impl Workload {
    /// Begins a call at a random gateway.
    pub(crate) fn begin(&self, cluster: &mut Cluster, kind: Kind) {
        let gateway = cluster.gateways[random_range(0..cluster.gateways.len())].clone();
        let machine = gateway.machine;
        cluster.world.spawn(
            machine,
            self.pending.track_future(self.clone().call(gateway, kind)),
        );
    }

    pub(crate) async fn call(self, gateway: Gateway, kind: Kind) {
        let client = self.client(gateway);
        let amount = random_range(1..1_000_000);
        let first = random_range(0..OBJECTS);
        let second = (first + random_range(1..OBJECTS)) % OBJECTS;
        let (family, method, more) = match kind {
            Kind::Write => {
                return self.use_register(&client, first, Action::Add(amount)).await;
            }
            Kind::Read => return self.use_register(&client, first, Action::Read).await,
            Kind::Order => return Box::pin(self.workflows.order(&client)).await,
            Kind::Loop => return Box::pin(self.workflows.collect(&client)).await,
            Kind::Audit => {
                let vaults: Vec<_> = (0..OBJECTS)
                    .map(|number| format!("vault{number}"))
                    .collect();
                let audit = Call::new("auditor", "total", format!(r#"{{"objects":{vaults:?}}}"#));
                let total = send(&client, &audit).await.value.unwrap();
                return assert!(
                    total == 0 || self.is_allowed_failure(total),
                    "an atomic method has seen half of a transfer, or has failed: {total}"
                );
            }
            Kind::Atomic => ("vault", "transfer-atomically", String::new()),
            Kind::Durable => ("account", "transfer", String::new()),
            Kind::Message => (
                "account",
                "transfer-later",
                format!(r#","delay":{}"#, pick(&[0, 0, 700])),
            ),
        };
        let from = format!("{family}{first}");
        let to = format!("{family}{second}");
        let call = Call::new(
            &from,
            method,
            format!(r#"{{"to":"{to}","amount":{amount}{more}}}"#),
        );
        let result = send(&client, &call).await;
        let moved = match result.value.unwrap() {
            moved if moved == amount => amount,
            failure if self.is_allowed_failure(failure) => 0,
            other => panic!("{call:?} has returned {other}"),
        };
        self.expect_change(from, -moved);
        self.expect_change(to, moved);
        self.answered.lock().push((call, result));
    }

    fn client(&self, gateway: Gateway) -> Client {
        Client {
            gateway,
            may_refuse: self.may_refuse.clone(),
        }
    }

    /// Whether the result of a method stands for a failed nested call that the faults so far
    /// explain.
    fn is_allowed_failure(&self, result: i64) -> bool {
        match result {
            TIMED_OUT => self.may_time_out.load(Ordering::Relaxed),
            DISK_FULL => self.may_refuse.load(Ordering::Relaxed),
            _ => false,
        }
    }

    async fn use_register(&self, client: &Client, number: u32, action: Action) {
        let object = format!("register{number}");
        let pending = self
            .registers
            .invoke(client.gateway.machine as u32, &object, action);
        let Action::Add(amount) = action else {
            return pending.end(Outcome::Done(
                send(client, &Call::read(&object, "get")).await,
            ));
        };
        let call = Call::new(&object, "add", format!(r#"{{"amount":{amount}}}"#));
        let result = send(client, &call).await;
        pending.end(Outcome::Done(result));
        self.expect_change(object, amount);
        self.answered.lock().push((call, result));
    }

    fn expect_change(&self, object: String, amount: i64) {
        *self.balances.lock().entry(object).or_default() += amount;
    }

    /// Checks that the calls were linearizable, and that each has taken effect exactly once. No
    /// call may be pending.
    pub(crate) async fn check(self, gateway: Gateway) {
        let client = self.client(gateway);
        self.workflows.check(&client).await;
        self.registers.check(State {
            value: 0,
            version: 0,
        });
        let answered = self.answered.lock().clone();
        for (call, first) in answered.into_iter().filter(|_| random_bool(0.1)) {
            assert_eq!(
                send(&client, &call).await,
                first,
                "a retry has another result: {call:?}"
            );
        }
        // Messages and timers may still be on their way.
        let deadline = Instant::now() + Duration::from_mins(1);
        let expected = self.balances.lock().clone();
        loop {
            let mut found = BTreeMap::new();
            for object in expected.keys() {
                found.insert(
                    object.clone(),
                    send(&client, &Call::read(object, "get"))
                        .await
                        .value
                        .unwrap(),
                );
            }
            if found == expected || Instant::now() > deadline {
                return assert_eq!(found, expected, "a call was lost or has run twice");
            }
            sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Calls a method that returns a number.
async fn send(client: &Client, call: &Call) -> Seen {
    let invoked = client.invoke(call).await;
    Seen {
        value: Some(result_text(&invoked).parse().unwrap()),
        version: invoked.version,
    }
}
