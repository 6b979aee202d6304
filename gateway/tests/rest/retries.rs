//! Retries: which failed requests the gateway repeats.

use oprc_types::error::{Code, Problem};
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::wire::Leadership;
use reqwest::Method;
use serde_json::Value;

use crate::fake_host::{NODE, not_run, unknown};
use crate::test_gateway::{problem, start, text};

const FUNCTION: &str = "/classes/Counter/functions/echo";
const ECHO: &str = "/classes/Counter/objects/alice/invoke/echo";

#[tokio::test]
async fn request_that_did_not_run_is_retried() {
    let server = start().await;
    let elsewhere = Problem::new(Code::NotLeader, "moved");
    let here = Problem {
        leader: NODE.0,
        ..elsewhere.clone()
    };
    let stale = Problem::new(Code::StaleClass, "not yet");
    server.host.fail_with([
        elsewhere,
        here,
        stale,
        not_run(Code::Unavailable),
        not_run(Code::NoQuorum),
    ]);
    assert_eq!(text(server.post(ECHO, "5"), 200).await, "5");
    let invocations = server.host.invocations();
    assert_eq!(invocations.len(), 6);
    // all attempts have the same id
    assert!(
        invocations
            .iter()
            .all(|invoke| invoke.invocation == invocations[0].invocation)
    );
}

#[tokio::test]
async fn function_with_unknown_outcome_is_not_retried() {
    let server = start().await;
    server.host.fail_with([unknown(Code::Unavailable)]);
    let error = problem(server.post(FUNCTION, "5"), 503, "unavailable").await;
    assert_eq!(error["outcome"], "unknown");
    server
        .host
        .fail_with([Problem::new(Code::NoQuorum, "no execution state")]);
    let error = problem(server.post(FUNCTION, "5"), 503, "no-quorum").await;
    assert_eq!(error["outcome"], "unknown");
    assert_eq!(server.host.invocations().len(), 2);
}

