//! An operator sees the effects of a durable turn, and of one that has failed for good. Nothing
//! repeats them by accident.

use bytes::Bytes;
use oprc_tests::metrics::Metrics;
use oprc_tests::{
    Call, Class, HttpOrigin, Kind, Object, Server, both, embedded, eventually, guests, run,
};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::durable::object_locks::{LONG_MS, act, dead_letter};

both!(effects_of_an_object_lock_are_shown_and_survive_its_release);
embedded!(
    call_whose_message_is_refused_leaves_a_dead_letter,
    released_message_is_retried_only_by_its_id,
    message_that_cannot_commit_does_not_repeat_its_call,
    message_of_a_purged_turn_is_hidden_from_the_next_class,
    released_message_is_a_dead_letter_although_its_trigger_fails
);

const ADD_ONE: &str = "{\"by\": 1}";

/// An object that calls `add` of `called`, and then sends a request that gets no response the first
/// time.
struct Scene {
    origin: HttpOrigin,
    object: Object,
    called: Object,
}

impl Scene {
    const PATH: &str = "/slow-once?token=secret";

    async fn new(server: &Server) -> Self {
        let origin = HttpOrigin::new().await;
        let object = Class::deploy(server, "Paying", guests::web(), &manifest(&origin.url()))
            .await
            .object("a");
        Self {
            origin,
            object,
            called: called(server).await,
        }
    }

    fn arguments(&self) -> Value {
        json!({
            "class": self.called.class.name, "id": self.called.id, "method": "add", "payload": ADD_ONE,
            "wish": { "method": "POST", "url": self.origin.url() + Self::PATH, "headers": [], "body": "" },
        })
    }

    fn call(&self) -> Call {
        let call = self.object.method("call-and-fetch").json(&self.arguments());
        call.header("idempotency-key", "k")
            .header("x-request-timeout-ms", 100_000)
    }

    /// Waits for the request. Returns its idempotency key.
    async fn requested(&self) -> String {
        let request = eventually("the request arrives", || async {
            self.origin.received(Self::PATH).pop()
        })
        .await;
        request.headers["idempotency-key"]
            .to_str()
            .unwrap()
            .to_owned()
    }
}

fn manifest(origin: &str) -> String {
    format!("[class.limits]\nwall_ms = 60000\n[class.allow]\nhttp = [{origin:?}]")
}

async fn called(server: &Server) -> Object {
    Class::deploy(server, "Called", guests::caller(), "")
        .await
        .object("b")
}

/// Deploys a class again, with a trigger for this event of all methods. Its receiver accepts no
/// callers.
async fn add_denied_trigger(
    server: &Server,
    class: &Class,
    component: Bytes,
    manifest: &str,
    event: &str,
) {
    let closed = Class::deploy(server, "Closed", guests::mailer(), "").await;
    let call = format!(
        "{{ class = {:?}, object = \"log\", method = \"record\" }}",
        closed.name
    );
    let manifest =
        format!("{manifest}\n[[class.trigger]]\non = [{event:?}]\nmethod = \"*\"\ncall = {call}");
    class.redeploy(component, &manifest).await.expect(201);
    closed
        .redeploy(guests::mailer(), "[class.allow]\ncallers = []")
        .await
        .expect(201);
}

/// Retries or purges dead letters. Returns their number.
async fn change(server: &Server, action: &str, class: &Class, ids: &[&str]) -> Value {
    let arguments = [&["work", action, &class.name, "--output", "json"][..], ids].concat();
    server.cli(&arguments).await.json()["count"].clone()
}

/// Sends a message to a method.
async fn post(server: &Server, to: &Object, method: &str, arguments: &Value) {
    let sender = Class::deploy(server, "Sender", guests::mailer(), "")
        .await
        .object("s");
    let message = json!([to.class.name, to.id, method, arguments.to_string(), 0, null]);
    sender.invoke("post", message).await.expect(204);
}

