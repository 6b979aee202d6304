//! Rooms that run the scripts of `act`, and a reader of their task output.

use oprc_tests::{Call, Class, Ingress, Object, eventually, guests};
use serde_json::{Value, json};

use crate::streams::web_sockets::Socket;

const MANIFEST: &str = "readonly = ['has-member', 'notes']
tasks = ['speak']
workflows = ['whoami-later']
allow.methods = ['create', 'invite', 'act']
";

/// Deploys a class of rooms, with more lines in its manifest.
pub(super) async fn deploy(at: &impl Ingress, more: &str) -> Class {
    let manifest = format!("{MANIFEST}{more}");
    Class::deploy(at, "Room", guests::private_room(), &manifest).await
}

/// A call of `act`, whose idempotency key is `key`.
pub(super) fn script(room: &Object, key: &str, words: &str) -> Call {
    let call = room.method("act").json(&json!([words]));
    call.header("idempotency-key", key)
}

/// Runs a script, which must succeed.
pub(super) async fn act(room: &Object, key: &str, words: &str) {
    script(room, key, words).send().await.ok();
}

/// Lets the tasks of the class pass the word `wait`.
pub(super) async fn open_gate(rooms: &Class) {
    let gate = rooms.object("gate");
    eventually("the gate opens", || async {
        let reply = gate.invoke("invite", json!(["open"])).await;
        (reply.status == 204).then_some(())
    })
    .await;
}

/// Waits until the object has no unfinished work.
pub(super) async fn idle(room: &Object) {
    let filter = format!("object={}", room.id);
    eventually("the work of the room has ended", || async {
        room.class.work(&filter).await.is_empty().then_some(())
    })
    .await;
}

/// The task output of one call, on a socket of its own.
pub(super) struct Output(pub(super) Socket);

impl Output {
    pub(super) async fn open(room: &Object, key: &str) -> Self {
        Self::resume(room, key, &json!("")).await
    }

    pub(super) async fn resume(room: &Object, key: &str, since: &Value) -> Self {
        let http = &room.class.http;
        let credentials = http.authorization().map(|value| ("authorization", value));
        let mut socket = Socket::try_open(http, credentials.as_slice())
            .await
            .unwrap();

        let output = json!({
            "class": room.class.name, "object": room.id, "idempotency_key": key, "since": since,
        });
        socket.send(&json!({ "id": "o", "output": output })).await;
        Self(socket)
    }

    pub(super) async fn next(&mut self) -> Value {
        self.0.next().await
    }

    /// The remaining payloads, followed by the reason of the end or the code of the error.
    pub(super) async fn rest(mut self) -> Vec<Value> {
        let mut words = Vec::new();
        loop {
            let mut message = self.next().await;
            words.push(match message["event"].as_str() {
                Some("output") => message["data"]["payload"].take(),
                Some(_) => message["data"]["reason"].take(),
                None => message["error"]["code"].take(),
            });
            if message["event"] != "output" {
                return words;
            }
        }
    }
}

/// All that the stream of a call has: see [`Output::rest`].
pub(super) async fn output_of(room: &Object, key: &str) -> Vec<Value> {
    Output::open(room, key).await.rest().await
}