/// The id allows the host to detect a call that already took effect.
#[tokio::test]
async fn method_with_unknown_outcome_is_retried_with_the_same_id() {
    let server = start().await;
    server
        .host
        .fail_with([unknown(Code::Unavailable), unknown(Code::NoQuorum)]);
    assert_eq!(text(server.post(ECHO, "5"), 200).await, "5");
    let invocations = server.host.invocations();
    assert_eq!(invocations.len(), 3);
    assert!(
        invocations
            .iter()
            .all(|invoke| invoke.invocation == invocations[0].invocation && !invoke.keyed)
    );
    let keyed = server.post(ECHO, "5").header("Idempotency-Key", "mine");
    assert_eq!(text(keyed, 200).await, "5");
    let last = server.host.invocations().pop().unwrap();
    assert_eq!((&*last.invocation, last.keyed), ("mine", true));
    server.host.fail_with([unknown(Code::Unavailable)]);
    let request = server
        .request(Method::PUT, "/classes/Counter/objects/alice")
        .body(r#"{"fields":{}}"#);
    text(request, 201).await;
    // if one attempt may have run, the outcome remains unknown whatever the last attempt returns
    let errors = std::iter::once(unknown(Code::Unavailable))
        .chain((0..10_000).map(|_| not_run(Code::Unavailable)));
    server.host.fail_with(errors);
    let request = server.post(ECHO, "5").header("X-Request-Timeout-Ms", "500");
    assert_eq!(
        problem(request, 503, "unavailable").await["outcome"],
        "unknown"
    );
}

/// These can be repeated like reads, but an attempt that gets no answer may have changed something.
#[tokio::test]
async fn change_by_an_operator_keeps_its_unknown_outcome() {
    let server = start().await;
    let drain = format!("/cluster/hosts/{NODE}/drain");
    // Changes outside the catalog begin with a record in the audit log.
    for (method, path, records) in [
        (Method::POST, "/cluster/split?partition=default/0", 0),
        (Method::POST, &drain, 0),
        (Method::PUT, "/classes/Counter/read-only", 0),
        (Method::POST, "/classes/Counter/work/purge?queued=true", 1),
        (Method::POST, "/classes/Counter/work/retry", 1),
        (
            Method::POST,
            "/classes/Counter/work/retry?object=alice&latest=true",
            1,
        ),
    ] {
        let attempts = [unknown(Code::Unavailable), not_run(Code::Deadline)];
        server.host.fail_after(records, attempts);
        let error = problem(server.request(method, path), 504, "deadline").await;
        assert_eq!(error["outcome"], "unknown", "{path}");
    }
}

#[tokio::test]
async fn change_of_all_partitions_has_not_run_only_if_the_first_one_refuses() {
    let server = start().await;
    for (changed_partitions, outcome) in [(0, "not-run"), (1, "unknown")] {
        server
            .host
            .fail_after(1 + changed_partitions, [not_run(Code::Deadline)]);
        let purge = server.post("/classes/Counter/work/purge?queued=true", "");
        assert_eq!(problem(purge, 504, "deadline").await["outcome"], outcome);
    }
}

#[tokio::test]
async fn reads_with_unknown_outcome_are_retried() {
    let server = start().await;
    server.host.put_object("Counter", "alice", &[("k", b"1")]);
    for path in ["", "/fields", "/fields/k"] {
        server
            .host
            .fail_with([unknown(Code::Unavailable), unknown(Code::NoQuorum)]);
        text(
            server.get(&format!("/classes/Counter/objects/alice{path}")),
            200,
        )
        .await;
    }
    server.host.fail_with([unknown(Code::Unavailable)]);
    text(server.get("/classes/Counter/objects"), 200).await;
}

#[tokio::test]
async fn read_only_method_with_unknown_outcome_is_retried() {
    let server = start().await;
    text(
        server.deploy("/classes/Counter", b"component", "readonly = ['echo']"),
        201,
    )
    .await;
    server.host.fail_with([unknown(Code::Unavailable)]);
    text(server.post(ECHO, "5"), 200).await;
    assert_eq!(server.host.invocations().len(), 2);
}

#[tokio::test]
async fn other_errors_are_returned_unchanged() {
    let server = start().await;
    let is_retried = |code| {
        matches!(
            code,
            Code::NotLeader | Code::StaleClass | Code::NoQuorum | Code::Unavailable
        )
    };
    let others: Vec<Code> = Code::ALL
        .iter()
        .copied()
        .filter(|code| !is_retried(*code))
        .collect();
    for &code in &others {
        server.host.fail_with([not_run(code)]);
        // only the mesh knows these
        let expected = if code == Code::Yield {
            Code::Unavailable
        } else if code == Code::NeedsCaller {
            Code::Internal
        } else {
            code
        };
        problem(
            server.post(ECHO, "5"),
            expected.http_status(),
            expected.as_str(),
        )
        .await;
    }
    assert_eq!(server.host.invocations().len(), others.len());
}

#[tokio::test]
async fn call_without_a_leader_fails_at_its_deadline() {
    let server = start().await;
    server
        .host
        .fail_with((0..10_000).map(|_| Problem::new(Code::NotLeader, "no leader")));
    let request = server.post(ECHO, "5").header("X-Request-Timeout-Ms", "500");
    let error: Value = request.send().await.unwrap().json().await.unwrap();
    // `deadline` if the last pause ended after it
    assert!(
        ["no-quorum", "deadline"].contains(&error["code"].as_str().unwrap()),
        "{error}"
    );
    assert_eq!(error["outcome"], "not-run");
    server.host.errors.lock().unwrap().clear();
    text(server.post(ECHO, "5"), 200).await;
}

#[tokio::test]
async fn unreachable_leader_is_replaced_by_another_host() {
    let server = start().await;
    for partition in (1..=4).map(PartitionId) {
        // a host that does not exist leads with a later term
        server.mesh.directory().update_leader(Leadership {
            partition,
            term: 9,
            node: 0xdead,
        });
    }
    text(server.post(ECHO, "5"), 200).await;
    let leader = (1..=4)
        .map(PartitionId)
        .filter_map(|partition| server.mesh.directory().leader(partition))
        .find(|leader| *leader == NODE);
    assert_eq!(
        leader,
        Some(NODE),
        "the gateway remembers the host that responded"
    );
    server.mesh.directory().remove_live_node(NODE);
    server.mesh.directory().remove_live_node(NodeId(0xdead));
    let request = server.post(ECHO, "5").header("X-Request-Timeout-Ms", "500");
    assert_eq!(
        problem(request, 503, "unavailable").await["outcome"],
        "not-run"
    );
    let request = server
        .put("/classes/New", "component")
        .header("X-Request-Timeout-Ms", "500");
    assert_eq!(
        problem(request, 503, "unavailable").await["outcome"],
        "not-run"
    );
}
