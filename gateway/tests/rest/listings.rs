//! Listings of objects and fields: order, pages and cursors.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use oprc_types::catalog::{ClassSettings, Index};
use oprc_types::clock::now_ms;
use oprc_types::id::Digest;
use oprc_types::manifest::Manifest;
use serde_json::json as value;

use crate::fake_host::settings;
use crate::test_gateway::{TestGateway, json, problem, start};

/// Reads all pages, and returns `member` of each item.
async fn pages(server: &TestGateway, path: &str, limit: usize, member: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = json(server.get(&format!("{path}limit={limit}{cursor}")), 200).await;
        let items = page["items"].as_array().unwrap();
        assert!(items.len() <= limit);
        all.extend(
            items
                .iter()
                .map(|item| item[member].as_str().unwrap().to_owned()),
        );
        match page["next"].as_str() {
            Some(next) => {
                assert_eq!(items.len(), limit, "only the last page may be incomplete");
                cursor = format!("&cursor={next}");
            }
            None => return all,
        }
    }
}

#[tokio::test]
async fn objects_of_all_partitions_are_listed_once_in_id_order() {
    let server = start().await;
    let ids: BTreeSet<String> = (0..97).map(|n| format!("o{}", n * 7919 % 1000)).collect();
    for id in &ids {
        server.host.put_object("Counter", id, &[]);
    }
    server.host.put_object("Other", "o1", &[]);
    let expected: Vec<_> = ids.into_iter().collect();
    for (limit, page_items_max) in [
        (1, u64::MAX),
        (7, 1),
        (10, 3),
        (96, 4),
        (97, u64::MAX),
        (1_000, 5),
    ] {
        server
            .host
            .page_items_max
            .store(page_items_max, Ordering::Relaxed);
        let listed = pages(&server, "/classes/Counter/objects?", limit, "id").await;
        assert_eq!(
            listed, expected,
            "limit {limit}, partitions return {page_items_max} items"
        );
    }
    let tens: Vec<_> = expected
        .iter()
        .filter(|id| id.starts_with("o1"))
        .cloned()
        .collect();
    assert_eq!(
        pages(&server, "/classes/Counter/objects?prefix=o1&", 3, "id").await,
        tens
    );
    let page = json(
        server.get("/classes/Counter/objects?prefix=o1&limit=1"),
        200,
    )
    .await;
    assert_eq!(page["items"][0], value!({"id": tens[0], "version": 1}));
}

#[tokio::test]
async fn class_without_objects_has_an_empty_listing() {
    let server = start().await;
    assert_eq!(
        json(server.get("/classes/Counter/objects"), 200).await,
        value!({"items": [], "next": null})
    );
    problem(server.get("/classes/Unknown/objects"), 404, "not-found").await;
    problem(
        server.get("/classes/Counter/objects/unknown/fields"),
        404,
        "not-found",
    )
    .await;
}

#[tokio::test]
async fn fields_are_listed_in_key_order() {
    let server = start().await;
    let keys: Vec<String> = (0..25).map(|n| format!("k{n:02}")).collect();
    let fields: Vec<(&str, &[u8])> = keys
        .iter()
        .map(|key| (key.as_str(), &b"text"[..]))
        .collect();
    server.host.put_object("Counter", "alice", &fields);
    for limit in [1, 7, 25, 100] {
        assert_eq!(
            pages(
                &server,
                "/classes/Counter/objects/alice/fields?",
                limit,
                "key"
            )
            .await,
            keys
        );
    }
    let page = json(
        server.get("/classes/Counter/objects/alice/fields?prefix=k1&limit=2"),
        200,
    )
    .await;
    let item = |key| value!({"key": key, "value": {"$text": "text"}});
    assert_eq!(page["items"], value!([item("k10"), item("k11")]));
    let response = server
        .get("/classes/Counter/objects/alice/fields")
        .send()
        .await
        .unwrap();
    assert!(response.headers().contains_key("etag"));
}

#[tokio::test]
async fn invalid_page_parameters_are_rejected() {
    let server = start().await;
    for query in [
        "limit=0",
        "limit=1001",
        "limit=x",
        "cursor=xyz",
        "page=2",
        "limit=1&limit=2",
        "prefix=a%0Ab",
    ] {
        problem(
            server.get(&format!("/classes/Counter/objects?{query}")),
            400,
            "invalid",
        )
        .await;
    }
    server
        .host
        .put_object("Counter", "a", &[("k", b"1"), ("l", b"2")]);
    let page = json(server.get("/classes/Counter/objects/a/fields?limit=1"), 200).await;
    let cursor = page["next"].as_str().unwrap();
    problem(
        server.get(&format!("/classes/Counter/objects?cursor={cursor}")),
        400,
        "invalid",
    )
    .await;
    problem(
        server.get("/classes/Counter/objects/a/fields?prefix=%00"),
        400,
        "invalid",
    )
    .await;
}

#[tokio::test]
async fn query_of_an_index_that_is_being_built_is_rejected() {
    let server = start().await;
    let index = Index {
        name: "by-due".into(),
        fields: vec!["due".into()],
        ..Index::default()
    };
    let settings = ClassSettings {
        indexes: vec![index],
        ..settings()
    };
    server
        .host
        .put_class("Order", Digest::of(b"order"), settings);
    server.mesh.announce_catalog(server.host.view().into());
    let error = problem(
        server.get("/classes/Order/objects?order=-due"),
        503,
        "unavailable",
    )
    .await;
    assert_eq!(error["detail"], "the index by-due of Order is being built");
    let count = problem(
        server.get("/classes/Order/object-count?where=due>1"),
        503,
        "unavailable",
    )
    .await;
    assert_eq!(count["detail"], error["detail"]);
    problem(
        server.get("/classes/Order/object-count?order=due"),
        400,
        "invalid",
    )
    .await;
    let indexes = json(server.get("/classes/Order"), 200).await["indexes"].take();
    assert_eq!(
        indexes,
        value!([{ "name": "by-due", "fields": ["due"], "unique": false, "state": "building" }])
    );
    let missing = problem(
        server.get("/classes/Order/objects?where=size=1"),
        400,
        "invalid",
    )
    .await;
    assert!(
        missing["hint"]
            .as_str()
            .unwrap()
            .contains("fields = [\"size\"]"),
        "{missing}"
    );
    problem(
        server.get("/classes/Order/objects?order=due&prefix=a"),
        400,
        "invalid",
    )
    .await;
}

#[tokio::test]
async fn description_of_a_class_has_its_schedules() {
    let server = start().await;
    let manifest =
        "[[class.schedule]]\nname = \"yearly\"\ncron = \"0 0 1 1 *\"\nfunction = \"report\"";
    let settings = Manifest::parse(manifest).unwrap().settings;
    server
        .host
        .put_class("Order", Digest::of(b"order"), settings);
    server.mesh.announce_catalog(server.host.view().into());
    let mut schedules = json(server.get("/classes/Order"), 200).await["schedules"].take();
    let next_at_ms = schedules[0]["next_at_ms"].take().as_u64().unwrap();
    assert!(
        next_at_ms > now_ms() && next_at_ms.is_multiple_of(86_400_000),
        "{next_at_ms}"
    );
    let expected = value!([{
        "name": "yearly", "cron": "0 0 1 1 *", "timezone": "UTC", "object": null, "method": "report",
        "missed": "run-once", "next_at_ms": null,
    }]);
    assert_eq!(schedules, expected);
}
