//! Requests to the HTTP handler of a class. The handler gets them unchanged, except for headers
//! meant for the gateway. Its response is passed on unchanged, and failures become problem
//! documents.

use oprc_tests::{
    Class, Events, Http, HttpOrigin, Kind, Reply, Server, both, embedded, eventually, guests, run,
};
use oprc_types::error::Code;
use oprc_types::limits::{
    CLASS_HTTP_HEADERS_BYTES_MAX, CLASS_HTTP_HEADERS_MAX, CLASS_HTTP_PATH_BYTES_MAX,
};
use serde_json::json;

use crate::access::authorization::{closed, key};

both!(
    bodies_are_unchanged,
    slow_response_is_streamed,
    handler_runs_to_its_end_and_learns_that_its_client_has_left,
    client_notices_that_a_stream_is_incomplete
);
embedded!(
    handler_gets_any_method_and_path,
    head_has_the_length_that_the_handler_states,
    sizes_are_bounded,
    headers_are_bounded,
    handler_gets_the_true_address_of_its_client,
    cookies_last_until_the_purge,
    handler_sets_the_status,
    failures_are_problem_documents,
    a_class_without_a_handler_serves_nothing,
    handler_calls_objects_and_sends_requests,
    removing_the_handler_is_a_breaking_change
);

pub(crate) async fn web(server: &Server, manifest: &str) -> Class {
    Class::deploy(server, "Web", guests::web(), manifest).await
}

pub(crate) fn at(class: &Class, path: &str) -> String {
    format!("{}/http{path}", class.path())
}

async fn handler_gets_any_method_and_path(server: Server) {
    let class = web(&server, "").await;
    let address = server.http().address().to_string();
    for (method, shown) in [
        ("GET", "Method::Get"),
        ("POST", "Method::Post"),
        ("PUT", "Method::Put"),
        ("PATCH", "Method::Patch"),
        ("DELETE", "Method::Delete"),
        ("OPTIONS", "Method::Options"),
        ("PROPFIND", "Method::Other(\"PROPFIND\")"),
    ] {
        let path = "/echo/a//b/./%2F%20?q=1&q=%32";
        let reply = class
            .http
            .call(method, at(&class, path))
            .send()
            .await
            .expect(200);
        assert_eq!(reply.header("x-method"), Some(shown));
        assert_eq!(reply.header("x-path"), Some(path));
        assert_eq!(reply.header("x-authority"), Some(address.as_str()));
        assert!(reply.header("oprc-invocation-id").is_some());
    }
    let head = class
        .http
        .call("HEAD", at(&class, "/echo"))
        .octets("x")
        .send()
        .await
        .expect(200);
    assert_eq!(
        (head.header("x-method"), head.body.len()),
        (Some("Method::Head"), 0)
    );
    // the handler's root, with and without a slash
    for root in ["", "/", "?x=1", "/?x=1"] {
        let reply = class.http.get(at(&class, root)).send().await.expect(404);
        let seen = if root.is_empty() {
            "/".to_owned()
        } else {
            format!("/{}", root.trim_start_matches('/'))
        };
        assert_eq!(reply.body, format!("nothing at {seen}"), "{root}");
    }
    // over HTTP/2 as well
    let http = server.http().multiplexed().await;
    let reply = http.get(at(&class, "/echo?h2")).send().await.expect(200);
    assert_eq!(
        (reply.header("x-path"), reply.header("x-authority")),
        (Some("/echo?h2"), Some(address.as_str()))
    );
}

async fn bodies_are_unchanged(server: Server) {
    let class = web(&server, "").await;
    let bytes: Vec<u8> = (0..=255).cycle().take(300_000).collect();
    let reply = class
        .http
        .post(at(&class, "/echo"))
        .body("image/png", bytes.clone())
        .send()
        .await
        .expect(200);
    assert_eq!(reply.body, bytes);
    assert_eq!(
        reply.header("content-type"),
        Some("application/octet-stream")
    );
    let none = class
        .http
        .post(at(&class, "/echo"))
        .send()
        .await
        .expect(200);
    assert_eq!(none.body, "");
}

async fn head_has_the_length_that_the_handler_states(server: Server) {
    let class = web(&server, "").await;
    let head = |http: &Http, path: &str| http.call("HEAD", at(&class, path)).send();
    let multiplexed = server.http().multiplexed().await;
    for http in [&class.http, &multiplexed] {
        let file = head(http, "/file/11").await.expect(200);
        assert_eq!(
            (file.header("content-length"), file.body.len()),
            (Some("11"), 0)
        );
        // it states none: the gateway does not know that of GET
        let unknown = head(http, "/plain").await.expect(200);
        assert_eq!(
            (unknown.header("content-length"), unknown.body.len()),
            (None, 0)
        );
    }
    let file = class
        .http
        .get(at(&class, "/file/11"))
        .send()
        .await
        .expect(200);
    assert_eq!(
        (file.header("content-length"), file.body.len()),
        (Some("11"), 11)
    );
}

