//! Workflows and tasks of the same class in Rust, TypeScript and Python, while its two editions
//! replace each other. `tests/guests/saga/src/lib.rs` describes the class.

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use oprc_tests::{
    BackgroundLoad, Class, Cluster, Http, LoadStopped, Object, guests, root, unique, within,
};
use oprc_types::version::ClusterVersion;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::clients::{PATIENCE, Progress, RETRY_PAUSE, answer, call, paced};
use super::notes::{Latencies, Notes};

const WORKFLOW_PAUSE: Duration = Duration::from_secs(3);
const TASK_PAUSE: Duration = Duration::from_secs(2);
/// How long a workflow waits for its signal. A host whose clock is a day ahead must not end that.
const SIGNAL_TIMEOUT_MS: u32 = 3_600_000;
/// A turn outlasts the freeze of its host, so no call has a reason to fail.
const LIMITS: &str = "limits.wall_ms = 30000";
const LASTING_ORDER: &str = "lasting-order";
/// The modes of successive tasks, each with the beginning of its reply.
const TASKS: [(&str, &str); 3] = [
    ("ok", "job:ok:done"),
    ("refuse", "job:function-error:refused"),
    ("flaky", "job:ok:attempt "),
];

/// The class in one language. Clones share it.
#[derive(Clone)]
pub(super) struct Saga {
    pub(super) language: &'static str,
    pub(super) latencies: Latencies,
    class: Class,
    manifest: String,
    editions: [Bytes; 2],
}

impl Saga {
    /// Deploys the first editions.
    pub(super) async fn in_each_language(cluster: &Cluster) -> Vec<Self> {
        let in_rust = [guests::saga(), guests::saga_v2()];
        let mut sagas = Vec::new();
        for (language, name, editions) in [
            ("Rust", "RustSaga", in_rust),
            ("TypeScript", "TypeScriptSaga", built_editions("ts")),
            // Python finds the class of another object by its name in the source.
            ("Python", "Saga", built_editions("python")),
        ] {
            let saga = Self {
                language,
                latencies: Latencies::default(),
                class: Class {
                    http: cluster.gateway(0),
                    name: name.to_owned(),
                },
                manifest: format!("[class]\nname = {name:?}\n{LIMITS}\n"),
                editions,
            };
            saga.deploy(0).await;
            for http in cluster.gateways() {
                saga.class.through(&http).known().await;
            }
            sagas.push(saga);
        }
        sagas
    }

    /// Deploys the first edition for an even generation, and the second for an odd one.
    pub(super) async fn deploy(&self, generation: usize) {
        let component = self.editions[generation % 2].clone();
        let request = self.class.upload(component, Some(&self.manifest));
        answer(&request).await.ok();
    }

    /// Deploys the first edition as this repository's SDK builds it, whatever [`guests::source`].
    /// Only a release of the newest cluster version can have the same SDK as this repository.
    pub(super) async fn deploy_rebuilt(&self, release: ClusterVersion) {
        let name = match self.language {
            "Rust" => "saga",
            "TypeScript" => "saga-ts-v1",
            _ => "saga-python-v1",
        };
        let component = built_in(root(), name);
        if release < ClusterVersion::NEWEST {
            assert!(component != self.editions[0], "{name} has the same SDK");
        }
        let request = self.class.upload(component, Some(&self.manifest));
        answer(&request).await.ok();
    }

    /// Starts the workflow that waits through any number of rounds, until [`Order::ship`].
    pub(super) async fn waiting_order(&self) -> Order {
        Order::place_as(self.class.object(LASTING_ORDER), "ok").await
    }

    /// Adds the clients of a round to `load`. Workflows and tasks use the gateway that fails.
    pub(super) async fn start_clients(
        &self,
        gateways: &[Http],
        load: &mut BackgroundLoad,
    ) -> SagaClients {
        let class = self.class.through(&gateways[1]);
        let list = self.class.object(unique("notes"));
        let clients = SagaClients {
            language: self.language,
            waiting: Order::place(&class, "ok").await,
            notes: Notes::start(list, gateways, self.latencies.clone(), load),
            worker: class.object(unique("worker")),
            workflows: Progress::default(),
            tasks: Progress::default(),
        };
        load.spawn(|over| order_until(over, class, clients.workflows.clone()));
        load.spawn(|over| run_tasks_until(over, clients.worker.clone(), clients.tasks.clone()));
        clients
    }
}

fn built_editions(language: &str) -> [Bytes; 2] {
    ["v1", "v2"].map(|edition| {
        let name = format!("saga-{language}-{edition}");
        built_in(&guests::source(), &name)
    })
}

fn built_in(tree: &Path, name: &str) -> Bytes {
    let path = tree.join(format!("target/guests/{name}.wasm"));
    fs::read(path).expect("scripts/sagas has built it").into()
}

/// The clients of one language in one round.
pub(super) struct SagaClients {
    language: &'static str,
    pub(super) notes: Notes,
    /// A workflow that waits through all incidents of the round.
    waiting: Order,
    /// The object that starts tasks, and logs their replies.
    worker: Object,
    workflows: Progress,
    tasks: Progress,
}

impl SagaClients {
    pub(super) async fn progress(&self) {
        let workflow_ends = format!("a workflow in {} ends", self.language);
        let task_replies = format!("a task in {} replies", self.language);
        tokio::join!(
            self.workflows.advances(&workflow_ends),
            self.tasks.advances(&task_replies),
            self.notes.seen_by_all(self.notes.count() + 1),
        );
    }

