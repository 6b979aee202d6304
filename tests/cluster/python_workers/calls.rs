//! One worker behind a router, in a cluster with a name, QUIC and API keys.

use oprc_tests::{
    Class, Cli, Events, PATIENCE, Party, Plan, Reply, encode, eventually, guests, run, saga,
    write_secret,
};
use serde_json::{Value, json};

use super::process::{MANIFEST, Worker};

#[test]
#[ignore = "needs Python"]
fn calls_reach_a_worker_through_a_gateway_and_a_router() {
    run(async {
        let folder = tempfile::tempdir().unwrap();
        let token = Cli::run(&["key", "token"], folder.path(), &[], None).await;
        let token = token.ok();
        let file = folder.path().join("root");
        write_secret(&file, &token);

        let plan = Plan::of(1)
            .router()
            .host_args(&["--bootstrap-expect", "1"])
            .quic()
            .env(&[("OPRC_CLUSTER", "red")])
            .gateway_args(&["--auth", "--root-key-file", file.to_str().unwrap()]);
        let cluster = plan.token(token.trim()).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Web", guests::web(), MANIFEST).await;
        let mut worker = Worker::start(&cluster, Party::Router, &class, "one").await;
        worker.printed("does not declare misspelled", 1).await;

        function_reads_and_updates_an_object(&class).await;
        annotations_convert_and_check_values(&class).await;
        retried_task_has_its_effects_once(&class).await;
        cancellation_stops_functions(&class, &worker).await;
        sigterm_lets_a_run_finish(&class, &mut worker).await;
    });
}

async fn invoke(class: &Class, function: &str, payload: Value) -> Reply {
    let call = json!({ "class": class.name, "method": function, "payload": payload });
    eventually("the host knows the worker", || async {
        let reply = class.http.post("/api/v1/invoke").json(&call).send().await;
        (reply.status != 503).then_some(reply)
    })
    .await
}

async fn function_reads_and_updates_an_object(class: &Class) {
    let id = "north/oven *";
    let object = class.object(encode(id));
    let fields = json!({ "readings": [1, 2, 4.5], "stale": true });
    object.put(&fields).send().await.ok();

    let calls = (0..8).map(|_| invoke(class, "summarise", json!({ "id": id })));
    for reply in futures::future::join_all(calls).await {
        assert_eq!(reply.expect(200).json(), json!(2.5));
    }
    assert_eq!(
        object.fields().await,
        json!({ "readings": [1, 2, 4.5], "mean": 2.5, "runs": 8 })
    );
}

async fn annotations_convert_and_check_values(class: &Class) {
    let scaled =
        |values: Value, factor: f64| invoke(class, "scaled", json!([values, { "factor": factor }]));
    assert_eq!(
        scaled(json!([1, 3]), 0.5).await.expect(200).json(),
        json!({ "values": [0.5, 1.5], "second": 3, "scale": { "factor": 0.5 } })
    );

    for (values, factor, status, text) in [
        (json!([1, 2.5]), 1.0, 400, "expected array of int64"),
        (json!([1, 2]), -1.0, 400, "factor: Input should be greater"),
        (json!([]), 1.0, 422, "no values"),
        (json!([1]), 1.0, 500, "with size 1 (worker.py:"),
    ] {
        let problem = scaled(values, factor).await.expect(status).json();
        assert!(problem.to_string().contains(text), "{problem}");
    }
}

async fn retried_task_has_its_effects_once(class: &Class) {
    let owner = class.object("retried");
    saga::call(&owner, "add", json!([0])).await;
    let path = format!("/classes/{}/objects/retried/events", class.name);
    let mut events = Events::watch(&class.http, &path, None).await;
    saga::call(&owner, "start", json!(["flaky", "[]", 1])).await;

    let fields = eventually("the task has replied", || async {
        Some(owner.fields().await).filter(|fields| fields.get("reply").is_some())
    })
    .await;
    assert_eq!(fields["reply"]["value"], 2, "{fields}");
    assert_eq!(fields["balance"], 3);
    assert_eq!(fields["n"], 5);

    while events.event().await["emitted"][0]["payload"] != 2 {}
    eventually("the logs have the worker's line", || async {
        let logs = class.http.get(format!("{}/logs", class.path())).send();
        let logs = logs.await.json().to_string();
        logs.contains("logged in attempt 2").then_some(())
    })
    .await;
}

async fn cancellation_stops_functions(class: &Class, worker: &Worker) {
    let owner = class.object("cancelled");
    saga::call(&owner, "add", json!([0])).await;
    for task in ["endless", "endless-wait"] {
        saga::call(&owner, "start", json!([task, "[]", 1])).await;
    }
    worker.printed("has begun", 2).await;

    owner.delete().send().await.expect(204);
    worker.printed("has cleaned up", 2).await;
}

async fn sigterm_lets_a_run_finish(class: &Class, worker: &mut Worker) {
    worker.hold();
    let stop = async {
        worker.printed("holding", 1).await;
        worker.process.terminate();
        worker.printed("stopping", 1).await;
        worker.release();
    };
    let (reply, ()) = tokio::join!(invoke(class, "who", json!([])), stop);

    assert_eq!(reply.expect(200).json(), json!(["one", "key:root"]));
    assert!(worker.process.ended(PATIENCE).await.success());
}