async fn slow_response_is_streamed(server: Server) {
    let class = web(&server, "").await;
    // it would take longer than its deadline, so a client can only get the beginning
    let endless = format!("/classes/{}/http/ticks/600/1000", class.name);
    let mut ticks = Events::follow(&class.http, &endless).await.unwrap();
    for number in 0..2 {
        assert_eq!(ticks.next().await.unwrap().data, json!(number));
    }
    drop(ticks);
    let slow = class
        .http
        .get(at(&class, "/ticks/2/1000"))
        .send()
        .await
        .expect(200);
    assert_eq!(
        (slow.header("content-length"), slow.body.as_ref()),
        (None, &b"data: 0\n\ndata: 1\n\n"[..])
    );
    // a quick one is whole, and has a length
    let quick = class
        .http
        .get(at(&class, "/ticks/2/0"))
        .send()
        .await
        .expect(200);
    assert_eq!(
        (quick.header("content-length"), quick.body.as_ref()),
        (Some("18"), &b"data: 0\n\ndata: 1\n\n"[..])
    );
}

async fn client_notices_that_a_stream_is_incomplete(server: Server) {
    let class = web(&server, "").await;
    let failed = class
        .http
        .get(at(&class, "/ticks/2/1000/trap"))
        .try_send()
        .await;
    assert!(failed.is_err(), "{failed:?}");
    class
        .http
        .get(at(&class, "/plain"))
        .send()
        .await
        .expect(200);
}

async fn handler_runs_to_its_end_and_learns_that_its_client_has_left(server: Server) {
    let class = web(&server, "limits.wall_ms = 60000").await;
    let object = class.object("o");
    let reaches = |state: u8| {
        let object = &object;
        eventually("the handler has stored its state", move || async move {
            let reply = object.field("GET", "state").send().await;
            (reply.body == state.to_string()).then_some(())
        })
    };

    let path = at(&class, &format!("/outlive/{}/o", class.name));
    tokio::select! {
        reply = class.http.post(path).octets("event").send() => panic!("{reply:?}"),
        () = reaches(1) => {}
    }
    reaches(2).await;
}

async fn handler_gets_the_true_address_of_its_client(server: Server) {
    let class = web(&server, "").await;
    let mut request = class.http.get(at(&class, "/headers"));
    for name in [
        "x-forwarded-for",
        "forwarded",
        "x-real-ip",
        "oprc-authorization",
    ] {
        request = request.header(name, "203.0.113.7");
    }
    let shown = request.send().await.expect(200);
    let text = String::from_utf8_lossy(&shown.body);
    assert!(text.contains("x-forwarded-for: 127.0.0.1\n"), "{text}");
    assert!(!text.contains("203.0.113.7"), "{text}");
}

async fn sizes_are_bounded(server: Server) {
    let class = web(&server, "[class.limits]\npayload_kib = 64").await;
    let most = 64 * 1024;
    let post = |bytes: usize| {
        class
            .http
            .post(at(&class, "/echo"))
            .octets(vec![1; bytes])
            .send()
    };
    assert_eq!(post(most).await.expect(200).body.len(), most);
    let problem = post(most + 1).await.problem(Code::PayloadTooLarge);
    assert!(
        problem["hint"].to_string().contains("upload_mib"),
        "{problem}"
    );
    let big = |bytes: usize| class.http.get(at(&class, &format!("/big/{bytes}"))).send();
    assert_eq!(big(most).await.expect(200).body.len(), most);
    big(most + 1).await.problem(Code::PayloadTooLarge);
    let path = |bytes: usize| {
        class
            .http
            .get(at(&class, &format!("/echo?{}", "x".repeat(bytes - 6))))
            .send()
    };
    assert_eq!(
        path(CLASS_HTTP_PATH_BYTES_MAX)
            .await
            .expect(200)
            .header("x-path")
            .unwrap()
            .len(),
        CLASS_HTTP_PATH_BYTES_MAX
    );
    path(CLASS_HTTP_PATH_BYTES_MAX + 1).await.expect(414);
}

/// The headers that the handler has shown, without those that the host adds about the route.
fn of_client(shown: &Reply) -> String {
    let added = [
        "oprc-base-path:",
        "oprc-class:",
        "spin-full-url:",
        "spin-path-info:",
        "spin-component-route:",
        "x-forwarded-for:",
    ];
    let text = String::from_utf8_lossy(&shown.body);
    let lines = text.split_inclusive('\n');
    let of_client = lines.filter(|line| !added.iter().any(|name| line.starts_with(name)));
    of_client.collect()
}

