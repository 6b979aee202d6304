//! An object's `authorize` decides about each call of a user, on the state that the method finds. A
//! refusal leaves nothing, and tells nothing.

use futures::future::join_all;
use oprc_tests::metrics::Metrics;
use oprc_tests::{Call, Class, Kind, Object, both, embedded, eventually};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::fixture::App;
use crate::messaging::async_invocations::{accepted, decided, later};

both!(removed_member_reads_nothing_from_a_cache_or_a_stale_replica);
embedded!(
    refusal_stores_nothing_and_hides_whether_the_object_exists,
    failure_of_the_rule_is_a_refusal_that_the_log_explains,
    rule_reads_another_object_for_each_kind_of_method,
    passing_failure_of_a_nested_call_is_no_refusal,
    waiting_call_is_authorized_again_when_it_runs,
    only_one_of_many_users_creates_an_object
);

/// Tells the guest's `authorize` what to do: see its `world.wit`.
pub(super) async fn set_rule(rooms: &Class, id: &str, rule: &'static str) {
    rooms
        .object(id)
        .field("PUT", "rule")
        .octets(rule)
        .send()
        .await
        .ok();
}

fn post(room: &Object) -> Call {
    room.method("post").json(&json!(["hello"]))
}

/// Calls of a writing method, a read-only one, a durable one and a workflow.
fn calls(room: &Object) -> [Call; 5] {
    [
        post(room).header("idempotency-key", "k"),
        room.method("notes"),
        room.method("visit").json(&json!(["visited"])),
        later(post(room)),
        room.method("whoami-later"),
    ]
}

/// The problem of a refused call, without the names that it has sent itself.
async fn refusal(call: Call) -> [Value; 3] {
    let reply = call.send().await;
    assert_eq!(reply.header("oprc-version"), None);
    let problem = reply.problem(Code::Denied);
    ["detail", "hint", "outcome"].map(|member| problem[member].clone())
}

async fn commits(app: &App) -> u64 {
    Metrics::of(&app.root)
        .await
        .sum("oprc_host_turns_committed_total", &[])
}

async fn refusal_stores_nothing_and_hides_whether_the_object_exists(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let trigger =
        "trigger = [{ on = ['error'], method = '*', call = { class = 'Absent', method = 'm' } }]";
    for setting in ["", "atomic = ['post', 'visit']", "instances = 'reused'"] {
        let rooms = app
            .rooms(&format!("{setting}\nexpire_after_hours = 1\n{trigger}"))
            .await;
        let anns = app.create(&rooms, "r", "ann").await;
        set_rule(&rooms, "r", "initialize").await;
        let before = commits(&app).await;

        let stranger = rooms.through(&app.user("bob"));
        let room = stranger.object("r");
        let expected = refusal(room.method("create")).await;
        for call in calls(&room)
            .into_iter()
            .chain(calls(&stranger.object("absent")))
        {
            assert_eq!(refusal(call).await, expected, "{setting}");
        }
        // `authorize` comes before the check of the arguments.
        room.invoke("post", json!([1])).await.problem(Code::Denied);
        assert_eq!(commits(&app).await, before, "{setting}");
        assert_eq!(rooms.work("kind=call").await, Vec::<Value>::new());

        // The key of a refused call is still unused.
        anns.invoke("invite", json!(["bob"])).await.expect(204);
        let posted = post(&room).header("idempotency-key", "k").send().await;
        assert_eq!(posted.expect(200).json(), 1);
        assert!(commits(&app).await > before);
        assert_eq!(rooms.object("r").fields().await["asked"], true);
    }
}

async fn failure_of_the_rule_is_a_refusal_that_the_log_explains(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app
        .rooms("limits = { cpu_ms = 200, wall_ms = 30000 }")
        .await;
    let room = app.create(&rooms, "r", "ann").await;
    let expected = refusal(room.method("create")).await;
    for (rule, reason) in [
        ("trap", "the rule is broken"),
        ("spin", "cpu_ms"),
        ("write", "may only read"),
        ("http", "cannot use HTTP"),
        ("call invite other", "is not read-only"),
    ] {
        set_rule(&rooms, "r", rule).await;
        for call in calls(&room) {
            assert_eq!(refusal(call).await, expected, "{rule}");
        }
        app.server.logged(&["`authorize` has failed", reason]).await;
    }
    rooms.object("other").get().await.problem(Code::NotFound);
}

