//! A subscriber of a read-only method gets its last result, whatever the method reads, and only
//! while the object admits that subscriber.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Object, both, embedded, eventually, guests};
use serde_json::{Value, json};

use super::fixture::App;
use crate::objects::queries::index;
use crate::streams::web_sockets::Socket;

both!(
    each_kind_of_read_is_watched,
    subscriber_of_a_busy_object_gets_the_last_result
);
embedded!(
    only_what_was_read_causes_a_run,
    removed_member_gets_no_later_result,
    removal_during_a_run_withholds_its_result,
    subscription_ends_with_its_object,
    run_is_repeated_after_the_timeout_of_a_callee,
    live_method_has_no_effects,
    deployment_can_close_a_subscription,
    limited_caller_gets_the_last_result
);

const MANIFEST: &str = "readonly = ['has-member', 'notes', 'look']
allow.methods = ['create', 'invite', 'kick', 'post', 'notes', 'look']
limits.wall_ms = 30000
allow.functions = ['look']
allow.http = ['http://127.0.0.1:9']
";

/// A server with rooms, and the room `r` of Ann.
pub(super) async fn start(kind: Kind) -> (App, Class, Object) {
    let app = App::start(kind).await;
    let manifest = MANIFEST.to_owned() + &index("by-tag", &["tags"]);
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), &manifest).await;
    let room = app.create(&rooms, "r", "ann").await;
    (app, rooms, room)
}

/// One subscription on a socket of its own.
pub(super) struct Live(pub(super) Socket);

impl Live {
    pub(super) async fn open(app: &App, user: &str, call: Value) -> Self {
        Self::with_token(app, &app.token(user), call).await
    }

    pub(super) async fn with_token(app: &App, token: &str, call: Value) -> Self {
        let bearer = format!("Bearer {token}");
        let headers = [("authorization", bearer.as_str())];
        let mut socket = Socket::try_open(&app.root, &headers).await.unwrap();
        socket.send(&json!({ "id": "s", "live": call })).await;
        Self(socket)
    }

    pub(super) async fn result(&mut self) -> Value {
        let message = self.0.next().await;
        assert_eq!(message["event"], "result", "{message}");
        message["data"]["result"].clone()
    }

    /// Reads lists until one has this length. Each must be longer than the one before.
    pub(super) async fn grows_to(&mut self, length: usize) {
        let mut last = None;
        while last != Some(length) {
            let next = self.result().await.as_array().map(Vec::len);
            assert!(next > last, "{next:?} after {last:?}");
            last = next;
        }
    }

    pub(super) async fn error(&mut self, code: &str) -> Value {
        let message = self.0.next().await;
        assert_eq!(message["error"]["code"], code, "{message}");
        message["error"].clone()
    }
}

pub(super) fn notes(rooms: &Class) -> Value {
    json!({ "class": rooms.name, "object": "r", "method": "notes" })
}

/// A call of the function `look`.
pub(super) fn look(rooms: &Class, what: &str) -> Value {
    json!({ "class": rooms.name, "method": "look", "payload": [rooms.name, what] })
}

pub(super) async fn post(room: &Object) {
    room.invoke("post", json!(["a"])).await.expect(200);
}

pub(super) async fn set(room: Object, fields: Value) {
    room.patch(&fields).send().await.ok();
}

async fn each_kind_of_read_is_watched(kind: Kind) {
    let (app, rooms, _) = start(kind).await;

    // A failure does not end a subscription, also that of a nested call.
    for (what, id, expected) in [("get a", "a", "1"), ("via get b", "b", "\"1\"")] {
        let mut live = Live::open(&app, "ann", look(&rooms, what)).await;
        let failure = live.0.next().await;
        assert_eq!(failure["data"]["code"], "function-error", "{failure}");
        post(&rooms.object(id)).await;
        assert_eq!(live.result().await, expected);
    }

    let mut found = Live::open(&app, "ann", look(&rooms, "find x")).await;
    let mut count = Live::open(&app, "ann", look(&rooms, "count x")).await;
    let mut listed = Live::open(&app, "ann", look(&rooms, "list")).await;
    assert_eq!(found.result().await, "");
    assert_eq!(count.result().await, "0");
    assert_eq!(listed.result().await, "3");

    // too large for an event
    let mut many: Vec<_> = (0..400).map(|number| format!("{number:0200}")).collect();
    many.push("x".into());
    for (id, tags, expected) in [
        ("a", json!(["y", "x"]), "a"),
        ("b", json!(many), "ab"),
        ("a", json!(["y"]), "b"),
    ] {
        set(rooms.object(id), json!({ "tags": tags })).await;
        assert_eq!(found.result().await, expected);
        assert_eq!(count.result().await, expected.len().to_string());
    }

    rooms.object("b").delete().send().await.ok();
    assert_eq!(found.result().await, "");
    assert_eq!(count.result().await, "0");
    assert_eq!(listed.result().await, "2");
}