async fn cookies_last_until_the_purge(server: Server) {
    let class = web(&server, "").await;
    let set = class.http.get(at(&class, "/cookie")).send().await;
    let (cookie, _) = set.header("set-cookie").unwrap().split_once(';').unwrap();
    let call = class.http.get(at(&class, "/headers"));
    let call = call.header("cookie", format!("session=s; {cookie}"));
    let changed = "[class.limits]\nwall_ms = 20000";
    class.redeploy(guests::web(), changed).await.expect(201);
    let shown = call.clone().send().await.expect(200);
    assert_eq!(of_client(&shown), "cookie: a=b\n");
    server.cli(&["rm", &class.name, "--purge"]).await.ok();
    class.redeploy(guests::web(), "").await.expect(201);
    assert_eq!(of_client(&call.send().await.expect(200)), "");
}

async fn headers_are_bounded(server: Server) {
    let class = web(&server, "").await;
    let call = class.http.get(at(&class, "/headers"));
    let shown = call
        .clone()
        .header("cookie", "session=s")
        .header("x-forwarded-access-token", "s")
        .header("x-twice", "1")
        .header("x-twice", "2")
        .header("x-forwarded-for", "10.0.0.1")
        .header("connection", "x-hop")
        .header("x-hop", "s")
        .header("te", "trailers")
        .header("x-request-timeout-ms", 5_000);
    let shown = shown.send().await.expect(200);
    assert_eq!(of_client(&shown), "x-twice: 1\nx-twice: 2\n");
    // without authentication at the gateway, credentials go to the class
    let own = call
        .clone()
        .header("authorization", "Basic eA==")
        .send()
        .await
        .expect(200);
    assert_eq!(of_client(&own), "authorization: Basic eA==\n");
    let forged = call.clone().header("spin-client-addr", "10.0.0.1:1");
    assert_eq!(of_client(&forged.send().await.expect(200)), "");
    let many =
        |count: usize| (0..count).fold(call.clone(), |call, n| call.header(&format!("a{n}"), ""));
    many(CLASS_HTTP_HEADERS_MAX).send().await.expect(200);
    many(CLASS_HTTP_HEADERS_MAX + 1).send().await.expect(431);
    // the headers of the response have limits too
    let fields = |count: usize, bytes: usize| {
        class
            .http
            .get(at(&class, &format!("/fields/{count}/{bytes}")))
            .send()
    };
    fields(CLASS_HTTP_HEADERS_MAX, 1).await.expect(200);
    fields(CLASS_HTTP_HEADERS_MAX + 1, 1)
        .await
        .problem(Code::PayloadTooLarge);
    fields(1, CLASS_HTTP_HEADERS_BYTES_MAX - "x-0".len())
        .await
        .expect(200);
    fields(1, CLASS_HTTP_HEADERS_BYTES_MAX)
        .await
        .problem(Code::PayloadTooLarge);
}

async fn handler_sets_the_status(server: Server) {
    let class = web(&server, "").await;
    let redirect = |target: &str| {
        class
            .http
            .delete(at(&class, &format!("/redirect?{target}")))
    };
    let login = redirect("/login").send().await.expect(307);
    assert_eq!(login.header("location"), Some("/login"));
    // a client that followed this one would remove another class
    let rejected = redirect("../../Victim").send().await;
    rejected.problem_with(Code::Denied, 502);
    assert_eq!(rejected.header("location"), None);
    let status = |status: u16| {
        class
            .http
            .get(at(&class, &format!("/status/{status}")))
            .send()
    };
    for own in [200, 204, 299, 301, 304, 400, 404, 418, 500, 503, 599] {
        let reply = status(own).await.expect(own);
        assert_eq!(
            (reply.body.len(), reply.header("content-type")),
            (0, None),
            "{reply:?}"
        );
    }
    for none in [101, 199, 600, 999] {
        status(none).await.problem(Code::Trap);
    }
}

async fn failures_are_problem_documents(server: Server) {
    let class = web(&server, "").await;
    let get = |path: &'static str| class.http.get(at(&class, path)).send();
    for (path, why) in [
        ("/trap", "panic: "),
        ("/after", "panic: "),
        ("/silent", "without a response"),
        ("/gives-up", "LoopDetected"),
        ("/unfinished", "did not finish"),
    ] {
        let reply = get(path).await;
        let problem = reply.problem(Code::Trap);
        assert!(
            problem["detail"].as_str().unwrap().contains(why),
            "{path}: {problem}"
        );
        assert_eq!(problem["subject"], format!("{}.http", class.name));
    }
    // the next request is served normally
    get("/echo").await.expect(200);
    // WASI forbids what this route does, but deployed components can depend on it
    assert_eq!(
        get("/careless").await.expect(200).body,
        class.name.as_bytes()
    );
    let brief = web(&server, "[class.limits]\nwall_ms = 1000").await;
    brief
        .http
        .get(at(&brief, "/slow/60000"))
        .send()
        .await
        .problem(Code::WallLimit);
}

