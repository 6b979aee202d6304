//! An erasure makes the history of an object unreadable for each caller.

use oprc_tests::{
    Call, Class, Events, Kind, Object, Server, embedded, eventually, guests, run, saga,
};
use serde_json::{Value, json};

use super::scripted_rooms::{act, deploy, idle, output_of, script};

embedded!(
    erasure_waits_for_workflows_and_is_not_weakened_by_a_deletion,
    atomic_method_erases_all_or_nothing,
    asynchronous_calls_and_dead_letters_are_erased,
    earlier_messages_do_not_create_an_erased_object_again,
    waiting_asynchronous_call_fails_after_an_erasure
);

const SECRET: &str = "post start:secret";

/// Gives the room events, task output and a stored result.
async fn with_history(room: Object) -> Object {
    act(&room, "k", SECRET).await;
    assert_readable(&room).await;
    room
}

async fn assert_readable(room: &Object) {
    assert_eq!(output_of(room, "k").await, ["secret", "finished"]);
    assert_eq!(script(room, "k", SECRET).send().await.json(), SECRET);
}

async fn assert_erased(room: &Object) {
    let repeated = script(room, "k", SECRET).send().await.expect(409).json();
    assert_says_erased(&repeated);
    assert_eq!(output_of(room, "k").await, ["deleted"]);
    room.get().await.expect(404);

    // The next object has a history of its own.
    act(room, "next", "post").await;
    assert_eq!(script(room, "next", "post").send().await.json(), "post");
    let class = &room.class;
    let path = format!(
        "/classes/{}/events?since=oldest&prefix={}",
        class.name, room.id
    );
    let mut events = Events::watch(&class.http, &path, None).await;
    let mut event = events.event().await;
    assert_eq!(event["action"], "delete");
    while event["action"] == "delete" {
        event = events.event().await;
    }
    assert_eq!(event["action"], "create");
}

fn assert_says_erased(document: &Value) {
    let text = document.to_string();
    assert!(
        text.contains("erased") && !text.contains("secret"),
        "{text}"
    );
}

fn erase(room: &Object) -> Call {
    room.class
        .http
        .delete(format!("{}?erase=true", room.path()))
}

#[test]
fn erasure_by_a_method_or_a_client_outlasts_a_crash() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let rooms = deploy(&server, "").await;

        let by_method = with_history(rooms.object("method")).await;
        act(&by_method, "end", "erase").await;
        let by_rest = with_history(rooms.object("rest")).await;
        erase(&by_rest).send().await.expect(204);

        let deleted = with_history(rooms.object("deleted")).await;
        deleted.delete().send().await.expect(204);
        assert_readable(&deleted).await;
        let address = format!("{}/deleted", rooms.name);
        server.cli(&["rm", &address, "--erase"]).await.ok();

        let neighbour = with_history(rooms.object("neighbour")).await;
        server.kill_host();
        server.launch().await;
        let retried = saga::send(|| script(&by_method, "end", "erase")).await;
        assert_eq!(retried.json(), "erase");
        for room in [by_method, by_rest, deleted] {
            assert_erased(&room).await;
        }
        assert_readable(&neighbour).await;
    });
}

async fn erasure_waits_for_workflows_and_is_not_weakened_by_a_deletion(server: Server) {
    let rooms = deploy(&server, "").await;
    let room = with_history(rooms.object("r")).await;
    saga::start(&room, "whoami-later", json!([])).await;
    eventually("the workflow waits", || async {
        rooms.work("kind=workflow&state=waiting").await.pop()
    })
    .await;

    let quarantine = format!("{}/quarantine/whoami-later", rooms.path());
    rooms.http.put(&quarantine).send().await.expect(204);
    for request in [room.delete(), erase(&room), room.delete()] {
        request.send().await.expect(202);
    }
    assert_readable(&room).await;

    rooms.http.delete(&quarantine).send().await.expect(204);
    rooms.retry_work("state=retrying").await;
    eventually("the room is deleted", || async {
        (room.get().await.status == 404).then_some(())
    })
    .await;
    let ended = "object=r&state=done&state=cancelled&state=failed";
    assert_eq!(json!(rooms.work(ended).await), json!([]));
    assert_erased(&room).await;
}

