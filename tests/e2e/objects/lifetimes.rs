//! The lifetime of an object follows its last writing call and the deployed `expire_after_hours`.

use std::time::Duration;

use oprc_tests::{Class, Kind, Object, Server, eventually, guests, run};
use serde_json::json;

use super::expiry_of_values::{HOUR_MS, field_page, finalize, in_hours, server_before_finalize};

fn lifetime(hours: u32) -> String {
    format!("expire_after_hours = {hours}\nreadonly = [\"count\"]")
}

/// Deploys a class, and creates an object of it.
async fn new_object(server: &Server, manifest: &str) -> Object {
    let class = Class::deploy(server, "Cart", guests::mailer(), manifest).await;
    let object = class.object("a");
    object.invoke("bump", json!([])).await.expect(204);
    object
}

async fn redeploy(object: &Object, manifest: &str) {
    object.class.redeploy(guests::mailer(), manifest).await.ok();
}

async fn is_deleted(object: &Object) {
    eventually("the object is deleted", || async {
        (object.get().await.status == 404).then_some(())
    })
    .await;
}

/// Waits until the object is to be deleted in this many hours from the real time, rounded.
async fn expires_in(object: &Object, hours: u64) {
    eventually(&format!("the object expires in {hours} hours"), || async {
        let at_ms = field_page(object).await["object_expires_at_ms"].as_u64()?;
        (at_ms.abs_diff(in_hours(hours)) < HOUR_MS / 2).then_some(())
    })
    .await;
}

#[test]
fn writing_call_renews_the_lifetime_also_if_it_changes_nothing() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let called = new_object(&server, &lifetime(24)).await;
        let [read, absent] = ["read", "absent"].map(|id| called.class.object(id));
        read.invoke("bump", json!([])).await.expect(204);

        server.restart_ahead(Duration::from_hours(20)).await;
        for object in [&called, &absent] {
            object.invoke("forget", json!(["none"])).await.expect(204);
        }
        read.invoke("count", json!([])).await.expect(200);
        absent.get().await.expect(404);

        server.restart_ahead(Duration::from_hours(26)).await;
        is_deleted(&read).await;
        expires_in(&called, 45).await;
        assert_eq!(called.version().await, 1);
        server.restart_ahead(Duration::from_hours(46)).await;
        is_deleted(&called).await;
    });
}

#[test]
fn existing_objects_follow_a_raised_lowered_added_or_removed_lifetime() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let raised = new_object(&server, &lifetime(24)).await;
        let lowered = new_object(&server, &lifetime(720)).await;
        let added = new_object(&server, "").await;
        let removed = new_object(&server, &lifetime(24)).await;
        let interrupted = new_object(&server, &lifetime(24)).await;
        redeploy(&interrupted, "").await;

        server.restart_ahead(Duration::from_hours(10)).await;
        interrupted.invoke("bump", json!([])).await.expect(204);
        redeploy(&raised, &lifetime(48)).await;
        for object in [&lowered, &added, &interrupted] {
            redeploy(object, &lifetime(24)).await;
        }
        redeploy(&removed, "").await;
        expires_in(&lowered, 35).await;

        server.restart_ahead(Duration::from_hours(26)).await;
        expires_in(&lowered, 35).await;
        expires_in(&raised, 49).await;
        expires_in(&added, 35).await;
        expires_in(&interrupted, 35).await;

        server.restart_ahead(Duration::from_hours(50)).await;
        for object in [&raised, &lowered, &added, &interrupted] {
            is_deleted(object).await;
        }
        removed.get().await.expect(200);
    });
}

#[test]
fn object_that_is_idle_for_longer_than_a_lowered_lifetime_gets_that_lifetime_once() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let lowered = new_object(&server, &lifetime(720)).await;
        let rolled_back = new_object(&server, &lifetime(24)).await;
        redeploy(&rolled_back, &lifetime(720)).await;

        server.restart_ahead(Duration::from_hours(100)).await;
        expires_in(&rolled_back, 721).await;
        redeploy(&lowered, &lifetime(24)).await;
        let rollback = ["class", "rollback", rolled_back.class.name.as_str()];
        assert_eq!(server.cli(&rollback).await.code, 0);
        for object in [&lowered, &rolled_back] {
            expires_in(object, 125).await;
        }
    });
}

#[test]
fn objects_of_cluster_version_32_keep_their_time_unless_the_lifetime_has_changed() {
    run(async {
        let server = server_before_finalize().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let early = new_object(&server, &lifetime(1)).await;
        let unchanged = new_object(&server, &lifetime(24)).await;
        let raised = new_object(&server, &lifetime(24)).await;
        let added = new_object(&server, "").await;
        redeploy(&raised, &lifetime(48)).await;
        redeploy(&added, &lifetime(24)).await;

        server.restart_ahead(Duration::from_hours(3)).await;
        is_deleted(&early).await;
        finalize(&server).await;
        expires_in(&added, 28).await;
        // The host adjusts a later deployment only after all earlier classes.
        let last = new_object(&server, "").await;
        redeploy(&last, &lifetime(24)).await;
        expires_in(&last, 28).await;

        server.restart_ahead(Duration::from_hours(26)).await;
        is_deleted(&unchanged).await;
        expires_in(&raised, 49).await;
    });
}
