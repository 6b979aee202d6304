//! Outgoing HTTP requests and their turns: timeouts, failures, retries and idempotency keys. A
//! request that was sent stays sent, even if its turn fails.

use oprc_tests::{Call, Class, HttpOrigin, Object, Server, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::json;
use tokio::net::TcpListener;

use crate::durable::object_locks::dead_letter;
use crate::guest_http::outgoing::{deploy, fetch, request};

embedded!(
    guest_gets_the_failure_of_a_server,
    request_to_a_silent_server_ends_with_the_turn,
    message_whose_request_stalls_becomes_a_dead_letter,
    message_is_retried_unless_its_request_was_accepted,
    error_names_the_call_that_stands,
    failed_turn_leaves_its_object_unchanged,
    call_with_a_key_sends_its_request_once,
    requests_have_keys,
    repeated_request_never_fails_as_unsent,
    attempts_of_a_message_to_a_function_have_the_same_key,
    read_only_method_sends_only_safe_requests
);

async fn call(object: &Object, method: &str, url: String) -> oprc_tests::Reply {
    object.invoke(method, request("POST", url)).await
}

async fn guest_gets_the_failure_of_a_server(server: Server) {
    let origin = HttpOrigin::new().await;
    let gone = HttpOrigin::new().await;
    let closed = gone.url();
    drop(gone);
    let class = deploy(&server, "", &[origin.url(), closed.clone()]).await;
    assert_eq!(fetch(&class, "GET", closed).await, "ConnectionRefused");
    let result = fetch(&class, "GET", origin.url() + "/breaks").await;
    // the head may be lost together with the body
    assert!(
        result.starts_with("200 broken: ") || result == "HttpResponseIncomplete",
        "{result}"
    );
    // and the turn goes on: the guest handles the error
    let object = class.object("o");
    call(&object, "fetch-and-count", origin.url() + "/breaks")
        .await
        .expect(200);
    assert_eq!(object.fields().await["calls"], 1);
}

async fn request_to_a_silent_server_ends_with_the_turn(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "[class.limits]\nwall_ms = 3000", &[origin.url()]).await;
    let object = class.object("o");
    let is_named = async |call: Call, method: &str, path: &str, query: &str| {
        let url = origin.url() + path;
        let sent = format!("{path}?{query}");
        let reply = call
            .json(&request(method, origin.url() + &sent))
            .send()
            .await;
        let problem = reply.problem(Code::WallLimit);
        let detail = problem["detail"].as_str().unwrap();
        assert!(
            detail.contains(&format!(
                "wall_ms = 3000: the response to {method} {url} had"
            )),
            "{detail}"
        );
        assert!(problem["hint"].as_str().unwrap().contains("task"));
        assert_eq!(origin.received(&sent).len(), 1);
    };
    tokio::join!(
        is_named(object.method("fetch-and-count"), "POST", "/slow", "a"),
        is_named(class.object("p").method("fetch"), "POST", "/stalls", "b"),
        is_named(class.function("fetch"), "POST", "/stalls", "c"),
        is_named(object.method("peek"), "GET", "/slow", "d"),
    );
    object.get().await.expect(404);
    // a guest that waits for a shorter time gets its response
    let object = deploy(&server, "", &[origin.url()]).await.object("o");
    let mut arguments = request("GET", origin.url() + "/slow");
    arguments["wish"]["timeout-ms"] = json!(10);
    let result = object
        .invoke("fetch-and-count", arguments)
        .await
        .expect(200)
        .json();
    assert_eq!(result, "ConnectionReadTimeout");
    assert_eq!(object.fields().await["calls"], 1);
}

async fn message_whose_request_stalls_becomes_a_dead_letter(server: Server) {
    let origin = HttpOrigin::new().await;
    let more = "[class.limits]\nwall_ms = 3000\n[class.messages]\nattempts = 2";
    let class = deploy(&server, more, &[origin.url()]).await;
    let mail = Class::deploy(&server, "Mail", guests::mailer(), "")
        .await
        .object("m");
    let payload = request("POST", origin.url() + "/stalls").to_string();
    let post = json!({
        "class": class.name, "id": "o", "method": "fetch-and-count", "payload": payload, "delay": 0, "key": null,
    });
    mail.invoke("post", post).await.expect(204);
    let letters = format!("{}/work?state=dead-letter", class.path());
    let dead = eventually("it is a dead letter", || async {
        let listed = class.http.get(&letters).send().await.expect(200).json();
        listed["items"]
            .as_array()
            .and_then(|items| items.first().cloned())
    });
    let dead = dead.await;
    assert_eq!(
        (&dead["attempts"], &dead["problem"]["code"]),
        (&json!(1), &json!("wall-limit")),
        "{dead}"
    );
    assert_eq!(origin.received("/stalls").len(), 1);
    class
        .http
        .post(class.path() + "/work/purge")
        .send()
        .await
        .expect(200);
}

