//! What a running task takes from its host, and what its attempts have in common.

use oprc_tests::metrics::Metrics;
use oprc_tests::{HttpOrigin, Kind, Object, Server, embedded, eventually, guests, run};
use oprc_types::limits::HTTP_REQUESTS_PER_HOST_MAX;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::guest_http::outgoing::{deploy, request};

embedded!(
    waiting_tasks_leave_turns_their_resources,
    cancelled_task_closes_its_connection,
    task_outlives_a_deployment,
    attempts_share_keys_and_equal_calls,
    retried_task_creates_no_second_object_with_a_random_id,
    logs_of_an_object_include_all_attempts_of_its_task,
    late_task_names_its_limit_and_its_request
);

const FETCH: &str = "tasks = ['fetch']";

async fn start(owner: &Object, function: &str, url: String, count: usize) {
    let arguments = json!([function, request("POST", url).to_string(), count]);
    owner.invoke("start", arguments).await.expect(204);
}

/// Deploys a class, and creates an object of it.
async fn owner(server: &Server, manifest: &str, origin: String) -> Object {
    let owner = deploy(server, manifest, &[origin]).await.object("o");
    owner.invoke("add", json!([0])).await.expect(204);
    owner
}

async fn reply(owner: &Object) -> Value {
    eventually("the task has replied", || async {
        owner.fields().await.get("reply").cloned()
    })
    .await
}

/// Starts a task. Returns its owner, and the server's end of its connection once the request has
/// begun to arrive.
async fn connected(server: &Server) -> (Object, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let owner = owner(server, FETCH, url.clone()).await;
    start(&owner, "fetch", url + "/", 1).await;
    let (mut connection, _) = listener.accept().await.unwrap();
    connection.read_u8().await.unwrap();
    (owner, connection)
}

async fn waiting_tasks_leave_turns_their_resources(server: Server) {
    /// More than the requests that the turns of a class can have.
    const TASKS: usize = HTTP_REQUESTS_PER_HOST_MAX / 2 + 1;
    let origin = HttpOrigin::new().await;
    let manifest = format!("{FETCH}\nlimits.concurrency = 2");
    let owner = owner(&server, &manifest, origin.url()).await;
    start(&owner, "fetch", origin.url() + "/stalls", TASKS).await;
    eventually("all tasks wait", || async {
        (origin.received("/stalls").len() == TASKS).then_some(())
    })
    .await;
    let turn = owner
        .invoke("fetch-and-count", request("POST", origin.url() + "/count"))
        .await;
    assert_eq!(turn.expect(200).json(), "200 1");
    owner.delete().send().await.expect(204);
}

/// It has its own server, because it counts all attempts.
#[test]
fn backlog_of_tasks_runs_without_further_attempts_and_beside_one_that_lacks_a_worker() {
    /// Several times what waits in memory.
    const TASKS: usize = 600;
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let origin = HttpOrigin::new().await;
        let manifest = format!("{FETCH}\nexternal.tasks = ['unserved']\nlimits.tasks_max = 8");
        let owner = owner(&server, &manifest, origin.url()).await;

        for function in ["unserved", "fetch"] {
            start(&owner, function, origin.url() + "/count", TASKS).await;
        }
        eventually("all tasks have replied", || async {
            (owner.fields().await["replies"] == TASKS).then_some(())
        })
        .await;

        assert_eq!(origin.received("/count").len(), TASKS);
        let metrics = Metrics::of_host(&server).await;
        let postponed = [("result", "postponed")];
        assert_eq!(
            metrics.sum("oprc_host_message_attempts_total", &postponed),
            0
        );
    });
}

async fn cancelled_task_closes_its_connection(server: Server) {
    let (owner, mut connection) = connected(&server).await;
    owner.delete().send().await.expect(204);
    let read = tokio::spawn(async move { connection.read_to_end(&mut Vec::new()).await });
    eventually("the connection is closed", || async {
        read.is_finished().then_some(())
    })
    .await;
}

async fn task_outlives_a_deployment(server: Server) {
    let (owner, mut connection) = connected(&server).await;
    // The new version could not send the request.
    owner.class.redeploy(guests::web(), FETCH).await.expect(201);
    let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
    connection.write_all(response).await.unwrap();
    assert_eq!(reply(&owner).await["value"], "200 ok");
}

async fn attempts_share_keys_and_equal_calls(server: Server) {
    let origin = HttpOrigin::new().await;
    let owner = owner(&server, "tasks = ['stumble']", origin.url()).await;
    start(&owner, "stumble", origin.url() + "/pay", 1).await;
    assert_eq!(reply(&owner).await.get("failure"), None);
    assert_eq!(owner.fields().await["n"], 1 + 10 + 20);
    assert_eq!(owner.fields().await["stamps"], 1);
    let requests = origin.received("/pay");
    let key = |n: usize| &requests[n].headers["idempotency-key"];
    assert_eq!(key(0), key(1));
}

async fn retried_task_creates_no_second_object_with_a_random_id(server: Server) {
    let origin = HttpOrigin::new().await;
    let owner = owner(&server, "tasks = ['order']", origin.url()).await;
    start(&owner, "order", origin.url(), 1).await;
    let reply = reply(&owner).await;
    assert_eq!(
        reply["failure"]["code"], "nondeterministic-replay",
        "{reply}"
    );
    let path = format!("{}/objects", owner.class.path());
    let objects = owner.class.http.get(path).send().await.expect(200).json();
    let count = objects["items"].as_array().map(Vec::len);
    assert_eq!(count, Some(2), "the owner and one order: {objects}");
}

async fn logs_of_an_object_include_all_attempts_of_its_task(server: Server) {
    let origin = HttpOrigin::new().await;
    let owner = owner(&server, "tasks = ['stumble']", origin.url()).await;
    start(&owner, "stumble", origin.url() + "/pay", 1).await;
    reply(&owner).await;

    let path = format!("{}/logs?object=o", owner.class.path());
    let logs = owner.class.http.get(path).send().await.expect(200).json();
    let lines = logs["items"].as_array().unwrap();
    let id_after = |prefix: &str| {
        let mut texts = lines.iter().filter_map(|line| line["line"].as_str());
        let id = texts.find_map(|text| text.strip_prefix(prefix));
        id.unwrap_or_else(|| panic!("no {prefix}in {logs}"))
    };
    assert_eq!(id_after("attempt 1 of "), id_after("attempt 2 of "));
}

async fn late_task_names_its_limit_and_its_request(server: Server) {
    let origin = HttpOrigin::new().await;
    let manifest = format!("{FETCH}\nlimits.task_wall_ms = 2000\nmessages.attempts = 1");
    let owner = owner(&server, &manifest, origin.url()).await;
    let url = origin.url() + "/stalls";
    start(&owner, "fetch", url.clone(), 1).await;
    let reply = reply(&owner).await.to_string();
    assert!(
        reply.contains(&format!("task_wall_ms = 2000: the response to POST {url}")),
        "{reply}"
    );
}
