//! The expiry of a field belongs to its value, and fields that are due together share a commit.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use oprc_tests::{Class, Kind, Object, Server, eventually, guests, run};
use oprc_types::version::NEWEST_VARIABLE;
use serde_json::{Value, json};

pub(super) const HOUR_MS: u64 = 3_600_000;

/// A time in milliseconds since the Unix epoch.
pub(crate) fn in_hours(hours: u64) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    now.as_secs() * 1_000 + hours * HOUR_MS
}

/// The first page of an object's fields.
pub(super) async fn field_page(object: &Object) -> Value {
    let page = object.class.http.get(format!("{}/fields", object.path()));
    page.send().await.expect(200).json()
}

/// When the fields of a small object expire.
pub(crate) async fn expiry_times(object: &Object) -> BTreeMap<String, u64> {
    let page = field_page(object).await;
    let time = |item: &Value| {
        let key = item["key"].as_str()?.to_owned();
        Some((key, item["expires_at_ms"].as_u64()?))
    };
    let items = page["items"].as_array().unwrap();
    items.iter().filter_map(time).collect()
}

pub(crate) async fn expiring_keys(object: &Object) -> Vec<String> {
    expiry_times(object).await.into_keys().collect()
}

pub(crate) async fn write_expiring(object: &Object, key: &str, value: Value, at_ms: u64) {
    let document = json!({ "fields": { key: value }, "expires_at_ms": { key: at_ms } });
    let request = object.class.http.patch(object.path()).json(&document);
    request.send().await.ok();
}

/// Starts a server of cluster version 32, and restarts it with the newest program.
pub(crate) async fn server_before_finalize() -> Server {
    let server = Server::prepare(Kind::Embedded);
    server.start_host_with(&[(NEWEST_VARIABLE, "32")]);
    server.ready().await;
    server.restart_ahead(Duration::ZERO).await;
    server
}

pub(crate) async fn finalize(server: &Server) {
    eventually("the cluster is finalised", || async {
        (server.cli(&["cluster", "finalize"]).await.code == 0).then_some(())
    })
    .await;
}

async fn call(object: &Object, method: &str, arguments: Value) {
    object.invoke(method, arguments).await.expect(204);
}

/// Waits until the object has at least this version, and no message waits for it.
async fn settled_version(class: &Class, object: &Object, at_least: u64) -> u64 {
    eventually("the due fields are deleted", || async {
        let has_begun = object_version(class).await >= at_least;
        let filter = format!("kind=message&object={}", object.id);
        (has_begun && class.work(&filter).await.is_empty()).then_some(())
    })
    .await;
    object_version(class).await
}

/// The version of the only object, which may be too large to read.
async fn object_version(class: &Class) -> u64 {
    let objects = class.http.get(format!("{}/objects", class.path()));
    let objects = objects.send().await.expect(200).json();
    objects["items"][0]["version"].as_u64().unwrap()
}

#[test]
fn method_keeps_the_expiry_of_a_value_that_it_changes_and_of_no_other() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Show", guests::mailer(), "").await;
        let object = class.object("a");
        let at_ms = in_hours(1);
        for key in ["n", "changed", "replaced", "deleted", "cleared/a"] {
            write_expiring(&object, key, json!(2), at_ms).await;
        }

        call(&object, "bump", json!([])).await;
        call(&object, "extend", json!(["changed"])).await;
        call(&object, "replace", json!(["replaced"])).await;
        call(&object, "forget", json!(["deleted"])).await;
        call(&object, "forget", json!(["cleared"])).await;
        call(&object, "expire", json!(["absent", HOUR_MS])).await;
        for key in ["deleted", "cleared/a", "absent"] {
            call(&object, "extend", json!([key])).await;
        }
        assert_eq!(
            json!(expiry_times(&object).await),
            json!({ "changed": at_ms, "n": at_ms })
        );

        let version = object.version().await;
        server.restart_ahead(Duration::from_hours(2)).await;
        assert_eq!(
            settled_version(&class, &object, version + 1).await,
            version + 1
        );
        assert_eq!(
            object.fields().await,
            json!({ "absent": 0, "cleared/a": 0, "deleted": 0, "replaced": 1 })
        );
    });
}

#[test]
fn write_of_a_client_ends_the_expiry_of_the_values_that_it_replaces() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = Class::deploy(&server, "Show", guests::mailer(), "").await;
        let object = class.object("a");
        for key in ["patched", "put", "deleted", "kept"] {
            write_expiring(&object, key, json!(2), in_hours(1)).await;
        }

        object.field("DELETE", "deleted").send().await.ok();
        let values = json!({ "patched": 3, "deleted": 3 });
        object.patch(&values).send().await.ok();
        object.field("PUT", "put").json(&json!(3)).send().await.ok();
        assert_eq!(expiring_keys(&object).await, ["kept"]);

        object.put(&json!({ "kept": 3 })).send().await.ok();
        assert!(expiring_keys(&object).await.is_empty());
    });
}

