//! Durable messages are sent atomically with their turn, and run once, in order for each pair of
//! sender and receiver. Also timers, failures and dead letters.

use std::time::{Duration, Instant};

use oprc_tests::{Class, Object, Server, both, embedded, eventually, guests};
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::limits::PAGE_BYTES_MAX;
use serde_json::{Value, json};

both!(timers_are_shown_and_end_with_their_object);
embedded!(
    messages_arrive_in_order_and_once,
    failed_turn_sends_nothing,
    timers_are_replaced_and_cancelled,
    a_timer_may_set_the_next,
    failing_message_is_retried_and_blocks_only_its_pair,
    page_of_dead_letters_ends_at_its_size,
    functions_may_be_called,
    sends_are_limited,
    only_writing_methods_can_send
);

pub(crate) async fn deploy(server: &Server, manifest: &str) -> Class {
    Class::deploy(server, "Mail", guests::mailer(), manifest).await
}

/// The field `count` of an object that may not exist.
async fn count(object: &Object) -> u64 {
    let reply = object.get().await;
    if reply.status == 404 {
        0
    } else {
        reply.expect(200).json()["fields"]["count"]
            .as_u64()
            .unwrap_or(0)
    }
}

pub(crate) async fn counts_to(object: &Object, expected: u64) {
    eventually(
        &format!("{} has got {expected} messages", object.id),
        || async {
            let count = count(object).await;
            assert!(
                count <= expected,
                "{count} messages arrived, {expected} were sent"
            );
            (count == expected).then_some(())
        },
    )
    .await;
}

/// The numbers that an object has recorded, in order of arrival.
pub(crate) async fn notes(object: &Object) -> Vec<u64> {
    let fields = object.fields().await;
    let notes = fields
        .as_object()
        .unwrap()
        .iter()
        .filter(|(key, _)| key.starts_with("note/"));
    notes.map(|(_, value)| value.as_u64().unwrap()).collect()
}

pub(crate) fn note(class: &Class, to: &Object, n: u64, delay: u64, key: Option<&str>) -> Value {
    let payload = json!({ "n": n }).to_string();
    json!({ "class": class.name, "id": to.id, "method": "note", "payload": payload, "delay": delay, "key": key })
}

async fn messages_arrive_in_order_and_once(server: Server) {
    let class = deploy(&server, "").await;
    let receivers: Vec<Object> = (0..8).map(|n| class.object(format!("r{n}"))).collect();
    let ids: Vec<&str> = receivers.iter().map(|object| object.id.as_str()).collect();
    for sender in ["s0", "s1"] {
        for first in [0, 20] {
            let arguments = json!({ "class": class.name, "ids": ids, "first": first, "count": 20 });
            class
                .object(sender)
                .invoke("send-many", arguments)
                .await
                .expect(204);
        }
    }
    for receiver in &receivers {
        counts_to(receiver, 80).await;
        let notes = notes(receiver).await;
        // every number arrives once from each of the two senders, in the order of its sender
        let mut next = [0_u64; 2];
        for n in &notes {
            let of = next.iter().position(|next| next == n);
            let of = of.unwrap_or_else(|| panic!("{n} is out of order in {notes:?}"));
            next[of] += 1;
        }
        assert_eq!(next, [40, 40], "{notes:?}");
        assert_eq!(receiver.version().await, 80, "one turn each");
    }
    assert_eq!(
        class.object("s0").version().await,
        2,
        "being run changes the receiver only"
    );
}

async fn failed_turn_sends_nothing(server: Server) {
    let class = deploy(&server, "").await;
    let arguments = json!({ "class": class.name, "id": "r" });
    class
        .object("s")
        .invoke("send-and-fail", arguments)
        .await
        .problem(Code::FunctionError);
    // a later message of the same sender arrives after it
    let receiver = class.object("r");
    class
        .object("s")
        .invoke("post", note(&class, &receiver, 7, 0, None))
        .await
        .expect(204);
    counts_to(&receiver, 1).await;
    assert_eq!(notes(&receiver).await, [7]);
}

