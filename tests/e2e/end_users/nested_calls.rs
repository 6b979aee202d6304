//! When a call for a user reaches a public method of another object, the `authorize` of that object
//! decides.

use oprc_tests::{Class, Kind, Object, both, embedded, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::fixture::App;
use super::live_methods::{Live, look};

both!(callee_refuses_a_stranger_in_each_kind_of_caller);
embedded!(
    live_method_follows_the_rule_of_its_callee,
    class_keeps_its_rights_where_no_user_could_call,
    refusal_after_effects_is_stored_and_no_dead_letter
);

const MANIFEST: &str = "readonly = ['notes', 'look']
allow.methods = ['create', 'invite', 'kick', 'post', 'notes', 'look', 'visit', 'whoami']
allow.functions = ['look']
allow.visitors = ['look']
";

/// A server on which Ann has the room `private` with one note. Also returns the room of Eve.
async fn start(kind: Kind) -> (App, Class, Object) {
    let app = App::start(kind).await;
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), MANIFEST).await;
    let private = app.create(&rooms, "private", "ann").await;
    private.invoke("post", json!(["secret"])).await.ok();
    let own = app.create(&rooms, "own", "eve").await;
    (app, rooms, own)
}

async fn redeploy(rooms: &Class, manifest: &str) {
    rooms.redeploy(guests::private_room(), manifest).await.ok();
}

async fn private_notes(rooms: &Class) -> Value {
    rooms.object("private").method("notes").send().await.json()
}

async fn callee_refuses_a_stranger_in_each_kind_of_caller(kind: Kind) {
    let (app, rooms, own) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let arguments = json!([rooms.name, "notes private"]);
    let function = |class: &Class| class.function("look").json(&arguments);

    for setting in ["", "atomic = ['visit']"] {
        redeploy(&rooms, &format!("{MANIFEST}{setting}")).await;
        for call in [
            own.method("look").json(&arguments),
            own.method("visit").json(&json!(["private"])),
            function(&own.class),
        ] {
            call.send().await.problem(Code::Denied);
        }
    }
    let of_visitor = function(&rooms.through(&app.server.http()));
    of_visitor.send().await.problem(Code::Unauthenticated);
    assert_eq!(private_notes(&rooms).await, json!(["secret"]));

    for client in [app.user("ann"), app.root.clone()] {
        let reply = function(&rooms.through(&client)).send().await;
        assert_eq!(reply.expect(200).json(), r#"["secret"]"#);
    }
    let private = rooms.object("private");
    private.invoke("invite", json!(["eve"])).await.ok();
    own.invoke("visit", json!(["private"])).await.expect(200);
}

async fn live_method_follows_the_rule_of_its_callee(kind: Kind) {
    let (app, rooms, _) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let mut member = Live::open(&app, "ann", look(&rooms, "notes private")).await;
    assert_eq!(member.result().await, r#"["secret"]"#);
    let mut stranger = Live::open(&app, "eve", look(&rooms, "notes private")).await;
    stranger.error("denied").await;

    let private = rooms.object("private");
    private.invoke("invite", json!(["bob"])).await.ok();
    private.invoke("kick", json!(["ann"])).await.ok();
    member.error("denied").await;
}

async fn class_keeps_its_rights_where_no_user_could_call(kind: Kind) {
    let (app, rooms, own) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let name = &rooms.name;
    let read = || own.method("look").json(&json!([name, "notes private"]));

    let granted = format!("{MANIFEST}allow.as_class = ['{name}.notes']");
    for manifest in [granted, MANIFEST.replace("'post', 'notes',", "'post',")] {
        redeploy(&rooms, &manifest).await;
        assert_eq!(read().send().await.expect(200).json(), r#"["secret"]"#);
        let write = own.invoke("visit", json!(["private"])).await;
        write.problem(Code::Denied);
    }

    let invalid = format!("{MANIFEST}allow.as_class = ['{name}']");
    let refused = rooms.redeploy(guests::private_room(), &invalid).await;
    assert!(
        refused.problem(Code::Invalid)["hint"]
            .to_string()
            .contains("Counter.add")
    );
}

async fn refusal_after_effects_is_stored_and_no_dead_letter(kind: Kind) {
    let (app, rooms, own) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    // `visit` posts with the rights of the class, and is then refused `whoami`.
    let granted = format!("{MANIFEST}allow.as_class = ['{}.post']", rooms.name);
    redeploy(&rooms, &granted).await;

    for replayed in [None, Some("true")] {
        let call = own.method("visit").json(&json!(["private"]));
        let reply = call.header("idempotency-key", "k").send().await;
        assert_eq!(reply.header("idempotency-replayed"), replayed);
        reply.problem(Code::Denied);
    }
    assert_eq!(private_notes(&rooms).await, json!(["secret", "a visitor"]));
    assert!(rooms.work("object=own").await.is_empty());
}
