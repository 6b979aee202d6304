//! A change costs one run however many watch it, and a small message for each of them.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Kind, both, embedded};
use oprc_types::clock::now_ms;
use serde_json::{Value, json};

use super::fixture::App;
use super::live_methods::{Live, look, notes, post, set, start};
use crate::streams::web_sockets::Socket;

both!(
    commit_costs_one_run_for_any_number_of_members,
    pipelined_calls_keep_their_order_and_follow_their_results
);
embedded!(
    method_that_reads_its_caller_runs_for_each,
    result_and_verdict_follow_the_clock,
    socket_has_more_subscriptions_than_calls
);

pub(super) async fn runs(app: &App, method: &str) -> u64 {
    let metrics = Metrics::of(&app.root).await;
    metrics.sum("oprc_gateway_calls_total", &[("method", method)])
}

pub(super) async fn socket_of(app: &App, user: &str) -> Socket {
    let bearer = format!("Bearer {}", app.token(user));
    let headers = [("authorization", bearer.as_str())];
    Socket::try_open(&app.root, &headers).await.unwrap()
}

/// Waits until the live methods of a socket are up to date. Returns their messages until then.
pub(super) async fn sync(socket: &mut Socket) -> Vec<Value> {
    socket.send(&json!({ "id": "sync", "sync": true })).await;
    let mut messages = Vec::new();
    loop {
        match socket.next().await {
            reply if reply["id"] == "sync" => return messages,
            message => messages.push(message),
        }
    }
}

async fn commit_costs_one_run_for_any_number_of_members(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let long = "x".repeat(10_000);
    room.invoke("post", json!([long])).await.ok();

    let mut pages = Vec::new();
    for size in [3, 30] {
        while pages.len() < size {
            let user = format!("user-{}", pages.len());
            room.invoke("invite", json!([user])).await.ok();
            let mut page = socket_of(&app, &user).await;
            page.send(&json!({ "id": "s", "live": notes(&rooms), "patches": true }))
                .await;
            assert_eq!(page.next().await["data"]["result"][0], long);
            pages.push(page);
        }
        // A first run can be repeated, for a commit from just before it.
        post(&room).await;
        for page in &mut pages {
            page.next().await;
        }

        // Runs of `authorize` count under the name of the method too.
        let before = runs(&app, "notes").await;
        set(rooms.object("r"), json!({ "tags": [size] })).await;
        room.invoke("invite", json!([format!("another-{size}")]))
            .await
            .ok();
        post(&room).await;
        for page in &mut pages {
            let message = page.next().await;
            assert_eq!(message["data"]["patch"][0]["value"], "a");
            assert!(message.to_string().len() < 250, "{message}");
        }
        assert_eq!(runs(&app, "notes").await - before, 1, "{size} pages");
    }
}

async fn method_that_reads_its_caller_runs_for_each(kind: Kind) {
    let (app, rooms, _) = start(kind).await;
    let mut open = Vec::new();
    for (what, quote) in [("me", ""), ("via me", "\"")] {
        for user in ["ann", "bob"] {
            let mut live = Live::open(&app, user, look(&rooms, what)).await;
            assert_eq!(live.result().await, format!("{quote}{user}{quote}"));
            open.push(live);
        }
    }
    for (user, expected) in [("ann", "[]"), ("bob", "denied")] {
        let mut live = Live::open(&app, user, look(&rooms, "as r")).await;
        assert_eq!(live.result().await, expected);
        open.push(live);
    }
}

async fn result_and_verdict_follow_the_clock(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let end_ms = now_ms() + 4_000;
    let rule = json!({ "rule": { "$text": format!("until {end_ms}") } });
    set(rooms.object("r"), rule).await;
    let mut is_open = Live::open(&app, "ann", look(&rooms, &format!("before {end_ms}"))).await;
    let mut guest = Live::open(&app, "ann", notes(&rooms)).await;

    // On a busy machine, the time can be over before the first run.
    while is_open.result().await == "true" {}
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    post(&rooms.object(&room.id)).await;
    let mut message = guest.0.next().await;
    if message["data"]["result"] == json!([]) {
        message = guest.0.next().await;
    }
    assert_eq!(message["error"]["code"], "denied", "{message}");
}

async fn pipelined_calls_keep_their_order_and_follow_their_results(kind: Kind) {
    let (app, rooms, _) = start(kind).await;
    let mut socket = socket_of(&app, "ann").await;
    socket
        .send(&json!({ "id": "s", "live": notes(&rooms) }))
        .await;
    socket.next().await;
    let call = |id: &str, after: Option<String>, text: Value| {
        let call =
            json!({ "class": rooms.name, "object": "r", "method": "post", "payload": [text] });
        json!({ "id": id, "call": call, "after": after, "sync": true })
    };

    let texts: Vec<_> = (0..40).map(|number| number.to_string()).collect();
    let mut after = None;
    for text in &texts {
        socket
            .send(&call(text, after.replace(text.clone()), json!(text)))
            .await;
    }
    let mut shown = json!([]);
    let mut replies = 0;
    while replies < texts.len() {
        let mut message = socket.next().await;
        if message["id"] == "s" {
            shown = message["data"]["result"].take();
        } else {
            assert!(
                shown.as_array().unwrap().contains(&message["id"]),
                "{message} {shown}"
            );
            replies += 1;
        }
    }
    assert_eq!(shown, json!(texts));

    // The client would repeat the first of these.
    socket.send(&call("wrong", None, json!(7))).await;
    assert_eq!(socket.next().await["error"]["code"], "invalid");
    for earlier in ["wrong", "skipped", "unknown"] {
        socket
            .send(&call("skipped", Some(earlier.into()), json!("a")))
            .await;
        assert_eq!(
            socket.next().await,
            json!({ "id": "skipped", "skipped": true })
        );
    }
    assert_eq!(sync(&mut socket).await, [] as [Value; 0]);
}

async fn socket_has_more_subscriptions_than_calls(kind: Kind) {
    let (app, rooms, _) = start(kind).await;
    let mut socket = socket_of(&app, "ann").await;
    for row in 0..400 {
        let call = look(&rooms, &format!("count {row}"));
        socket
            .send(&json!({ "id": row.to_string(), "live": call }))
            .await;
    }
    for _ in 0..400 {
        let message = socket.next().await;
        assert_eq!(message["data"]["result"], "0", "{message}");
    }
}