async fn effects_of_an_object_lock_are_shown_and_survive_its_release(server: Server) {
    let scene = Scene::new(&server).await;
    let Scene {
        origin,
        object,
        called,
    } = &scene;
    let class = &object.class;
    let waiting = tokio::spawn(scene.call().send());
    let key = scene.requested().await;
    let lock = class
        .http
        .get(class.path() + "/work/k?kind=lock")
        .send()
        .await
        .expect(200)
        .json();
    let effects = &lock["effects"];
    let call = format!("{}/b.add", called.class.name);
    let request = format!("POST {}/slow-once", origin.url());
    let call_id = effects["items"][0]["id"].as_str().unwrap();
    let items = json!([
        { "target": call, "id": call_id, "state": "done" },
        { "target": request, "id": key, "state": "unknown" },
    ]);
    assert_eq!(*effects, json!({ "items": items, "is_complete": true }));
    let shown = act(&server, "show", object, &[]).await;
    assert!(shown.contains(&call) && shown.contains(&request), "{shown}");

    act(&server, "cancel", object, &["--force"]).await;
    waiting.await.unwrap().problem(Code::Conflict);
    let letter = dead_letter(class).await;
    assert_eq!(letter["effects"], *effects);
    assert_eq!(
        (&letter["invocation"], &letter["payload"]),
        (&json!("k"), &scene.arguments())
    );
    assert_eq!(letter["verbs"], json!(["purge"]));
    let listed = server.cli(&["work", "ls", &class.name]).await.ok();
    assert!(
        listed.contains(&request) && listed.contains("cannot be retried"),
        "{listed}"
    );

    assert_eq!(change(&server, "retry", class, &[]).await, 0);
    let named = ["work", "retry", &class.name, letter["id"].as_str().unwrap()];
    let refusal = server.cli(&named).await.fails(1);
    assert!(refusal.contains("you can purge it"), "{refusal}");
    assert_eq!(change(&server, "purge", class, &[]).await, 1);
    assert_eq!(called.fields().await, json!({ "n": 1 }));
}

async fn released_message_is_retried_only_by_its_id(server: Server) {
    let scene = Scene::new(&server).await;
    let class = &scene.object.class;
    post(&server, &scene.object, "call-and-fetch", &scene.arguments()).await;
    scene.requested().await;
    act(&server, "cancel", &scene.object, &["--force"]).await;
    let letter = dead_letter(class).await;
    assert_eq!(
        letter["effects"]["items"].as_array().unwrap().len(),
        2,
        "{letter}"
    );
    assert_eq!(letter["verbs"], json!(["retry", "purge"]));
    assert_eq!(change(&server, "retry", class, &[]).await, 0);
    assert_eq!(
        change(&server, "retry", class, &[letter["id"].as_str().unwrap()]).await,
        1
    );
    eventually("the message has run", || async {
        (scene.object.get().await.status == 200).then_some(())
    })
    .await;
    assert_eq!(scene.called.fields().await, json!({ "n": 2 }));
}

/// The host is down for so long that the turn is released without another run.
#[test]
fn stored_effects_are_listed_after_a_crash() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        let class = Class::deploy(&server, "Paying", guests::web(), &manifest(&origin.url())).await;
        let post = |path| json!({ "method": "POST", "url": origin.url() + path, "headers": [], "body": "" });
        let payload = json!({ "wish": post("/slow") }).to_string();
        let arguments = json!([post("/pay"), LONG_MS, class.name, "b", "fetch", payload]);
        let call = class.object("a").method("fetch-and-call").json(&arguments);
        let lost = tokio::spawn(call.header("x-request-timeout-ms", 100_000).try_send());
        eventually("the called method sends", || async {
            origin.received("/slow").pop()
        })
        .await;
        server.kill_host();
        lost.abort();
        server.start_host_with(&[("OPRC_TEST_CLOCK_OFFSET_MS", "3600000")]);
        server.ready().await;
        let letters = eventually("both turns are released", || async {
            let page = class
                .http
                .get(class.path() + "/work?state=dead-letter")
                .send()
                .await
                .expect(200)
                .json();
            page["items"]
                .as_array()
                .filter(|letters| letters.len() == 2)
                .cloned()
        })
        .await;
        let of = |object: &str| {
            letters
                .iter()
                .find(|letter| letter["object"] == object)
                .unwrap()
        };
        let effects = |object| {
            let effects = &of(object)["effects"];
            assert_eq!(effects["is_complete"], false);
            let items = effects["items"].as_array().unwrap().iter();
            items
                .map(|effect| json!([effect["target"], effect["state"]]))
                .collect::<Vec<_>>()
        };
        let request = |path| format!("POST {}{path}", origin.url());
        let call = format!("{}/b.fetch", class.name);
        assert_eq!(
            effects("a"),
            [json!([request("/pay"), "done"]), json!([call, "unknown"])]
        );
        assert_eq!(effects("b"), [json!([request("/slow"), "unknown"])]);
        assert_eq!(of("b")["invocation"], of("a")["effects"]["items"][1]["id"]);
        assert_eq!(
            of("b")["sender"],
            json!({ "class": class.name, "object": "a" })
        );
    });
}