async fn message_is_retried_unless_its_request_was_accepted(server: Server) {
    let origin = HttpOrigin::new().await;
    let mail = Class::deploy(&server, "Mail", guests::mailer(), "").await;
    for (path, attempts, verdict) in [
        ("/unavailable", 3, "was called and failed"),
        ("/done", 1, "took effect"),
        ("/status/502", 1, "may have taken effect"),
        ("/status/504", 1, "may have taken effect"),
        ("/status/524", 1, "may have taken effect"),
    ] {
        let class = deploy(&server, "messages.attempts = 3", &[origin.url()]).await;
        let payload = request("POST", origin.url() + path).to_string();
        let timer = json!([class.name, "o", "fetch-and-fail", payload, 1, null]);
        mail.object("m").invoke("post", timer).await.expect(204);
        let letter = dead_letter(&class).await;
        let detail = letter["problem"]["detail"].as_str().unwrap();
        assert!(detail.ends_with(&format!("{path} {verdict}")), "{letter}");
        let requests = origin.received(path);
        assert_eq!(requests.len(), attempts);
        let key = |n: usize| &requests[n].headers["idempotency-key"];
        assert_eq!(key(0), key(attempts - 1));
        let purge = class.http.post(format!("{}/work/purge", class.path()));
        purge.send().await.expect(200);
    }
}

async fn error_names_the_call_that_stands(server: Server) {
    let class = Class::deploy(&server, "Caller", guests::caller(), "readonly = ['value']").await;
    let stands = format!(
        "it committed nothing itself, but {}/b.add took effect",
        class.name
    );
    for (callee, payload, end) in [
        ("add", "[1]", stands.as_str()),
        ("value", "", "nothing was written"),
    ] {
        let method = class
            .object("a")
            .method("ask-and-fail")
            .header("idempotency-key", callee);
        // the second call gets the stored outcome
        for call in [method.clone(), method, class.function("ask-and-fail")] {
            let reply = call
                .json(&json!([class.name, "b", callee, payload]))
                .send()
                .await;
            assert_eq!(
                reply.problem(Code::FunctionError)["detail"],
                format!("the method returned an error; {end}")
            );
        }
    }
}

async fn failed_turn_leaves_its_object_unchanged(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "", &[origin.url()]).await;
    let object = class.object("o");
    let failed = call(&object, "fetch-and-fail", origin.url() + "/done").await;
    assert!(
        failed.problem(Code::FunctionError)["error"]
            .as_str()
            .unwrap()
            .starts_with("200 ")
    );
    object.get().await.expect(404);
    assert_eq!(origin.received("/done").len(), 1, "the request was sent");
}

async fn call_with_a_key_sends_its_request_once(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "", &[origin.url()]).await;
    for method in ["fetch", "fetch-and-count", "fetch-and-fail"] {
        let path = format!("/{method}");
        let call = class
            .object("o")
            .method(method)
            .json(&request("POST", origin.url() + &path));
        let call = call.header("idempotency-key", method);
        let first = call.clone().send().await;
        let again = call.send().await;
        assert_eq!(
            (first.status, &first.body),
            (again.status, &again.body),
            "{again:?}"
        );
        assert_eq!(again.header("idempotency-replayed"), Some("true"));
        assert_eq!(origin.received(&path).len(), 1, "{method}");
    }
}

/// Otherwise the server would make a payment for each attempt.
async fn attempts_of_a_message_to_a_function_have_the_same_key(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "[class.limits]\nwall_ms = 3000", &[origin.url()]).await;
    let mail = Class::deploy(&server, "Mail", guests::mailer(), "").await;
    let payload = request("POST", origin.url() + "/slow-once").to_string();
    let message = json!([class.name, "fetch", payload]);
    let sender = mail.object("m");
    sender.invoke("send-to-function", message).await.expect(204);
    let requests = eventually("the request is sent again", || async {
        Some(origin.received("/slow-once")).filter(|requests| requests.len() > 1)
    })
    .await;
    let key = |n: usize| &requests[n].headers["idempotency-key"];
    assert_eq!(key(0), key(1));
}

