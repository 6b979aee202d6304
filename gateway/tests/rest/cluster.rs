//! The state of the cluster, and the health of the gateway.

use oprc_types::id::GroupId;
use serde_json::json as value;

use crate::fake_host::{NODE, PARTITIONS};
use crate::test_gateway::{TestGateway, check_problem, cluster, json, problem, serve, start};

fn url(server: &TestGateway, path: &str) -> String {
    format!("http://{}{path}", server.address)
}

#[tokio::test]
async fn cluster_shows_leaders_and_lag() {
    let server = start().await;
    let cluster = json(server.get("/cluster"), 200).await;
    let node = NODE.to_string();
    let work = value!({"commits": 0, "fsyncs": 0, "entries": 0, "bytes": 0});
    assert_eq!(
        cluster["hosts"],
        value!([{
            "id": node, "zone": "here", "state": "alive", "leads": PARTITIONS, "holds": PARTITIONS,
            "cluster_version": 0, "work": work
        }])
    );
    assert_eq!(
        cluster["catalog"],
        value!({"leader": node, "term": 2, "applied": 9, "replicas": [{"host": node, "lag": 0}]})
    );
    assert_eq!(
        cluster["grids"],
        value!([{
            "name": "default", "partitions": PARTITIONS, "replicas": 1, "selector": [], "classes": [],
            "deployed": 1, "hosts": [node], "leaving_hosts": []
        }])
    );
    assert_eq!(
        cluster["groups"][1],
        value!({"group": 2, "grid": "default", "partitions": [1], "leader": node, "commits_per_minute": 90, "size_bytes": 4096})
    );
    assert_eq!(
        cluster["partitions"].as_array().unwrap().len(),
        PARTITIONS as usize
    );
    assert_eq!(
        cluster["partitions"][1],
        value!({
            "grid": "default",
            "partition": 1,
            "group": 2,
            "leader": node,
            "term": 3,
            "applied": 40,
            "replicas": [{"host": node, "lag": 2}]
        })
    );
}

#[tokio::test]
async fn lost_host_makes_the_gateway_unready() {
    let server = start().await;
    assert_eq!(
        server
            .client
            .get(url(&server, "/readyz"))
            .send()
            .await
            .unwrap()
            .status(),
        200
    );
    server.mesh.directory().remove_live_node(NODE);
    for request in [server.get("/cluster"), server.post("/cluster/verify", "")] {
        check_problem(request.send().await.unwrap(), 503, "unavailable").await;
    }
    let response = server
        .client
        .get(url(&server, "/readyz"))
        .send()
        .await
        .unwrap();
    check_problem(response, 503, "unavailable").await;
    assert_eq!(
        server
            .client
            .get(url(&server, "/healthz"))
            .send()
            .await
            .unwrap()
            .status(),
        200
    );
}

#[tokio::test]
async fn gateway_without_a_catalog_is_healthy_but_not_ready() {
    let (mesh, host) = cluster().await;
    let server = serve(oprc_gateway::GatewayConfig::default(), mesh, host).await;
    let response = server
        .client
        .get(url(&server, "/readyz"))
        .send()
        .await
        .unwrap();
    check_problem(response, 503, "unavailable").await;
    assert_eq!(
        server
            .client
            .head(url(&server, "/healthz"))
            .send()
            .await
            .unwrap()
            .status(),
        200
    );
    server.mesh.announce_catalog(server.host.view().into());
    assert_eq!(
        server
            .client
            .get(url(&server, "/readyz"))
            .send()
            .await
            .unwrap()
            .status(),
        200
    );
}

#[tokio::test]
async fn split_names_the_group_of_the_partition() {
    let server = start().await;
    let mut view = server.host.view();
    view.revision += 1;
    view.grids[0]
        .partitions
        .iter_mut()
        .for_each(|info| info.group = GroupId(9));
    server.mesh.announce_catalog(view.into());
    let begun = json(server.post("/cluster/split?partition=default/3", ""), 202).await;
    assert_eq!(begun, value!({"group": 9, "partitions": PARTITIONS}));
    for absent in ["default/4", "other/0", "default", ""] {
        problem(
            server.post(&format!("/cluster/split?partition={absent}"), ""),
            404,
            "not-found",
        )
        .await;
    }
}

#[tokio::test]
async fn verification_trusts_only_one_replica_on_a_live_host() {
    let server = start().await;
    let begun = json(server.post("/cluster/verify", ""), 202).await;
    assert_eq!(begun, value!({"items": [{"group": 1, "index": 9}]}));
    let begun = json(
        server.post(&format!("/cluster/verify?group=7&trusted={NODE}"), ""),
        202,
    )
    .await;
    assert_eq!(begun, value!({"items": [{"group": 7, "index": NODE.0}]}));
    problem(
        server.post("/cluster/verify?group=7&trusted=ffff", ""),
        409,
        "conflict",
    )
    .await;
    problem(
        server.post("/cluster/verify?group=7&trusted=+1", ""),
        400,
        "invalid",
    )
    .await;
    problem(
        server.post(&format!("/cluster/verify?trusted={NODE}"), ""),
        400,
        "invalid",
    )
    .await;
    problem(server.post("/cluster/verify?group=7", ""), 400, "invalid").await;
}

#[tokio::test]
async fn entries_for_the_archive_need_a_host_and_a_range() {
    let server = start().await;
    for query in [
        "?group=0&first=1&last=1".to_owned(),
        format!("?host={NODE}&group=0&first=1"),
        format!("?host={NODE}&group=0&first=2&last=1"),
    ] {
        problem(
            server.get(&format!("/cluster/archive{query}")),
            400,
            "invalid",
        )
        .await;
    }
}

#[tokio::test]
async fn positions_of_the_archive_have_at_most_one_mib() {
    let server = start().await;
    let pin = |bytes: usize| {
        let mut body = br#"{"groups":[]}"#.to_vec();
        body.resize(bytes, b' ');
        server
            .put("/cluster/archive", body)
            .header("content-type", "application/json")
    };
    let forwarded = problem(pin(1 << 20), 400, "invalid").await;
    assert!(
        forwarded.to_string().contains("this host has no grid"),
        "{forwarded}"
    );
    problem(pin((1 << 20) + 1), 413, "payload-too-large").await;
}

#[tokio::test]
async fn piece_of_a_backup_needs_its_state_or_component() {
    let server = start().await;
    for query in [
        "",
        "?backup=1&group=0",
        "?backup=1&group=0&host=x",
        "?component=x",
    ] {
        problem(
            server.get(&format!("/cluster/backup{query}")),
            400,
            "invalid",
        )
        .await;
    }
    let absent = "0".repeat(64);
    problem(
        server.get(&format!("/cluster/backup?component={absent}")),
        404,
        "not-found",
    )
    .await;
}
