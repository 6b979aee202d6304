//! Does what `wit/world.wit` says of each function; what is served stands in `serve.rs`.

mod send;
mod serve;
mod upload;

use oprc::odgm::objects::{self, ObjectRef};
use oprc::odgm::{fields, tasks};
use wasip2::http::types::{IncomingRequest, ResponseOutparam};

wit_bindgen::generate!({
    path: ["../../../wit", "wit"],
    world: "test:web/web",
    generate_all,
});

struct Web;

fn random_uuid() -> String {
    let mut uuid = wasip2::random::random::get_random_bytes(16);
    uuid[6] = uuid[6] & 0x0f | 0x40; // version 4 of RFC 9562
    uuid[8] = uuid[8] & 0x3f | 0x80;
    uuid.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Guest for Web {
    fn fetch(wish: Wish) -> String {
        send::told(&wish)
    }

    fn peek(wish: Wish) -> String {
        send::told(&wish)
    }

    fn fetch_and_count(wish: Wish) -> String {
        fields::set("before", b"1");
        let told = send::told(&wish);
        fields::increment("calls", 1);
        told
    }

    fn fetch_and_fail(wish: Wish) -> Result<(), String> {
        fields::set("before", b"1");
        Err(send::told(&wish))
    }

    fn fetch_and_call(
        wish: Wish,
        patience_ms: u64,
        class: String,
        id: String,
        method: String,
        payload: String,
    ) -> String {
        // A request without a response goes on during the call.
        let (told, _unanswered) = send::told_within(&wish, patience_ms);
        let _ = objects::invoke(&ObjectRef { class, id }, &method, payload.as_bytes());
        fields::increment("calls", 1);
        told
    }

    fn call_and_fetch(
        class: String,
        id: String,
        method: String,
        payload: String,
        wish: Wish,
    ) -> String {
        let _ = objects::invoke(&ObjectRef { class, id }, &method, payload.as_bytes());
        fields::increment("calls", 1);
        send::told(&wish)
    }

    fn burst(url: String, count: u32) -> Vec<String> {
        send::burst(&url, count)
    }

    fn upload(url: String, bytes: u64) -> String {
        send::upload(&url, bytes)
    }

    fn download(url: String) -> String {
        send::download(&url)
    }

    fn start(function: String, payload: String, count: u32) {
        for _ in 0..count {
            tasks::start(&function, payload.as_bytes(), None, Some("finished"));
        }
    }

    fn finished(reply: Any) {
        fields::set("reply", reply.json_text.as_bytes());
        fields::increment("replies", 1);
    }

    fn stumble(mut wish: Wish) {
        let task = tasks::current().expect("it runs as a task");
        wish.body = random_uuid();
        let now = std::time::UNIX_EPOCH.elapsed().expect("the epoch is past");
        wish.body += &format!(" at {}", now.as_millis());
        send::told(&wish);
        println!("attempt {} of {}", task.attempt, task.id);
        let amounts = if task.attempt == 1 { [1, 10] } else { [20, 1] };
        for by in amounts {
            let _ = objects::invoke(&task.owner, "add", format!("[{by}]").as_bytes());
        }
        let stamp = format!("[{}]", now.as_millis());
        objects::invoke(&task.owner, "stamp", stamp.as_bytes()).expect("the stamp is counted");
        assert!(task.attempt > 1, "on purpose");
    }

    fn order(_: Wish) {
        let task = tasks::current().expect("it runs as a task");
        let order = ObjectRef {
            class: task.owner.class,
            id: random_uuid(),
        };
        objects::invoke(&order, "add", b"[1]").expect("the order is created");
        assert!(task.attempt > 1, "on purpose");
    }

    fn add(by: i64) {
        fields::increment("n", by);
    }

    fn stamp(_at_ms: u64) {
        fields::increment("stamps", 1);
    }

    fn put(key: String, value: String) {
        fields::set(&key, value.as_bytes());
    }
}

impl wasip2::exports::http::incoming_handler::Guest for Web {
    fn handle(request: IncomingRequest, answer: ResponseOutparam) {
        serve::serve(request, answer);
    }
}

export!(Web);
wasip2::http::proxy::export!(Web);
