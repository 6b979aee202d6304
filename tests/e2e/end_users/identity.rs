//! Methods see the id and the claims of their user, however and whenever they run. A call belongs
//! to its user, and not to a token.

use oprc_tests::jwt_issuer::claims;
use oprc_tests::{Http, Kind, both, embedded, eventually};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::authorize::set_rule;
use super::fixture::App;
use crate::durable::nested_call_crashes::dies_at;
use crate::messaging::async_invocations::{accepted, decided, later};

both!(claims_reach_nested_and_asynchronous_calls_and_workflows);
embedded!(
    call_belongs_to_its_user_with_any_token,
    replay_is_not_refused_after_its_effects
);

/// A subject that the name of its caller has in an escaped form.
const ANN: &str = "auth0|ann smith";

fn ann_with(app: &App, email: &str) -> Http {
    let mut claims = claims(ANN, "openid", 3_600);
    claims["email"] = email.into();
    app.root.with_key(&app.issuer.sign(&claims))
}

fn parse(text: &Value) -> Value {
    serde_json::from_str(text.as_str().unwrap()).unwrap()
}

/// Checks a result of `whoami`.
#[track_caller]
fn assert_is_ann(identity: &Value, email: &str) {
    assert_eq!(identity[0], ANN, "{identity}");
    assert_eq!(parse(&identity[1])["email"], email);
}

async fn claims_reach_nested_and_asynchronous_calls_and_workflows(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("").await;
    app.create(&rooms, "r", ANN).await;
    let email = "ann@example.com";
    let hers = rooms.through(&ann_with(&app, email));
    let room = hers.object("r");

    assert_is_ann(&room.method("whoami").send().await.json(), email);
    let nested = room.invoke("visit", json!(["other"])).await.expect(200);
    assert_is_ann(&parse(&nested.json()), email);
    let workflow = accepted(&later(room.method("whoami-later")).send().await);
    let call = accepted(&later(room.method("whoami")).send().await);
    assert_is_ann(&decided(&hers, &call).await["result"], email);

    // The workflow has begun before that call, so it ends although its user has left.
    room.invoke("kick", json!([ANN])).await.expect(204);
    rooms.object("r").method("proceed").send().await.expect(204);
    assert_is_ann(&decided(&hers, &workflow).await["result"], email);

    let of_key = rooms.object("r").method("whoami").send().await;
    assert_eq!(of_key.json(), json!(["key:root", "{}"]));
}

async fn call_belongs_to_its_user_with_any_token(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("").await;
    let room = app.create(&rooms, "r", ANN).await;
    room.invoke("invite", json!(["bob"])).await.expect(204);
    let bob = app.user("bob");
    let refreshed = ann_with(&app, "new");

    let visit = async |http: &Http| {
        let call = rooms.through(http).object("r").method("visit");
        let call = call.json(&json!(["other"])).header("idempotency-key", "k");
        parse(&call.send().await.expect(200).json())
    };
    assert_is_ann(&visit(&ann_with(&app, "old")).await, "old");
    assert_is_ann(&visit(&refreshed).await, "old");
    assert_eq!(visit(&bob).await[0], "bob");

    let workflow = accepted(&later(room.method("whoami-later")).send().await);
    let cancel = format!("{workflow}/cancel");
    for (http, status) in [(&bob, 404), (&refreshed, 200)] {
        http.get(&workflow).send().await.expect(status);
        http.post(&cancel).send().await.expect(status);
    }

    let impostor = rooms.through(&app.user("key:root")).object("r");
    impostor
        .method("whoami")
        .send()
        .await
        .problem(Code::Unauthenticated);
}

async fn replay_is_not_refused_after_its_effects(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("").await;
    app.create(&rooms, "team", ANN).await;
    set_rule(&rooms, "r", "call has-member team").await;

    // The first nested call is that of the rule. The second one ends the user's access.
    let room = rooms.through(&ann_with(&app, "first")).object("r");
    let resign = || room.method("resign").json(&json!(["team"]));
    dies_at(&app.server, "after-call:2", async || {
        drop(resign().header("idempotency-key", "k").try_send().await);
    })
    .await;

    let note = eventually("the turn is finished without its client", || async {
        let notes = rooms.object("r").method("notes").try_send().await.ok()?;
        notes.json().get(0).cloned()
    });
    assert_eq!(parse(&note.await)["email"], "first");
    let room = rooms.through(&ann_with(&app, "second")).object("r");
    let resign = || room.method("resign").json(&json!(["team"]));
    resign()
        .header("idempotency-key", "k")
        .send()
        .await
        .expect(204);
    resign().send().await.problem(Code::Denied);
}