#[test]
fn search_runs_again_only_for_the_objects_that_it_finds() {
    oprc_tests::run(async {
        let (app, rooms, _) = start(Kind::Embedded).await;
        let runs = || async {
            let metrics = Metrics::of(&app.root).await;
            metrics.sum("oprc_gateway_calls_total", &[("method", "look")])
        };
        let mut found = Live::open(&app, "ann", look(&rooms, "search ben le")).await;
        assert_eq!(found.result().await, "");
        eventually("a second run has its search watched", || async {
            (runs().await == 2).then_some(())
        })
        .await;

        for number in 0..20 {
            let title = format!("Ben {number}");
            set(rooms.object("b"), json!({ "title": title })).await;
        }
        set(rooms.object("a"), json!({ "title": "Lee, Benjamín" })).await;
        assert_eq!(found.result().await, "a");
        // One more can follow, which has the found object watched.
        assert!(runs().await <= 4);

        for (id, title, expected) in [("b", "Ben Leigh", "ab"), ("a", "Lee, Ann", "b")] {
            set(rooms.object(id), json!({ "title": title })).await;
            assert_eq!(found.result().await, expected);
        }
    });
}

async fn only_what_was_read_causes_a_run(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let runs = || async {
        let metrics = Metrics::of(&app.root).await;
        metrics.sum(
            "oprc_gateway_calls_total",
            &[("method", "look"), ("outcome", "ok")],
        )
    };
    let mut found = Live::open(&app, "ann", look(&rooms, "find x")).await;
    assert_eq!(found.result().await, "");
    eventually("a second run has its query watched", || async {
        (runs().await == 2).then_some(())
    })
    .await;

    let mut own = Live::open(&app, "ann", notes(&rooms)).await;
    own.grows_to(0).await;
    for count in 1..=5 {
        // `notes` runs, but has the same result
        set(rooms.object("r"), json!({ "tags": [count] })).await;
        post(&room).await;
        assert_eq!(own.result().await, json!(vec!["a"; count]));
    }
    assert_eq!(runs().await, 2);
}

/// Subscribers join at any moment of the commits, so that each could miss the last one.
async fn subscriber_of_a_busy_object_gets_the_last_result(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let mut subscribers = Vec::new();
    post(&room).await;
    for count in 2..=40 {
        subscribers.push(Live::open(&app, "ann", notes(&rooms)).await);
        let mut other = Live::open(&app, "ann", look(&rooms, "get r")).await;
        post(&room).await;
        let expected = count.to_string();
        if other.result().await != expected {
            assert_eq!(other.result().await, expected);
        }
    }
    for subscriber in &mut subscribers {
        subscriber.grows_to(40).await;
    }
}

#[test]
fn subscription_outlasts_the_crash_of_its_host() {
    oprc_tests::run(async {
        let (app, rooms, room) = start(Kind::Apart).await;
        let mut live = Live::open(&app, "ann", notes(&rooms)).await;
        live.grows_to(0).await;

        app.server.kill_host();
        app.server.start_host();
        eventually("the host serves again", || async {
            let reply = room.invoke("notes", json!([])).await;
            (reply.status == 200).then_some(())
        })
        .await;
        post(&room).await;
        let mut message = live.0.next().await;
        // a restart that takes long is reported
        while message["event"] == "failure" {
            message = live.0.next().await;
        }
        if message["data"]["result"] != json!(["a"]) {
            live.grows_to(1).await;
        }
    });
}

