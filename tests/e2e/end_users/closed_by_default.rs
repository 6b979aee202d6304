//! What the platform does for a user besides calls needs a mark, and the consent of `authorize`.

use oprc_tests::{Class, Kind, both, embedded, guests};
use oprc_types::error::Code;
use serde_json::json;

use super::fixture::{App, ROOM};
use super::scripted_rooms::{Output, act, deploy, open_gate};
use crate::messaging::async_invocations::{accepted, decided, later};

both!(removed_member_gets_no_further_output);
embedded!(
    user_calls_asynchronously_only_what_is_marked,
    user_cancels_only_what_is_marked_and_authorized,
    passed_on_error_reaches_a_user_only_if_it_is_declared
);

async fn user_calls_asynchronously_only_what_is_marked(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let manifest = format!("{ROOM}allow.asynchronous = ['post']");
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), &manifest).await;
    let room = app.create(&rooms, "r", "ann").await;

    accepted(&later(room.method("post").json(&json!(["a"]))).send().await);
    let problem = later(room.method("notes"))
        .send()
        .await
        .problem(Code::Denied);
    assert!(problem["hint"].to_string().contains("`asynchronous`"));
    accepted(&later(rooms.object("r").method("notes")).send().await);
}

async fn user_cancels_only_what_is_marked_and_authorized(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), ROOM).await;
    let room = app.create(&rooms, "r", "ann").await;
    let location = accepted(&later(room.method("whoami-later")).send().await);
    let cancel = || room.class.http.post(format!("{location}/cancel")).send();
    let membership = async |method| rooms.object("r").invoke(method, json!(["ann"])).await.ok();

    let problem = cancel().await.problem(Code::Denied);
    assert!(problem["hint"].to_string().contains("`cancellable`"));

    let manifest = format!("{ROOM}allow.cancellable = ['whoami-later']");
    rooms.redeploy(guests::private_room(), &manifest).await.ok();
    membership("kick").await;
    cancel().await.problem(Code::Denied);

    membership("invite").await;
    cancel().await.ok();
    decided(&room.class, &location).await;
}

async fn passed_on_error_reaches_a_user_only_if_it_is_declared(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let manifest = "allow.methods = ['create', 'look']";
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), manifest).await;
    let room = app.create(&rooms, "r", "ann").await;

    let declared = room.invoke("look", json!(["", r#"pass "sold out""#])).await;
    assert_eq!(declared.problem(Code::FunctionError)["error"], "sold out");

    let foreign = json!(["", r#"pass {"balance":1234567}"#]);
    for _first_and_replayed in 0..2 {
        let call = room.method("look").header("idempotency-key", "k");
        let problem = call.json(&foreign).send().await.problem(Code::Trap);
        assert!(!problem.to_string().contains("balance"), "{problem}");
        assert!(problem["invocation_id"].is_string(), "{problem}");
    }
    let of_operator = rooms.object("r").invoke("look", foreign).await;
    let problem = of_operator.problem(Code::FunctionError);
    assert_eq!(problem["error"]["balance"], 1_234_567);
}

async fn removed_member_gets_no_further_output(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app.root, "").await;
    let room = app.create(&rooms, "r", "ann").await;
    act(&room, "k", "start:before,wait,after").await;
    let mut output = Output::open(&room, "k").await;
    assert_eq!(output.next().await["data"]["payload"], "before");

    rooms.object("r").invoke("kick", json!(["ann"])).await.ok();
    open_gate(&rooms).await;
    assert_eq!(output.rest().await, ["denied"]);
    assert_eq!(Output::open(&room, "k").await.rest().await, ["denied"]);
}
