//! The text of `oprc status`.

#![allow(clippy::unwrap_used)]
use super::*;
use serde_json::{Value, json};

use crate::testing::cluster_document;

fn summary(partitions: &[u64]) -> Value {
    json!({ "group": 17, "grid": "default", "partitions": partitions, "commits_per_minute": 90, "size_bytes": 5 << 20 })
}

#[test]
fn unknown_values_are_dashes() {
    let cluster = json!({
        "hosts": [{ "id": "00000000000000ab", "zone": "", "state": "lost" }],
        "groups": [{ "group": 17, "grid": "default", "partitions": [3], "commits_per_minute": 90 }],
        "partitions": [{ "group": 17, "leader": null, "term": 2, "applied": 17,
                         "replicas": [{ "host": "00000000000000ab", "lag": null }] }]
    });
    insta::assert_snapshot!(text(&cluster_document(cluster)));
}

#[test]
fn members_and_states_of_a_later_release_are_no_error() {
    let host = json!({ "id": "00000000000000ab", "zone": "", "state": "later", "more": 1 });
    let cluster = json!({ "hosts": [host], "groups": [], "partitions": [], "more": 1 });
    assert!(text(&cluster_document(cluster)).contains("unknown"));
}

#[test]
fn halted_replica_is_named_with_the_reason() {
    let cluster = json!({
        "hosts": [{ "id": "00000000000000ab", "zone": "", "state": "alive" }],
        "groups": [summary(&[3])],
        "partitions": [{ "group": 17, "leader": null, "term": 2, "applied": 17,
                         "replicas": [{ "host": "00000000000000ab", "lag": 1, "halted": "kind 9 is unknown" }] }]
    });
    assert!(text(&cluster_document(cluster)).ends_with(
        "\n\npartition default/3 has halted on host 00000000000000ab: kind 9 is unknown"
    ));
}

#[test]
fn differing_replicas_are_named_with_what_to_do() {
    let replica = |host: &str, quarantined: bool| json!({ "host": host, "lag": 0, "quarantined": quarantined });
    let group = |verification: &Value, replicas: Value| {
        json!({ "group": 17, "leader": "a1", "term": 2, "applied": 17,
                "verification": verification, "replicas": replicas })
    };
    let differs = json!({ "result": "differs", "differing": ["b1"] });
    let undecided = json!({ "result": "undecided", "differing": ["a1", "b1"] });
    let cluster = |partitions: &[u64]| {
        json!({
            "hosts": [],
            "groups": [summary(partitions)],
            "catalog": group(&differs, json!([replica("a1", false), replica("b1", true)])),
            "partitions": [group(&undecided, json!([replica("a1", false), replica("b1", false)]))],
        })
    };
    let shared = text(&cluster_document(cluster(&[0, 1])));
    assert!(
        shared.contains("the group of partitions default/0-1 has different states"),
        "{shared}"
    );
    assert!(
        shared.contains("`oprc cluster verify --partition default/0 --trust HOST`"),
        "{shared}"
    );
    let text = text(&cluster_document(cluster(&[3])));
    let rebuilt = "\n\nthe catalog is being rebuilt on host b1, because its state was damaged";
    assert!(text.contains(rebuilt), "{text}");
    assert!(
        text.contains("\n\npartition default/3 has different states on hosts a1, b1, "),
        "{text}"
    );
    assert!(
        text.contains("`oprc cluster verify --partition default/3 --trust HOST`"),
        "{text}"
    );
}

#[test]
fn host_ids_are_abbreviated_without_ambiguity() {
    let host = |id: &str, zone: &str| json!({ "id": id, "zone": zone, "state": "alive", "processor_percent": 35, "leads": 1, "holds": 1, "reclaimable_bytes": 12 << 20 });
    let replicas = json!([{ "host": "3f2a9c0000000000", "lag": 0 }, { "host": "3f2a910000000000", "lag": 12 }]);
    let placed =
        json!({ "leader": "3f2a910000000000", "term": 4, "applied": 90, "replicas": replicas });
    let mut partition = placed.clone();
    partition["group"] = json!(17);
    let cluster = json!({
        "hosts": [host("3f2a9c0000000000", "east"), host("3f2a910000000000", "west")],
        "catalog": placed,
        "groups": [summary(&[0, 1, 2, 5])],
        "partitions": [partition],
    });
    insta::assert_snapshot!(text(&cluster_document(cluster)));
}