async fn timers_are_replaced_and_cancelled(server: Server) {
    let class = deploy(&server, "").await;
    let sender = class.object("s");
    let receiver = class.object("r");
    let begin = Instant::now();
    for (n, delay, key) in [(1, 60_000, "a"), (2, 60_000, "b"), (3, 3_000, "c")] {
        sender
            .invoke("post", note(&class, &receiver, n, delay, Some(key)))
            .await
            .expect(204);
    }
    sender
        .invoke("post", note(&class, &receiver, 4, 300, Some("a")))
        .await
        .expect(204);
    assert_eq!(
        sender
            .invoke("cancel", json!({ "key": "b" }))
            .await
            .expect(200)
            .json(),
        true
    );
    assert_eq!(
        sender
            .invoke("cancel", json!({ "key": "b" }))
            .await
            .expect(200)
            .json(),
        false
    );
    let other = class.object("other");
    assert_eq!(
        other
            .invoke("cancel", json!({ "key": "a" }))
            .await
            .expect(200)
            .json(),
        false,
        "not its own"
    );
    counts_to(&receiver, 2).await;
    assert!(
        begin.elapsed() >= Duration::from_secs(3),
        "a timer is never early"
    );
    assert_eq!(notes(&receiver).await, [4, 3]);
    assert_eq!(
        sender
            .invoke("cancel", json!({ "key": "c" }))
            .await
            .expect(200)
            .json(),
        false,
        "it has gone off"
    );
    // a time in the past is due at once
    let payload = json!({ "n": 5 }).to_string();
    let past = json!({
        "class": class.name, "id": "r", "method": "note", "payload": payload, "at": now_ms() - 5_000, "key": null,
    });
    sender.invoke("post-at", past).await.expect(204);
    counts_to(&receiver, 3).await;
}

