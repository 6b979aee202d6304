//! The worker protocol, spoken request by request.

use oprc_mesh::testing::{ForeignClient, ForeignQuery};
use oprc_tests::{Class, Events, Kind, Object, PATIENCE, Server, eventually, guests, run, unique};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::time::timeout;

const MANIFEST: &str = "external.functions = ['predict']
external.tasks = ['train', 'unserved']
limits.tasks_max = 1
limits.payload_kib = 1
limits.wall_ms = 60000";

pub(crate) struct Worker {
    client: ForeignClient,
    id: String,
    /// The key of its present run, without the verb.
    run: String,
    token: Option<Box<dyn Send + Sync>>,
}

impl Worker {
    pub(crate) async fn join(server: &Server, class: &Class, name: &str) -> Self {
        let client = server.zenoh_client(None).await.stranger;
        let id = unique("worker");
        client
            .subscribe(&format!("oprc/notices/{id}"))
            .await
            .unwrap();
        let token = format!("oprc/workers/{id}/1/{}/{name}", class.name);
        let token = Some(client.declare_token(token).await.unwrap());
        let worker = Self {
            client,
            id,
            run: String::new(),
            token,
        };

        // The query follows the token, so the host knows the worker afterwards.
        let key = format!("oprc/declared/{}", class.name);
        let declared = worker.get(&key, &Value::Null).await;
        assert!(declared["names"].as_array().unwrap().contains(&json!(name)));
        worker
    }

    async fn get(&self, key: &str, payload: &Value) -> Value {
        let query = ForeignQuery {
            payload: payload.to_string().into(),
            ..ForeignQuery::default()
        };
        let replies = self.client.query(key, query).await.unwrap();
        serde_json::from_slice(&replies[0].payload).unwrap()
    }

    async fn send(&self, verb: &str, payload: Value) -> Value {
        self.get(&format!("{}/{verb}", self.run), &payload).await
    }

    /// Follows notices until it gets a run, which no `take` of another version has got before.
    async fn take(&mut self) -> Value {
        loop {
            let (_, host) = timeout(PATIENCE, self.client.next())
                .await
                .unwrap()
                .unwrap();
            let host = str::from_utf8(&host).unwrap();
            self.run = format!("oprc/runs/{host}/{}/{}", self.id, unique("run"));
            for other in [Value::Null, json!({"protocol": 2})] {
                let refusal = self.send("take", other).await;
                let detail = refusal["detail"].as_str().unwrap_or_default();
                assert!(detail.contains("speaks version 1 of"), "{refusal}");
            }
            if let Some(run) = self.send("take", json!({"protocol": 1})).await.get("run") {
                return run.clone();
            }
        }
    }

    /// Takes a run and ends it. Returns its arguments.
    pub(crate) async fn answer(&mut self, end: Value) -> Value {
        let mut run = self.take().await;
        assert_eq!(
            self.send("report", json!({"seq": 1, "end": end})).await,
            json!({})
        );
        run["arguments"].take()
    }
}

#[test]
fn host_dispatches_to_workers() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.accept_zenoh_queries();
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();

        let class = Class::deploy(&server, "Model", guests::web(), MANIFEST).await;
        tokio::join!(
            Box::pin(functions(&server, &class)),
            Box::pin(tasks(&server, &class))
        );
    });
}