/// Otherwise the guest would refund a payout that the server has got.
async fn repeated_request_never_fails_as_unsent(server: Server) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let origins = [url.clone()];
    let class = deploy(&server, "[class.limits]\nwall_ms = 60000", &origins).await;
    let mut payout = request("POST", url + "/");
    payout["wish"]["timeout-ms"] = json!(5_000); // the replay waits for the end of the first request
    let method = class.object("o").method("fetch-and-count").json(&payout);
    let keyed = method.clone().header("idempotency-key", "k");
    // The server stops listening, and then the client disconnects.
    let _connection = tokio::select! {
        reply = keyed.clone().send() => panic!("{reply:?}"),
        accepted = async move { listener.accept().await } => accepted.unwrap(),
    };
    let result = async |call: Call| call.send().await.expect(200).json();
    assert_eq!(result(keyed).await, "ConnectionTerminated");
    assert_eq!(result(method).await, "ConnectionRefused", "a first run");
    let class = deploy(&server, "deterministic = [\"fetch\"]", &origins).await;
    let function = class.function("fetch").json(&payout);
    let keyed = function.clone().header("idempotency-key", "k");
    assert_eq!(result(keyed).await, "ConnectionTerminated");
    assert_eq!(result(function).await, "ConnectionRefused", "no retry");
}

async fn requests_have_keys(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "", &[origin.url()]).await;
    for method in ["POST", "POST", "GET"] {
        fetch(&class, method, origin.url() + "/keyed").await;
    }
    let mut own = request("POST", origin.url() + "/own");
    own["wish"]["headers"] = json!([["idempotency-key", "mine"]]);
    class.function("fetch").json(&own).send().await.expect(200);
    let key = |requests: &oprc_tests::ReceivedRequest| {
        requests
            .headers
            .get("idempotency-key")
            .map(|key| key.to_str().unwrap().to_owned())
    };
    let keys: Vec<_> = origin.received("/keyed").iter().map(key).collect();
    let [Some(first), Some(second), None] = keys.as_slice() else {
        panic!("{keys:?}")
    };
    assert!(first.starts_with("oprc-") && first != second, "{keys:?}");
    // A deterministic function runs again, and gets its keys again for the same arguments.
    let deterministic = deploy(&server, "deterministic = [\"fetch\"]", &[origin.url()]).await;
    for body in ["a", "b", "a"] {
        let mut requests = request("POST", origin.url() + "/same");
        requests["wish"]["body"] = json!(body);
        let call = deterministic.function("fetch").json(&requests);
        call.header("idempotency-key", "order-1").send().await.ok();
    }
    let named: Vec<_> = origin.received("/same").iter().map(key).collect();
    assert!(named[0] != named[1] && named[0] == named[2], "{named:?}");
    // Any other function has a stored outcome.
    let call = class.function("fetch").header("idempotency-key", "order-1");
    let call = call.json(&request("POST", origin.url() + "/once"));
    for _ in 0..2 {
        call.clone().send().await.ok();
    }
    assert_eq!(origin.received("/once").len(), 1);
    assert_eq!(key(&origin.received("/own")[0]).unwrap(), "mine");
}

async fn read_only_method_sends_only_safe_requests(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "", &[origin.url()]).await;
    let object = class.object("o");
    let read = object
        .invoke("peek", request("GET", origin.url() + "/read"))
        .await
        .expect(200)
        .json();
    assert!(read.as_str().unwrap().starts_with("200 "), "{read}");
    let wrote = object
        .invoke("peek", request("POST", origin.url() + "/write"))
        .await;
    let wrote = wrote.problem(Code::Invalid);
    assert!(
        wrote["detail"].as_str().unwrap().contains("POST"),
        "{wrote}"
    );
    let function = class.function("peek");
    let post = function.json(&request("POST", origin.url() + "/write"));
    post.send().await.problem(Code::Invalid);
    assert_eq!(
        (
            origin.received("/read").len(),
            origin.received("/write").len()
        ),
        (1, 0)
    );
}
