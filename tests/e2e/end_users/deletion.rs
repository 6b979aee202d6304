//! Nothing that a deleted object has begun creates it again, or reaches the next one with its id.

use oprc_tests::{Class, Events, Server, embedded, eventually};
use serde_json::json;

use super::scripted_rooms::{act, deploy, idle, open_gate, output_of, script};

embedded!(
    work_of_the_deleting_turn_does_not_come_back,
    earlier_work_ends_with_its_incarnation,
    task_of_the_deleting_turn_does_not_reach_the_next_object
);

/// Waits until the room `other` has run this number of requests.
async fn answered(rooms: &Class, count: usize) {
    let other = rooms.object("other");
    eventually("the requests have run", || async {
        let notes = other.invoke("notes", json!([])).await.json();
        (notes == json!(vec!["asked"; count])).then_some(())
    })
    .await;
}

/// Waits until all that `other` has sent to the room has arrived and is settled. Its messages keep
/// their order, so this sends one more, which posts `asked`.
async fn flush(rooms: &Class, id: &str) {
    act(&rooms.object("other"), id, &format!("request:{id}")).await;
    let room = rooms.object(id);
    eventually("the last message has run", || async {
        let notes = room.invoke("notes", json!([])).await.json();
        notes.as_array()?.contains(&json!("asked")).then_some(())
    })
    .await;
    idle(&room).await;
}

async fn work_of_the_deleting_turn_does_not_come_back(server: Server) {
    let rooms = deploy(&server, "").await;
    let room = rooms.object("r");
    act(&room, "begin", "post start:wait").await;
    script(&room, "flow", "flow clear").send().await.expect(409);
    let ending = "cancel send remind request:other start:post clear";
    act(&room, "end", ending).await;

    answered(&rooms, 1).await;
    flush(&rooms, "r").await;
    let notes = room.invoke("notes", json!([])).await.json();
    assert_eq!(notes, json!(["asked"]));
}

async fn earlier_work_ends_with_its_incarnation(server: Server) {
    let rooms = deploy(&server, "").await;
    let cases = [
        ("deleted", "clear", json!(["asked"])),
        ("recreated", "clear post", json!(["posted", "asked"])),
    ];

    // The quarantine holds the request and the message, and behind that the reply to `cancel`.
    let quarantine = format!("{}/quarantine/post", rooms.path());
    rooms.http.put(&quarantine).send().await.expect(204);
    for (id, ending, _) in &cases {
        let room = rooms.object(*id);
        act(&room, "a", "post send remind request:other start:wait").await;
        act(&room, "b", "cancel start:wait").await;
        act(&room, "end", ending).await;
    }
    rooms.http.delete(&quarantine).send().await.expect(204);
    rooms.retry_work("state=retrying").await;

    answered(&rooms, cases.len()).await;
    for (id, _, expected) in cases {
        flush(&rooms, id).await;
        let notes = rooms.object(id).invoke("notes", json!([])).await.json();
        assert_eq!(notes, expected, "{id}");
    }
}

async fn task_of_the_deleting_turn_does_not_reach_the_next_object(server: Server) {
    let rooms = deploy(&server, "").await;
    let room = rooms.object("r");
    act(&room, "end", "start:wait,old,post clear").await;
    act(&room, "next", "post").await;
    assert_eq!(rooms.work("kind=task&object=r").await.len(), 1);
    let path = format!("/classes/{}/objects/r/events", rooms.name);
    let mut events = Events::watch(&rooms.http, &path, None).await;

    open_gate(&rooms).await;
    assert_eq!(output_of(&room, "end").await, ["deleted"]);
    idle(&room).await;
    room.delete().send().await.expect(204);
    assert_eq!(events.event().await["action"], "delete");
}
