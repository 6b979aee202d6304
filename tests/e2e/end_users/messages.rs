//! When a step, a message or a task of a user's call reaches a public method of another object, the
//! `authorize` of that object decides.

use oprc_tests::{Class, Kind, Object, both, embedded, eventually, guests};
use serde_json::{Value, json};

use super::fixture::App;
use super::scripted_rooms::{act, idle};
use crate::messaging::async_invocations::{accepted, decided, later};

both!(callee_of_a_step_refuses_a_stranger);
embedded!(
    step_fails_at_once_if_its_callee_violates_a_unique_index,
    receiver_refuses_the_messages_and_tasks_of_a_stranger,
    message_of_an_object_to_itself_passes_its_user_on,
    timers_and_granted_messages_keep_the_rights_of_the_class
);

const MANIFEST: &str = "readonly = ['notes']
tasks = ['speak']
workflows = ['consult']
allow.methods = ['create', 'invite', 'post', 'notes', 'whoami', 'act', 'consult']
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

async fn grant(rooms: &Class, method: &str) {
    let manifest = format!("{MANIFEST}allow.as_class = ['{}.{method}']", rooms.name);
    rooms.redeploy(guests::private_room(), &manifest).await.ok();
}

/// The outcome of a workflow of `room` whose step calls this method of the room `private`.
async fn consult(room: &Object, method: &str) -> Value {
    let call = room.method("consult").json(&json!(["private", method]));
    let workflow = accepted(&later(call).send().await);
    decided(&room.class, &workflow).await
}

/// Waits until a room has exactly these notes.
async fn await_notes(rooms: &Class, room: &str, notes: &[&str]) {
    eventually("the room has the notes", || async {
        let found = rooms.object(room).method("notes").send().await.json();
        (found == json!(notes)).then_some(())
    })
    .await;
}

async fn callee_of_a_step_refuses_a_stranger(kind: Kind) {
    let (app, rooms, own) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    // Only `notes` is read-only, so the two are delivered in different ways.
    for method in ["notes", "whoami"] {
        let outcome = consult(&own, method).await;
        assert_eq!(outcome["problem"]["code"], "denied", "{outcome}");
    }
    let of_operator = consult(&rooms.object("own"), "notes").await;
    assert_eq!(of_operator["result"], r#"["secret"]"#);

    grant(&rooms, "notes").await;
    assert_eq!(consult(&own, "notes").await["result"], r#"["secret"]"#);

    let private = rooms.object("private");
    private.invoke("invite", json!(["eve"])).await.ok();
    let outcome = consult(&own, "whoami").await;
    let identity: Value = serde_json::from_str(outcome["result"].as_str().unwrap()).unwrap();
    assert_eq!(identity[0], "eve");
}

async fn step_fails_at_once_if_its_callee_violates_a_unique_index(kind: Kind) {
    let (app, rooms, own) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let index = "[[class.index]]\nname = 'eve'\nfields = ['member:eve']\nunique = true";
    let one_room = format!("{MANIFEST}{index}");
    rooms.redeploy(guests::private_room(), &one_room).await.ok();

    let second = own.method("consult").json(&json!(["second", "create"]));
    let workflow = accepted(&later(second).send().await);
    let outcome = decided(&own.class, &workflow).await;
    assert_eq!(outcome["problem"]["code"], "unique-violation", "{outcome}");
    rooms.object("second").get().await.expect(404);
}

async fn receiver_refuses_the_messages_and_tasks_of_a_stranger(kind: Kind) {
    let (app, rooms, own) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    // The messages arrive in order, so the reply also shows that `tell` is settled.
    act(&own, "a", "tell:private request:private").await;
    await_notes(&rooms, "own", &["answer"]).await;
    act(&own, "b", "start:intrude").await;
    await_notes(&rooms, "own", &["answer", "speech"]).await;
    await_notes(&rooms, "private", &["secret"]).await;

    let private = rooms.object("private");
    private.invoke("invite", json!(["eve"])).await.ok();
    act(&own, "c", "tell:private request:private").await;
    await_notes(&rooms, "private", &["secret", "told", "asked"]).await;
    act(&own, "d", "start:intrude").await;
    await_notes(&rooms, "private", &["secret", "told", "asked", "intruded"]).await;
}

async fn message_of_an_object_to_itself_passes_its_user_on(kind: Kind) {
    let (app, rooms, own) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    act(&own, "a", "relay:private").await;
    await_notes(&rooms, "own", &["answer"]).await;
    act(&own, "b", "consult:private").await;
    await_notes(&rooms, "own", &["answer", "consulted"]).await;
    await_notes(&rooms, "private", &["secret"]).await;

    let private = rooms.object("private");
    private.invoke("invite", json!(["eve"])).await.ok();
    act(&own, "c", "relay:private").await;
    await_notes(&rooms, "private", &["secret", "asked"]).await;
    act(&own, "d", "consult:private").await;
    await_notes(&rooms, "private", &["secret", "asked", "consulted"]).await;
}

async fn timers_and_granted_messages_keep_the_rights_of_the_class(kind: Kind) {
    let (app, rooms, own) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    act(&own, "a", "nudge:private").await;
    await_notes(&rooms, "private", &["secret", "told"]).await;

    grant(&rooms, "post").await;
    act(&own, "b", "tell:private").await;
    await_notes(&rooms, "private", &["secret", "told", "told"]).await;
    idle(&rooms.object("private")).await;
}