async fn rule_reads_another_object_for_each_kind_of_method(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    for setting in ["", "atomic = ['post', 'visit']", "instances = 'reused'"] {
        let rooms = app.rooms(setting).await;
        app.create(&rooms, "team", "ann").await;
        set_rule(&rooms, "r", "call has-member team").await;

        let before = commits(&app).await;
        for call in calls(&rooms.through(&app.user("bob")).object("r")) {
            refusal(call).await;
        }
        assert_eq!(commits(&app).await, before, "{setting}");

        let room = rooms.through(&app.user("ann")).object("r");
        for call in calls(&room) {
            call.send().await.ok();
        }
        // The asynchronous calls of an object begin in their order.
        let last = accepted(&later(post(&room)).send().await);
        assert_eq!(decided(&room.class, &last).await["result"], 4, "{setting}");
        assert_eq!(rooms.work("kind=workflow").await.len(), 1);
    }
}

async fn passing_failure_of_a_nested_call_is_no_refusal(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("").await;
    let room = app.create(&rooms, "team", "ann").await.class.object("r");
    set_rule(&rooms, "r", "call has-member team").await;

    let quarantine = format!("{}/quarantine/has-member", rooms.path());
    app.root.put(&quarantine).send().await.expect(204);
    for call in calls(&room) {
        call.send().await.problem(Code::Suspended);
    }
    app.root.delete(&quarantine).send().await.expect(204);
    for call in calls(&room) {
        call.send().await.ok();
    }
}

async fn waiting_call_is_authorized_again_when_it_runs(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("").await;
    let room = app.create(&rooms, "r", "ann").await;

    // A read-only class accepts calls, and runs none.
    let read_only = format!("{}/read-only", rooms.path());
    app.root.put(&read_only).send().await.expect(204);
    accepted(
        &later(room.method("kick").json(&json!(["ann"])))
            .send()
            .await,
    );
    let mut waiting = Vec::new();
    for call in [
        post(&room),
        room.method("notes"),
        room.method("whoami-later"),
    ] {
        waiting.push(accepted(&later(call).send().await));
    }
    app.root.delete(&read_only).send().await.expect(204);

    for location in &waiting {
        let outcome = decided(&room.class, location).await;
        assert_eq!(outcome["problem"]["code"], "denied", "{outcome}");
    }
    assert_eq!(rooms.object("r").fields().await, json!({}));
    eventually("no workflow or dead letter is left", || async {
        rooms.work("").await.is_empty().then_some(())
    })
    .await;
}

async fn only_one_of_many_users_creates_an_object(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("").await;
    let create = |number| {
        let user = app.user(&format!("user-{number}"));
        rooms.through(&user).object("r").method("create").send()
    };
    let replies = join_all((0..20).map(create)).await;
    let count = |status| {
        replies
            .iter()
            .filter(|reply| reply.status == status)
            .count()
    };
    assert_eq!((count(204), count(403)), (1, 19));
}

async fn removed_member_reads_nothing_from_a_cache_or_a_stale_replica(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("").await;
    let room = app.create(&rooms, "r", "ann").await;
    let path = format!("{}/invoke/notes?consistency=stale", room.path());
    let trusted = app.root.get(&path).send().await.expect(200);
    assert!(trusted.header("oprc-stale-ms").is_some(), "{trusted:?}");

    let first = room.class.http.get(&path).send().await.expect(200);
    assert_eq!(first.header("oprc-stale-ms"), None);
    assert_eq!(first.header("cache-control"), Some("private, no-cache"));
    let again = || {
        room.class
            .http
            .get(&path)
            .header("if-none-match", first.etag())
    };
    again().send().await.expect(304);
    room.invoke("kick", json!(["ann"])).await.expect(204);
    refusal(again()).await;
}