/// The method succeeds, but its trigger may not send.
async fn message_that_cannot_commit_does_not_repeat_its_call(server: Server) {
    let called = called(&server).await;
    let class = Class::deploy(&server, "Paying", guests::caller(), "").await;
    add_denied_trigger(
        &server,
        &class,
        guests::caller(),
        "[class.messages]\nattempts = 3",
        "complete",
    )
    .await;
    post(
        &server,
        &class.object("a"),
        "ask",
        &json!([called.class.name, called.id, "add", ADD_ONE]),
    )
    .await;
    let letter = dead_letter(&class).await;
    assert_eq!(called.fields().await, json!({ "n": 1 }));
    assert_eq!(
        (&letter["problem"]["code"], &letter["attempts"]),
        (&json!("denied"), &json!(1))
    );
}

/// Messages to a purged class go to the next class of its name. This one has had its effect
/// already.
async fn message_of_a_purged_turn_is_hidden_from_the_next_class(server: Server) {
    let scene = Scene::new(&server).await;
    let class = &scene.object.class;
    post(&server, &scene.object, "call-and-fetch", &scene.arguments()).await;
    scene.requested().await;
    server.cli(&["rm", &class.name, "--purge"]).await.ok();
    let manifest = manifest(&scene.origin.url());
    class.redeploy(guests::web(), &manifest).await.expect(201);
    // The new class lists neither the waiting message nor its dead letter.
    assert_eq!(class.work("").await, [] as [Value; 0]);
    assert_eq!(change(&server, "purge", class, &[]).await, 0);
    assert_eq!(scene.called.fields().await, json!({ "n": 1 }));
}

async fn released_message_is_a_dead_letter_although_its_trigger_fails(server: Server) {
    let scene = Scene::new(&server).await;
    let class = &scene.object.class;
    add_denied_trigger(
        &server,
        class,
        guests::web(),
        &manifest(&scene.origin.url()),
        "error",
    )
    .await;
    post(&server, &scene.object, "call-and-fetch", &scene.arguments()).await;
    scene.requested().await;
    act(&server, "cancel", &scene.object, &["--force"]).await;
    assert_eq!(dead_letter(class).await["verbs"], json!(["retry", "purge"]));
    assert_eq!(scene.called.fields().await, json!({ "n": 1 }));
}

#[test]
fn call_of_a_purged_turn_does_not_run_again_in_the_next_class() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let called = called(&server).await;
        let class = Class::deploy(&server, "Paying", guests::web(), &manifest(&url)).await;
        let wish = json!({ "method": "POST", "url": url, "headers": [], "body": "" });
        let arguments = json!([called.class.name, called.id, "add", ADD_ONE, wish]);
        let call = class.object("a").method("call-and-fetch").json(&arguments);
        let waiting = tokio::spawn(call.header("x-request-timeout-ms", 100_000).send());
        let request = listener.accept().await.unwrap();
        server.cli(&["rm", &class.name, "--purge"]).await.ok();
        eventually("the purge has ended the lock", || async {
            (Metrics::of_host(&server)
                .await
                .sum("oprc_odgm_object_locks", &[])
                == 0)
                .then_some(())
        })
        .await;
        class
            .redeploy(guests::web(), &manifest(&url))
            .await
            .expect(201);
        drop((listener, request));
        let reply = waiting.await.unwrap();
        assert_eq!(called.fields().await, json!({ "n": 1 }));
        reply.problem(Code::Conflict);
    });
}

async fn call_whose_message_is_refused_leaves_a_dead_letter(server: Server) {
    let called = called(&server).await;
    let class = Class::deploy(&server, "Asking", guests::caller(), "").await;
    add_denied_trigger(&server, &class, guests::caller(), "", "complete").await;
    let arguments = json!([called.class.name, called.id, "add", ADD_ONE, 0]);
    class
        .object("a")
        .invoke("ask-and-linger", arguments)
        .await
        .problem(Code::Denied);
    assert_eq!(dead_letter(&class).await["problem"]["code"], "denied");
}