    /// Checks, after the load was stopped, that all work was done once, and that none is left.
    pub(super) async fn check(&mut self) {
        self.notes.check().await;
        self.waiting.ship().await;
        check_replies(&self.worker, self.tasks.count()).await;

        for filter in ["kind=workflow", "kind=task", "state=dead-letter"] {
            let mut left = self.worker.class.work(filter).await;
            left.retain(|work| work["object"] != LASTING_ORDER);
            assert!(left.is_empty(), "{}: {left:?}", self.language);
        }
        println!(
            "{}: {} notes, {} workflows, {} tasks",
            self.language,
            self.notes.count(),
            self.workflows.count(),
            self.tasks.count()
        );
    }

    /// Checks that a restored cluster has this many notes, and continues the waiting workflow.
    pub(super) async fn check_restored(&self, notes: RangeInclusive<usize>) {
        let stored = self.notes.stored().await;
        assert!(notes.contains(&stored), "{stored} notes, not {notes:?}");
        self.waiting.ship().await;
    }
}

/// A run of the workflow `checkout`, with objects of its own.
pub(super) struct Order {
    object: Object,
    stock: Object,
    /// The path of the invocation.
    location: String,
}

impl Order {
    /// Starts the workflow with this mode of its task, and waits until it has called the stock. An
    /// earlier signal could find no workflow.
    async fn place(class: &Class, mode: &str) -> Self {
        Self::place_as(class.object(unique("order")), mode).await
    }

    async fn place_as(object: Object, mode: &str) -> Self {
        let stock = object.class.object(unique("stock"));
        let arguments = json!([stock.id, mode, SIGNAL_TIMEOUT_MS]);
        let accepted = call(&object, "checkout", arguments).await.expect(202);
        log_of(&stock, 1).await;
        Self {
            object,
            stock,
            location: accepted.header("location").unwrap().to_owned(),
        }
    }

    /// Sends the signal with which the workflow succeeds.
    pub(super) async fn ship(&self) {
        let parcel = unique("parcel");
        call(&self.object, "notify", json!(["shipped", parcel])).await;
        let result = format!("1:done:{parcel}:v");
        self.check_end(&result, 2, &["reserve"]).await;
    }

    /// Checks the beginning of the result, the number of counted steps, and the calls of the stock.
    /// Then deletes both objects.
    async fn check_end(&self, result: &str, steps: u32, calls: &[&str]) {
        let path = self.object.path();
        let http = &self.object.class.http;
        let wait = http.get(format!("{}?wait=5s", self.location));
        let ended = within(
            PATIENCE,
            &format!("the workflow of {path} ends"),
            || async {
                let invocation = answer(&wait).await.ok().json();
                matches!(invocation["state"].as_str(), Some("done" | "failed"))
                    .then_some(invocation)
            },
        )
        .await;

        let found = ended["result"].as_str().unwrap_or_default();
        assert!(found.starts_with(result), "{path}: {ended}");
        let total: Value = call(&self.object, "total", json!([])).await.json();
        assert_eq!(total, steps, "{path}");
        assert_eq!(log_of(&self.stock, 0).await, calls, "{path}");

        for object in [&self.object, &self.stock] {
            let deleted = answer(&object.delete()).await;
            // An attempt without a response may have deleted it.
            assert!(deleted.status < 300 || deleted.status == 404, "{deleted:?}");
        }
    }
}

/// Runs workflows. The task of every third one fails, so that it compensates.
async fn order_until(over: LoadStopped, class: Class, done: Progress) {
    while !over.is_over() {
        if done.count().is_multiple_of(3) {
            let order = Order::place(&class, "refuse").await;
            let calls = ["reserve", "release"];
            order.check_end("undone:function-error", 1, &calls).await;
        } else {
            Order::place(&class, "ok").await.ship().await;
        }
        done.add(1);
        over.sleep(paced(WORKFLOW_PAUSE)).await;
    }
}

async fn run_tasks_until(over: LoadStopped, worker: Object, done: Progress) {
    while !over.is_over() {
        let (mode, _) = TASKS[done.count() % TASKS.len()];
        call(&worker, "begin", json!([mode])).await;
        check_replies(&worker, done.count() + 1).await;
        done.add(1);
        over.sleep(paced(TASK_PAUSE)).await;
    }
}

/// Waits for the replies of this many tasks, and checks that each has the right one, once.
async fn check_replies(worker: &Object, tasks: usize) {
    let replies = log_of(worker, tasks).await;
    let mut pairs = replies.iter().zip(TASKS.into_iter().cycle());
    let are_right = pairs.all(|(reply, (_, expected))| reply.starts_with(expected));
    assert!(
        are_right && replies.len() == tasks,
        "{tasks} tasks of {} have the replies {replies:?}",
        worker.path()
    );
}

/// Waits until the log of an object has at least `count` entries, and returns all.
async fn log_of(object: &Object, count: usize) -> Vec<String> {
    let what = format!("{} has {count} notes", object.path());
    within(PATIENCE, &what, || async {
        sleep(RETRY_PAUSE).await;
        let reply = call(object, "notes", json!([])).await;
        let log: Vec<String> = serde_json::from_value(reply.json()).unwrap();
        (log.len() >= count).then_some(log)
    })
    .await
}
