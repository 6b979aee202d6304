//! Live queries: errors before the stream begins, and the limit for all of them together.

use oprc_types::catalog::{ClassSettings, Index};
use oprc_types::id::Digest;
use reqwest::Response;

use crate::fake_host::settings;
use crate::test_gateway::{TestGateway, check_problem, problem, start, until_accepted};

/// Queries of a class with up to 16 partitions; see `LIVE_QUERY_PARTITIONS_MAX` of the gateway.
const LIVE_QUERIES_MAX: usize = 64;
const PATH: &str = "/classes/Order/live-query?where=status%3Dopen";

/// A gateway with a class that has two indexes. That of `due` is being built.
async fn start_with_indexes() -> TestGateway {
    let server = start().await;
    let index = |name: &str, field: &str| Index {
        name: name.into(),
        fields: vec![field.into()],
        times: Vec::new(),
    };
    let indexes = vec![index("by-status", "status"), index("by-due", "due")];
    server.host.put_class(
        "Order",
        Digest::of(b"order"),
        ClassSettings {
            indexes,
            ..settings()
        },
    );
    server.mesh.announce_catalog(server.host.view().into());
    server
}

#[tokio::test]
async fn query_fails_before_its_stream_begins() {
    let server = start_with_indexes().await;
    problem(server.get("/classes/Order/live-query"), 400, "invalid").await;
    problem(
        server.get("/classes/Order/live-query?where=size%3D1"),
        400,
        "invalid",
    )
    .await;
    problem(
        server.get("/classes/Order/live-query?where=due%3D1"),
        503,
        "unavailable",
    )
    .await;
}

#[tokio::test]
async fn live_queries_past_the_limit_are_rejected() {
    let server = start_with_indexes().await;
    let mut streams: Vec<Response> = Vec::new();
    for _ in 0..LIVE_QUERIES_MAX {
        let mut stream = server.get(PATH).send().await.unwrap();
        assert_eq!(stream.status(), 200);
        let opening = stream.chunk().await.unwrap().unwrap();
        assert!(opening.starts_with(b"event: reset\n"), "{opening:?}");
        streams.push(stream);
    }
    check_problem(server.get(PATH).send().await.unwrap(), 429, "overloaded").await;
    streams.pop();
    until_accepted("a closed stream no longer counts", || server.get(PATH)).await;
}