async fn a_class_without_a_handler_serves_nothing(server: Server) {
    let class = Class::deploy(&server, "Counter", guests::counter(), "").await;
    let reply = class.http.get(at(&class, "/x")).send().await;
    let problem = reply.problem(Code::NotFound);
    assert!(
        problem["hint"]
            .as_str()
            .unwrap()
            .contains("wasi:http/incoming-handler"),
        "{problem}"
    );
    server
        .http()
        .get("/api/v1/classes/NoSuchClass/http")
        .send()
        .await
        .problem(Code::NotFound);
    server
        .http()
        .get("/api/v1/classes/9/http/x")
        .send()
        .await
        .problem(Code::Invalid);
}

async fn handler_calls_objects_and_sends_requests(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = web(
        &server,
        &format!("[class.allow]\nhttp = [{:?}]", origin.url()),
    )
    .await;
    let stored = class
        .http
        .post(at(&class, &format!("/store/{}/o", class.name)))
        .octets("told")
        .send()
        .await;
    assert_eq!(stored.expect(201).header("location"), Some("/objects/o"));
    assert_eq!(
        class.object("o").fields().await,
        json!({ "body": { "$text": "told" } })
    );
    let relayed = class
        .http
        .get(at(&class, &format!("/relay?{}/far", origin.url())))
        .send()
        .await
        .expect(200);
    assert!(relayed.body.starts_with(b"200 "), "{relayed:?}");
    assert_eq!(origin.received("/far").len(), 1);
    let who = class
        .http
        .get(at(&class, "/who"))
        .header("x-tenant", "t")
        .send()
        .await
        .expect(200);
    let id = who.header("oprc-invocation-id").unwrap();
    assert_eq!(who.body, format!("None None http {id} x-tenant=t"));
}

async fn removing_the_handler_is_a_breaking_change(server: Server) {
    let class = web(&server, "").await;
    let refused = class.redeploy_carefully(guests::counter(), "").await;
    let refused = refused.problem(Code::Conflict);
    assert!(
        refused["detail"].as_str().unwrap().contains("over HTTP"),
        "{refused}"
    );
    class.redeploy(guests::counter(), "").await.expect(201);
    class
        .http
        .get(at(&class, "/echo"))
        .send()
        .await
        .problem(Code::NotFound);
    class.roll_back(None).await.expect(201);
    class.http.get(at(&class, "/echo")).send().await.expect(200);
    let described = server.cli(&["class", "describe", &class.name]).await.ok();
    assert!(described.contains("serves HTTP requests"), "{described}");
}

/// The gateway authenticates callers, and the class does not see their credentials.
async fn keys_are_required_and_hidden_from_the_class(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Web", guests::web(), "").await;
    let (name, invoker) = key(&root, &[format!("call:{}", class.name)]).await;
    let (_, reader) = key(&root, &[format!("read:{}", class.name)]).await;
    let get = async |http: &Http, path: &str| -> Reply { http.get(at(&class, path)).send().await };
    get(&server.http(), "/echo")
        .await
        .problem(Code::Unauthenticated);
    get(&reader, "/echo").await.problem(Code::Denied);
    assert_eq!(of_client(&get(&invoker, "/headers").await.expect(200)), "");
    let who = get(&invoker, "/who").await.expect(200);
    assert!(
        who.body
            .starts_with(format!("Some({:?}) None http ", format!("key:{name}")).as_bytes()),
        "{who:?}"
    );
    // the other site could send the client back to any route, with its key
    let to_site = "/redirect?https://example.com/a";
    get(&invoker, to_site).await.expect(307);
    get(&root, to_site).await.problem_with(Code::Denied, 502);
}

embedded!(keys_are_required_and_hidden_from_the_class);

#[test]
fn streamed_response_ends_with_its_key() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "[class.limits]\nwall_ms = 60000";
        let class = Class::deploy(&root, "Web", guests::web(), manifest).await;
        let (name, client) = key(&root, &[format!("call:{}", class.name)]).await;
        let path = format!("/classes/{}/http/ticks/50/1000", class.name);
        let mut ticks = Events::follow(&client, &path).await.unwrap();
        let revoked = root.delete(format!("/api/v1/keys/{name}")).send().await;
        revoked.ok();
        while let Some(tick) = ticks.next().await {
            assert_ne!(tick.data, json!(49), "the client got the whole response");
        }
    });
}