async fn functions(server: &Server, class: &Class) {
    let call = || {
        class
            .function("predict")
            .header("x-request-timeout-ms", 60_000)
            .json(&json!([7]))
    };

    // Without a worker, a call fails and an asynchronous one waits.
    let refused = call().send().await.problem(Code::NoWorker);
    assert_eq!(refused["outcome"], "not-run");
    let accepted = call()
        .header("prefer", "respond-async")
        .send()
        .await
        .expect(202);
    assert_eq!(
        class.work("kind=call").await[0]["problem"]["code"],
        "no-worker"
    );

    let mut worker = Worker::join(server, class, "predict").await;
    assert_eq!(worker.answer(json!({"value": 1})).await, json!([7]));
    let path = format!("{}?wait=60s", accepted.header("location").unwrap());
    assert_eq!(class.http.get(path).send().await.json()["state"], "done");

    let (reply, _) = tokio::join!(call().send(), worker.answer(json!({"value": [8]})));
    assert_eq!(reply.expect(200).json(), json!([8]));
    let crash = json!({"message": "boom", "backtrace": "line 1"});
    for (end, code, member, text) in [
        (json!({"error": "no"}), Code::FunctionError, "error", "no"),
        (json!({"invalid": "odd"}), Code::Invalid, "detail", "odd"),
        (json!({"crash": crash}), Code::Trap, "backtrace", "line 1"),
    ] {
        let (reply, _) = tokio::join!(call().send(), worker.answer(end));
        assert_eq!(reply.problem(code)[member], text);
    }
    let large = json!({"value": "x".repeat(1023)});
    let (reply, _) = tokio::join!(call().send(), worker.answer(large));
    reply.problem(Code::PayloadTooLarge);

    let vanish = async {
        worker.take().await;
        drop(worker.token.take());
    };
    let (reply, ()) = tokio::join!(call().send(), vanish);
    assert_eq!(reply.problem(Code::WorkerLost)["outcome"], "unknown");
}

async fn start(owner: &Object, task: &str) {
    owner.invoke("add", json!([0])).await.expect(204);
    owner
        .invoke("start", json!([task, "[]", 1]))
        .await
        .expect(204);
}

async fn tasks(server: &Server, class: &Class) {
    // A task without a worker says so, uses no attempt, and keeps no other one from running.
    start(&class.object("idle"), "unserved").await;
    let owner = class.object("o");
    start(&owner, "train").await;
    let waiting = eventually("the task waits", || async {
        let task = class.work("kind=task&object=o").await.pop()?;
        (task["problem"]["code"] == "no-worker").then_some(task)
    })
    .await;
    assert_eq!(waiting["state"], "pending");

    let mut first = Worker::join(server, class, "train").await;
    let task = first.take().await["task"].take();
    assert_eq!(task["attempt"], 1);
    assert_eq!(class.work("kind=task&state=running").await.len(), 1);

    // A call takes effect once, although its report is repeated and its worker is lost.
    let call = json!({"class": class.name, "object": "o", "method": "add", "arguments": [5]});
    let pay = json!({"seq": 1, "call": call});
    for _ in 0..2 {
        assert_eq!(
            first.send("report", pay.clone()).await,
            json!({"value": null})
        );
    }
    drop(first.token.take());
    let mut second = Worker::join(server, class, "train").await;
    let retried = second.take().await["task"].take();
    assert_eq!(
        (&retried["id"], &retried["attempt"]),
        (&task["id"], &json!(2))
    );
    assert_eq!(second.send("report", pay).await, json!({"value": null}));
    assert_eq!(owner.fields().await["n"], 5);

    // Only the present attempt has output, logs and a reply.
    let path = format!("/classes/{}/objects/o/events", class.name);
    let mut events = Events::watch(&class.http, &path, None).await;
    let end = |text: &str| {
        json!({
            "seq": 2,
            "logs": [{"stream": "stdout", "text": text}],
            "output": [{"topic": "progress", "payload": text}],
            "end": {"value": text},
        })
    };
    assert_eq!(
        first.send("report", end("stale")).await["code"],
        "not-found"
    );
    assert_eq!(second.send("report", end("fresh")).await, json!({}));
    assert_eq!(events.event().await["emitted"][0]["payload"], "fresh");
    let reply = eventually("the task has replied", || async {
        owner.fields().await.get("reply").cloned()
    })
    .await;
    assert_eq!(reply["value"], "fresh");
    let logs = class.http.get(format!("{}/logs?object=o", class.path()));
    let logs = logs.send().await.json().to_string();
    assert!(
        logs.contains("fresh") && logs.contains("has left the mesh"),
        "{logs}"
    );

    start(&owner, "train").await;
    second.take().await;
    assert_eq!(second.send("heartbeat", Value::Null).await, json!({}));
    owner.delete().send().await.expect(204);
    eventually("the worker learns of the cancellation", || async {
        (second.send("heartbeat", Value::Null).await["code"] == "not-found").then_some(())
    })
    .await;
}