#[test]
fn upgrade_hook_moves_the_expiry_of_a_field_that_it_renames() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = Class::deploy(&server, "Order", guests::counter(), "").await;
        let object = class.object("a");
        let at_ms = in_hours(1);
        write_expiring(&object, "total", json!(900), at_ms).await;

        class.redeploy(guests::upgrader(), "").await.ok();
        assert_eq!(object.invoke("add", json!([1])).await.ok().json(), 901);
        assert_eq!(
            json!(expiry_times(&object).await),
            json!({ "amount": at_ms })
        );
    });
}

#[test]
fn upgrade_fails_if_it_is_uncertain_whether_the_hook_renames_an_expiring_field() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = Class::deploy(&server, "Order", guests::counter(), "").await;
        let object = class.object("a");
        write_expiring(&object, "total", json!(0), in_hours(1)).await;

        class.redeploy(guests::upgrader(), "").await.ok();
        let refused = object.invoke("add", json!([1])).await.expect(409);
        let problem = refused.json().to_string();
        assert!(problem.contains("the expiring field total"), "{problem}");
        assert!(problem.contains("call `expire` for amount"), "{problem}");
        assert_eq!(expiring_keys(&object).await, ["total"]);
    });
}

/// Returns the number of commits that delete this many expiring fields of one object.
async fn commits_to_expire(fields: u32) -> u64 {
    let server = Server::start(Kind::Embedded).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Meter", guests::mailer(), "").await;
    let object = class.object("a");
    call(&object, "bump", json!([])).await;
    for first in (0..fields).step_by(500) {
        call(&object, "remember", json!([first, 500, HOUR_MS])).await;
    }
    let last = format!("seen/{}", fields - 1);
    object.field("GET", &last).send().await.expect(200);
    call(
        &object,
        "post",
        json!([class.name, "a", "bump", "[]", 9 * HOUR_MS, null]),
    )
    .await;

    let written = object_version(&class).await;
    server.restart_ahead(Duration::from_hours(2)).await;
    let commits = settled_version(&class, &object, written + 1).await - written;

    assert_eq!(object.fields().await, json!({ "n": 1, "sent": 1 }));
    commits
}

#[test]
fn fields_that_are_due_together_share_their_commits() {
    run(async { assert_eq!(commits_to_expire(2_500).await, 3) });
}

#[test]
#[ignore = "slow"]
fn object_holds_200_000_expiring_fields_and_deletes_1_000_in_each_commit() {
    run(async { assert_eq!(commits_to_expire(200_000).await, 200) });
}

#[test]
fn trigger_fires_for_each_field_although_one_commit_cannot_send_all_messages() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let audit = Class::deploy(&server, "Audit", guests::mailer(), "").await;
        let manifest = format!(
            "[class.limits]\nmessages_max = 7\n[[class.trigger]]\non = [\"delete\"]\n\
             field = \"seen/*\"\ncall = {{ class = \"{}\", object = \"log\", method = \"record\" }}",
            audit.name
        );
        let class = Class::deploy(&server, "Meter", guests::mailer(), &manifest).await;
        call(&class.object("a"), "remember", json!([0, 40, 1])).await;

        eventually("each deletion is recorded", || async {
            let reply = audit.object("log").get().await;
            (reply.status == 200 && reply.json()["fields"]["count"] == 40).then_some(())
        })
        .await;
    });
}

#[test]
fn expiries_of_cluster_version_32_happen_at_their_times_before_and_after_finalize() {
    run(async {
        let server = server_before_finalize().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Token", guests::mailer(), "").await;
        let object = class.object("a");
        for (key, hours) in [("before", 1), ("after", 3), ("replaced", 3), ("later/a", 3)] {
            write_expiring(&object, key, json!(2), in_hours(hours)).await;
        }
        let version = object.version().await;
        server.restart_ahead(Duration::from_hours(2)).await;
        assert_eq!(
            settled_version(&class, &object, version + 1).await,
            version + 1
        );

        finalize(&server).await;
        call(&object, "replace", json!(["replaced"])).await;
        call(&object, "forget", json!(["later"])).await;
        write_expiring(&object, "later/a", json!(3), in_hours(5)).await;
        let version = object.version().await;
        server.restart_ahead(Duration::from_hours(4)).await;
        assert_eq!(
            settled_version(&class, &object, version + 1).await,
            version + 1
        );
        assert_eq!(
            object.fields().await,
            json!({ "later/a": 3, "replaced": 1 })
        );

        server.restart_ahead(Duration::from_hours(6)).await;
        settled_version(&class, &object, version + 2).await;
        assert_eq!(object.fields().await, json!({ "replaced": 1 }));
    });
}