async fn timers_are_shown_and_end_with_their_object(server: Server) {
    let class = deploy(&server, "").await;
    let sender = class.object("s");
    let receiver = class.object("r");
    for key in ["b", "retry"] {
        sender
            .invoke("post", note(&class, &receiver, 1, 3_600_000, Some(key)))
            .await
            .expect(204);
    }
    let timers = class.path() + "/work?object=s&kind=timer";
    let listed = class.http.get(&timers).send().await.expect(200).json();
    let names: Vec<&Value> = listed["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|timer| &timer["id"])
        .collect();
    assert_eq!(names, ["b", "retry"]);
    assert_eq!(
        (
            &listed["items"][0]["receiver"]["object"],
            &listed["items"][0]["method"]
        ),
        (&json!("r"), &json!("note"))
    );
    let object = format!("{}/s", class.name);
    let table = server.cli(&["work", "ls", &object]).await.ok();
    assert!(table.contains(&format!("{}/r.note", class.name)), "{table}");
    let shown = server.cli(&["work", "show", &object, "retry"]).await.ok();
    assert!(shown.contains("waiting"), "{shown}");
    server.cli(&["work", "cancel", &object, "b"]).await.ok();
    class
        .http
        .post(class.path() + "/work/b/cancel?object=s&kind=timer")
        .send()
        .await
        .problem(Code::NotFound);

    // a timer that is due soon ends with its object
    sender
        .invoke("post", note(&class, &sender, 1, 1_000, Some("soon")))
        .await
        .expect(204);
    class.http.delete(sender.path()).send().await.expect(204);
    assert_eq!(
        class.http.get(&timers).send().await.expect(200).json()["items"],
        json!([])
    );
    // a later timer of another object shows that the time has passed
    class
        .object("t")
        .invoke("post", note(&class, &receiver, 2, 1_500, None))
        .await
        .expect(204);
    counts_to(&receiver, 1).await;
    sender.get().await.problem(Code::NotFound);
}

async fn a_timer_may_set_the_next(server: Server) {
    let class = deploy(&server, "").await;
    let object = class.object("clock");
    object
        .invoke("tick", json!({ "left": 30, "delay": 5 }))
        .await
        .expect(204);
    counts_to(&object, 31).await;
    assert_eq!(object.version().await, 31);
}

async fn failing_message_is_retried_and_blocks_only_its_pair(server: Server) {
    let class = deploy(&server, "").await;
    let receiver = class.object("r");
    let stubborn = json!({
        "class": class.name, "id": "r", "method": "stubborn", "payload": "{\"n\": 1}", "delay": 0, "key": null,
    });
    class.object("s").invoke("post", stubborn).await.expect(204);
    class
        .object("s")
        .invoke("post", note(&class, &receiver, 2, 0, None))
        .await
        .expect(204);
    class
        .object("other")
        .invoke("post", note(&class, &receiver, 3, 0, None))
        .await
        .expect(204);
    counts_to(&receiver, 1).await;
    assert_eq!(
        notes(&receiver).await,
        [3],
        "the message of another sender is delivered"
    );
    receiver.patch(&json!({ "ok": true })).send().await.ok();
    counts_to(&receiver, 3).await;
    assert_eq!(notes(&receiver).await, [3, 1, 2]);
}

async fn page_of_dead_letters_ends_at_its_size(server: Server) {
    const LETTERS: usize = 6;
    let class = deploy(&server, "[class.messages]\nattempts = 1").await;
    let payload = format!("{{\"n\": 1{}}}", " ".repeat(PAGE_BYTES_MAX / 2));
    for n in 0..LETTERS {
        let stubborn = json!({
            "class": class.name, "id": format!("r{n}"), "method": "stubborn", "payload": payload, "delay": 0, "key": null,
        });
        class.object("s").invoke("post", stubborn).await.expect(204);
    }
    let page_sizes = async || {
        let mut sizes = Vec::new();
        let mut cursor = String::new();
        loop {
            let path = format!("{}/work?state=dead-letter&limit=1000{cursor}", class.path());
            let page = class.http.get(path).send().await.expect(200).json();
            sizes.push(page["items"].as_array().unwrap().len());
            let Some(next) = page["next"].as_str() else {
                return sizes;
            };
            cursor = format!("&cursor={next}");
        }
    };
    let sizes = eventually("all messages are dead letters", || async {
        Some(page_sizes().await).filter(|sizes| sizes.iter().sum::<usize>() == LETTERS)
    })
    .await;
    // One letter leaves capacity, and the next partition can add two.
    assert!(sizes.iter().all(|size| *size <= 3), "{sizes:?}");
}

async fn functions_may_be_called(server: Server) {
    let class = deploy(&server, "").await;
    let payload = format!("{{\"text\": \"hello {}\"}}", class.name);
    let arguments = json!({ "class": class.name, "function": "shout", "payload": payload });
    class
        .object("s")
        .invoke("send-to-function", arguments)
        .await
        .expect(204);
    server
        .logged(&[&format!("shouted hello {}", class.name)])
        .await;
}

async fn sends_are_limited(server: Server) {
    let class = deploy(&server, "[class.limits]\nmessages_max = 50").await;
    let send = |ids: &[&str], count: u32| {
        let arguments = json!({ "class": class.name, "ids": ids, "first": 0, "count": count });
        let sender = class.object("s");
        async move { sender.invoke("send-many", arguments).await }
    };
    send(&["r"], 50).await.expect(204);
    counts_to(&class.object("r"), 50).await;
    let problem = send(&["q"], 51).await.problem(Code::WriteLimit);
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("messages_max = 50"),
        "{problem}"
    );
    class.object("q").get().await.problem(Code::NotFound);
    let usual = deploy(&server, "").await;
    let arguments = json!({ "class": class.name, "ids": ["q"], "first": 0, "count": 1_001 });
    usual
        .object("s")
        .invoke("send-many", arguments)
        .await
        .problem(Code::WriteLimit);
    usual
        .redeploy(guests::mailer(), "[class.limits]\nmessages_max = 10001")
        .await
        .problem(Code::Invalid);
    let most = "[class.limits]\nmessages_max = 10000\ncpu_ms = 10000\nwall_ms = 60000";
    usual.redeploy(guests::mailer(), most).await.ok();
    let arguments = json!({ "class": class.name, "ids": ["q"], "first": 0, "count": 10_000 });
    let call = usual
        .object("s")
        .method("send-many")
        .json(&arguments)
        .header("x-request-timeout-ms", 60_000);
    call.send().await.expect(204);
}

async fn only_writing_methods_can_send(server: Server) {
    let class = deploy(&server, "readonly = [\"post\", \"cancel\"]").await;
    let receiver = class.object("r");
    let sent = class
        .object("s")
        .invoke("post", note(&class, &receiver, 1, 0, None))
        .await;
    let problem = sent.problem(Code::Invalid);
    assert!(
        problem["detail"].as_str().unwrap().contains("read-only"),
        "{problem}"
    );
    class
        .object("s")
        .invoke("cancel", json!({ "key": "k" }))
        .await
        .problem(Code::Invalid);
    let function = class
        .function("send-many")
        .json(&json!({ "class": "A", "ids": ["r"], "first": 0, "count": 1 }));
    let problem = function.send().await.problem(Code::Invalid);
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("no object is bound"),
        "{problem}"
    );
    let misused = deploy(&server, "").await;
    for (id, method) in [("..", "note"), ("r", "9"), ("r", "")] {
        let arguments = json!({
            "class": "A", "id": id, "method": method, "payload": "", "delay": 0, "key": null,
        });
        misused
            .object("s")
            .invoke("post", arguments)
            .await
            .problem(Code::Invalid);
    }
}