async fn removed_member_gets_no_later_result(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    Live::open(&app, "bob", notes(&rooms))
        .await
        .error("denied")
        .await;

    room.invoke("invite", json!(["bob"])).await.ok();
    let mut bob = Live::open(&app, "bob", notes(&rooms)).await;
    bob.grows_to(0).await;
    room.invoke("kick", json!(["bob"])).await.ok();
    post(&room).await;
    bob.error("denied").await;

    // The rule reads another object, and only that one changes.
    let team = app.create(&rooms, "team", "bob").await;
    let rule = json!({ "rule": { "$text": "call has-member team" } });
    set(rooms.object("r"), rule).await;
    let mut bob = Live::open(&app, "bob", notes(&rooms)).await;
    bob.grows_to(1).await;
    team.invoke("kick", json!(["bob"])).await.ok();
    bob.error("denied").await;
}

async fn removal_during_a_run_withholds_its_result(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let mut call = look(&rooms, "await other");
    call["object"] = "r".into();
    let mut live = Live::open(&app, "ann", call).await;
    eventually("the method runs", || async {
        let logs = app.root.get(format!("{}/logs", rooms.path())).send().await;
        logs.json().to_string().contains("waiting").then_some(())
    })
    .await;

    room.invoke("kick", json!(["ann"])).await.ok();
    post(&rooms.object("other")).await;
    live.error("denied").await;
}

async fn subscription_ends_with_its_object(kind: Kind) {
    let (app, rooms, _) = start(kind).await;
    let mut live = Live::open(&app, "ann", notes(&rooms)).await;
    live.grows_to(0).await;

    // The next object with this id would admit Ann too.
    rooms.object("r").delete().send().await.ok();
    post(&app.create(&rooms, "r", "ann").await).await;
    let end = json!({ "id": "s", "event": "end", "data": { "reason": "deleted" } });
    assert_eq!(live.0.next().await, end);

    live.0
        .send(&json!({ "id": "s", "live": notes(&rooms) }))
        .await;
    live.grows_to(1).await;
}

/// The callee never reports what it has read, so no commit would cause the next run.
async fn run_is_repeated_after_the_timeout_of_a_callee(kind: Kind) {
    let app = App::start(kind).await;
    let manifest = "readonly = ['look']\nallow.functions = ['look']\nlimits.wall_ms = 1000";
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), manifest).await;
    let mut live = Live::open(&app, "ann", look(&rooms, "via await late")).await;
    eventually("two runs have ended", || async {
        let metrics = Metrics::of(&app.root).await;
        (metrics.sum("oprc_gateway_calls_total", &[("method", "look")]) >= 2).then_some(())
    })
    .await;

    set(rooms.object("late"), json!({ "count": 1 })).await;
    let mut message = live.0.next().await;
    // timeouts that last long are reported
    while message["event"] == "failure" {
        assert_ne!(message["data"]["code"], "function-error");
        message = live.0.next().await;
    }
    assert_eq!(message["data"]["result"], "\"1\"", "{message}");
}

async fn live_method_has_no_effects(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let writing = json!({ "class": rooms.name, "object": "r", "method": "post", "payload": ["a"] });
    let developer = app.issuer.token("developer", "oprc:admin");
    for (call, reason) in [
        (writing, "cannot subscribe"),
        (look(&rooms, "post r"), "read-only"),
        (look(&rooms, "http 127.0.0.1:9"), "cannot be watched"),
    ] {
        let mut live = Live::with_token(&app, &developer, call).await;
        let error = live.error("invalid").await.to_string();
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(room.invoke("notes", json!([])).await.json(), json!([]));
}

async fn deployment_can_close_a_subscription(kind: Kind) {
    let (app, rooms, _) = start(kind).await;
    let mut live = Live::open(&app, "ann", notes(&rooms)).await;
    live.grows_to(0).await;

    rooms
        .redeploy(guests::private_room(), "readonly = ['notes']")
        .await
        .ok();
    live.error("denied").await;
}

async fn limited_caller_gets_the_last_result(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let key = json!({ "name": "slow", "scopes": ["call"], "limits": { "rate": 2, "burst": 2 } });
    let key = app
        .root
        .post("/api/v1/keys")
        .json(&key)
        .send()
        .await
        .ok()
        .json();
    room.invoke("invite", json!(["key:slow"])).await.ok();

    let mut live = Live::with_token(&app, key["token"].as_str().unwrap(), notes(&rooms)).await;
    live.grows_to(0).await;
    for count in 1..=3 {
        post(&room).await;
        live.grows_to(count).await;
    }
}