async fn atomic_method_erases_all_or_nothing(server: Server) {
    let rooms = deploy(&server, "atomic = ['act']").await;
    let first = with_history(rooms.object("first")).await;
    let second = with_history(rooms.object("second")).await;

    let failing = script(&first, "failing", "erase:second erase trap");
    failing.send().await.expect(500);
    assert_readable(&first).await;
    assert_readable(&second).await;

    act(&first, "end", "erase:second erase").await;
    assert_erased(&first).await;
    assert_erased(&second).await;
}

async fn asynchronous_calls_and_dead_letters_are_erased(server: Server) {
    let rooms = deploy(&server, "messages.attempts = 1").await;
    let room = rooms.object("r");
    let submit = |key, words| script(&room, key, words).header("prefer", "respond-async");
    let calls = [("done", "post:secret"), ("failed", "trap:secret")];
    for (key, words) in calls {
        submit(key, words).send().await.expect(202);
    }
    let letters = || rooms.work("state=dead-letter&object=r");
    let letter = eventually("a call is given up", || async { letters().await.pop() }).await;
    assert!(letter.to_string().contains("secret"), "{letter}");

    erase(&room).send().await.expect(204);
    assert_says_erased(&letters().await[0]);
    assert_eq!(rooms.retry_work("state=dead-letter").await, 0);
    for (state, words) in calls {
        let invocation = submit(state, words).send().await.json();
        assert_eq!(invocation["state"], state);
        assert_says_erased(&invocation);
        assert_says_erased(&script(&room, state, words).send().await.expect(409).json());
    }

    let purge = format!("{}/work/purge?state=dead-letter", rooms.path());
    rooms.http.post(&purge).send().await.ok();
    idle(&room).await;
    room.get().await.expect(404);
}

async fn earlier_messages_do_not_create_an_erased_object_again(server: Server) {
    let rooms = deploy(&server, "").await;
    let mailer = Class::deploy(&server, "Mailer", guests::mailer(), "").await;
    let (erased, deleted) = (rooms.object("erased"), rooms.object("deleted"));
    let send = async |to: &Object, delay: u64| {
        let message = json!([rooms.name, to.id, "post", r#"["late"]"#, delay]);
        mailer.object("m").invoke("post", message).await.expect(204);
    };
    let exists = async |room: &Object| (room.get().await.status == 200).then_some(());
    act(&erased, "k", "post").await;
    act(&deleted, "k", "post").await;

    // A message, a timer and a request wait while their method cannot run.
    let quarantine = format!("{}/quarantine/post", rooms.path());
    rooms.http.put(&quarantine).send().await.expect(204);
    send(&erased, 0).await;
    send(&erased, 1_000).await;
    send(&deleted, 1_000).await;
    act(&rooms.object("asker"), "k", "request:erased").await;
    act(&rooms.object("asker"), "other", "post").await;
    let version = rooms.object("asker").version().await;
    erase(&erased).send().await.expect(204);
    deleted.delete().send().await.expect(204);

    rooms.http.delete(&quarantine).send().await.expect(204);
    eventually("the messages have run", || async {
        rooms.retry_work("state=retrying").await;
        exists(&deleted).await?;
        (rooms.object("asker").version().await > version).then_some(())
    })
    .await;
    idle(&erased).await;
    erased.get().await.expect(404);

    send(&erased, 0).await;
    eventually("a later message creates the object", || exists(&erased)).await;
}

async fn waiting_asynchronous_call_fails_after_an_erasure(server: Server) {
    let rooms = deploy(&server, "").await;
    let room = rooms.object("r");
    let submit = |key, words| script(&room, key, words).header("prefer", "respond-async");
    // The first call waits for its next attempt, and the second one waits behind it.
    submit("first", "trap").send().await.expect(202);
    submit("second", "post").send().await.expect(202);
    erase(&room).send().await.expect(204);

    let invocation = eventually("the second call has ended", || async {
        rooms.retry_work("state=retrying").await;
        let invocation = submit("second", "post").send().await.json();
        (invocation["state"] == "failed").then_some(invocation)
    })
    .await;
    assert_eq!(invocation["problem"]["code"], "conflict");
    assert_says_erased(&invocation);
    room.get().await.expect(404);
}
