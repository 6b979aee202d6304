//! The key space `oprc/api/...` for clients that speak Zenoh, and its access control.

use oprc_mesh::testing::{ForeignClient, ForeignQuery, LinkOptions};
use oprc_tests::zenoh_client::ZenohClient;
use oprc_tests::{
    Class, Cli, Events, Kind, PATIENCE, Server, both, embedded, eventually, guests, run,
};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::access::authorization::{close, key};

async fn server_with_client(kind: Kind) -> (Server, ZenohClient) {
    let server = Server::prepare(kind);
    server.accept_zenoh_queries();
    server.launch().await;
    let client = server.zenoh_client(None).await;
    (server, client)
}

async fn calls_and_reads(kind: Kind) {
    let (server, client) = server_with_client(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Asked", guests::prober(), "readonly = [\"value\"]").await;
    // all characters of an id appear in the key unescaped
    let id = "a.b:c@d~e+f=g-h_1";
    let at = |rest: &str| format!("oprc/api/{}/objects/{id}{rest}", class.name);
    let add = at("/invokes/add");
    let answer = client
        .ask(&add, Some(&json!({ "by": 5 })), json!({}))
        .await
        .unwrap();
    assert_eq!(
        (&*answer.payload, answer.encoding.as_str()),
        (&b"5"[..], "application/json")
    );
    assert_eq!(
        (&answer.about["version"], &answer.about["class-version"]),
        (&json!(1), &json!(1))
    );
    assert!(answer.about["invocation-id"].is_string() && answer.about["replayed"].is_null());

    let about = json!({ "idempotency-key": "k", "timeout-ms": 30_000 });
    for replayed in [false, true] {
        let answer = client
            .ask(&add, Some(&json!([2])), about.clone())
            .await
            .unwrap();
        assert_eq!(
            (&*answer.payload, &answer.about["invocation-id"]),
            (&b"7"[..], &json!("k"))
        );
        assert_eq!(answer.about["replayed"] == true, replayed);
    }
    let read = client
        .ask_with(
            &at(""),
            ForeignQuery::default(),
            json!({ "consistency": "linearizable" }),
        )
        .await
        .unwrap();
    let reply = class.object(id).get().await;
    assert_eq!((reply.status, &read.payload), (200, &reply.body));
    assert_eq!(read.about["etag"], reply.etag());
    let stale = client
        .ask(
            &at("/invokes/value"),
            None,
            json!({ "consistency": "stale" }),
        )
        .await
        .unwrap();
    assert_eq!(
        (&*stale.payload, stale.about["stale-ms"].is_u64()),
        (&b"7"[..], true)
    );

    // field keys may contain characters that Zenoh keys may not
    class
        .object(id)
        .field("PUT", "*/$?#@")
        .octets("\u{0}x")
        .send()
        .await
        .ok();
    let field = client
        .ask_with(
            &at("/fields/%2A%2F%24%3F%23%40"),
            ForeignQuery::default(),
            json!({}),
        )
        .await
        .unwrap();
    assert_eq!(
        (&*field.payload, field.encoding.as_str()),
        (&b"\0x"[..], "application/octet-stream")
    );

    check_payload_forms(&client, &class, id).await;
}

/// Arguments and results as bytes, an empty result, and the result of a function.
async fn check_payload_forms(client: &ZenohClient, class: &Class, id: &str) {
    let at = |rest: &str| format!("oprc/api/{}/objects/{id}{rest}", class.name);
    let raw = ForeignQuery {
        payload: vec![1, 2, 3],
        encoding: "application/octet-stream".into(),
        ..ForeignQuery::default()
    };
    let count = client
        .ask_with(&at("/invokes/swallow"), raw, json!({}))
        .await
        .unwrap();
    assert_eq!(&*count.payload, b"3");
    let blob = json!({ "accept": "application/octet-stream" });
    let blob = client
        .ask(&at("/invokes/blob"), Some(&json!([2])), blob)
        .await
        .unwrap();
    assert_eq!(
        (&*blob.payload, blob.encoding.as_str()),
        (&[7, 7][..], "application/octet-stream")
    );
    let nothing = client
        .ask(&at("/invokes/say"), Some(&json!(["", ""])), json!({}))
        .await
        .unwrap();
    assert_eq!(
        (nothing.payload.len(), nothing.encoding.as_str()),
        (0, "zenoh/bytes")
    );
    let function = client
        .ask(
            &format!("oprc/api/{}/invokes/generation", class.name),
            None,
            json!({}),
        )
        .await;
    assert_eq!(
        serde_json::from_slice::<Value>(&function.unwrap().payload).unwrap(),
        guests::generation(0)
    );
}

async fn invalid_queries_are_refused(kind: Kind) {
    let (server, client) = server_with_client(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Asked", guests::prober(), "").await;
    class
        .object("o")
        .invoke("add", json!({ "by": 1 }))
        .await
        .expect(200);
    let at = |rest: &str| format!("oprc/api/{}{rest}", class.name);
    let add = at("/objects/o/invokes/add");
    for (key, about, code, word) in [
        ("oprc/api/**".to_owned(), json!({}), "invalid", "wildcard"),
        (at("/objects/*"), json!({}), "invalid", "wildcard"),
        (
            at("/objects/*/invokes/add"),
            json!({}),
            "invalid",
            "wildcard",
        ),
        (at("/objects/%0A"), json!({}), "invalid", "object id"),
        (at("/objects"), json!({}), "not-found", "unknown key"),
        (
            at("/objects/o/keys/n"),
            json!({}),
            "not-found",
            "unknown key",
        ),
        (
            at("/objects/o/fields/none"),
            json!({}),
            "not-found",
            "field",
        ),
        (format!("{add}?by=1"), json!({}), "invalid", "parameter"),
        (add.clone(), json!({ "timeout": 5 }), "invalid", "timeout"),
        (
            add.clone(),
            json!({ "timeout-ms": 0 }),
            "invalid",
            "Timeout",
        ),
        (
            add.clone(),
            json!({ "idempotency-key": "a b" }),
            "invalid",
            "Idempotency-Key",
        ),
        (
            at("/invokes/generation"),
            json!({ "consistency": "stale" }),
            "invalid",
            "cannot be stale",
        ),
    ] {
        let problem = client
            .ask_with(&key, ForeignQuery::default(), about)
            .await
            .unwrap_err();
        assert_eq!(problem["code"], code, "{key}: {problem}");
        assert!(
            problem["detail"].as_str().unwrap().contains(word),
            "{key}: {problem}"
        );
        assert!(
            problem["hint"]
                .as_str()
                .is_some_and(|hint| !hint.is_empty()),
            "{key}: {problem}"
        );
    }
    let image = ForeignQuery {
        payload: b"x".into(),
        encoding: "image/png".into(),
        ..ForeignQuery::default()
    };
    let problem = client.ask_with(&add, image, json!({})).await.unwrap_err();
    assert_eq!(
        (&problem["status"], &problem["operation"]),
        (&json!(415), &json!("invoke"))
    );
    let body = ForeignQuery {
        payload: b"{}".into(),
        ..ForeignQuery::default()
    };
    let problem = client
        .ask_with(&at("/objects/o"), body, json!({}))
        .await
        .unwrap_err();
    assert_eq!(
        (&problem["code"], &problem["operation"]),
        (&json!("invalid"), &json!("read object"))
    );
    assert_eq!(
        class.object("o").fields().await,
        json!({ "n": 1 }),
        "none of it ran"
    );
}

async fn events_are_received(kind: Kind) {
    let (server, mut client) = server_with_client(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Asked", guests::prober(), "").await;
    // a client has a single link, and hosts publish on their own links
    let endpoint = if kind == Kind::Apart {
        server.mesh_endpoint()
    } else {
        server.query_endpoint()
    };
    client.stranger = ForeignClient::connect(&endpoint, &server.secret().link_options(true))
        .await
        .unwrap();
    client
        .stranger
        .subscribe(&format!("oprc/events/{}/*", class.name))
        .await
        .unwrap();
    let path = format!("/classes/{}/objects/o/events", class.name);
    let mut watched = Events::watch(&class.http, &path, None).await;
    let heard = eventually("an event is received", || {
        let add = class.object("o").method("add").json(&json!({ "by": 1 }));
        let heard = client.stranger.try_next();
        async move {
            if heard.is_none() {
                add.send().await.expect(200);
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
            heard
        }
    })
    .await;
    assert_eq!(heard.0, format!("oprc/events/{}/o", class.name));
    let heard: Value = serde_json::from_slice(&heard.1).unwrap();
    while watched.event().await["version"] != heard["version"] {}
}

/// A client without the secret gets no link, at any port of the mesh; a client with it still needs
/// a key.
async fn secret_and_key_are_required(kind: Kind) {
    let server = Server::prepare(kind);
    let root = close(&server, &["--mesh-listen", &server.query_endpoint()]).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Closed", guests::prober(), "").await;
    let add = format!("oprc/api/{}/objects/o/invokes/add", class.name);
    let read = format!("oprc/api/{}/objects/o", class.name);

    let mut outsiders = connect_without_secret(&server, kind).await;
    let mut member = server.zenoh_client(None).await;
    for key in [&add, &read] {
        for about in [
            json!({}),
            json!({ "key": "oprc_1_2" }),
            json!({ "key": "" }),
        ] {
            let problem = member
                .ask_with(key, ForeignQuery::default(), about)
                .await
                .unwrap_err();
            assert_eq!(problem["code"], "unauthenticated", "{problem}");
        }
    }
    class.object("o").get().await.expect(404);
    // with the secret and a key, the client gets what the key's scopes allow
    let (_, reader) = key(&root, &[format!("read:{}", class.name)]).await;
    let reader = server
        .zenoh_client(Some(&reader.authorization().unwrap()["Bearer ".len()..]))
        .await;
    let operator = server
        .zenoh_client(
            root.authorization()
                .and_then(|shown| shown.strip_prefix("Bearer ")),
        )
        .await;
    operator
        .ask(&add, Some(&json!([5])), json!({}))
        .await
        .unwrap();
    reader
        .ask_with(&read, ForeignQuery::default(), json!({}))
        .await
        .unwrap();
    assert_eq!(
        reader
            .ask(&add, Some(&json!([5])), json!({}))
            .await
            .unwrap_err()["code"],
        "denied"
    );

    for outsider in &mut outsiders {
        assert_eq!(outsider.links().await, 0);
        for key in [&add, &read] {
            assert!(
                outsider
                    .query(key, ForeignQuery::default())
                    .await
                    .unwrap()
                    .is_empty(),
                "no subscriber receives it"
            );
        }
        assert_eq!(outsider.try_next(), None, "the client receives nothing");
    }
    // no member receives the publications of an outsider; only the outsider itself does
    member.stranger.subscribe("oprc/n/**").await.unwrap();
    for outsider in &mut outsiders {
        outsider
            .put_frame(1, "oprc/n/1/call", vec![b"x".as_slice().into()])
            .await
            .unwrap();
        assert!(outsider.next().await.is_some());
    }
    while let Some((key, _)) = member.stranger.try_next() {
        assert_ne!(key, "oprc/n/1/call");
    }
    assert_eq!(class.object("o").fields().await, json!({ "n": 5 }));
}

/// Connects to every port of the mesh without the right secret. Clients fail; returns the peers,
/// which keep trying.
async fn connect_without_secret(server: &Server, kind: Kind) -> Vec<ForeignClient> {
    let mut endpoints = vec![server.query_endpoint()];
    if kind == Kind::Apart {
        endpoints.push(server.mesh_endpoint());
    }
    let wrong = Some(("oprc".to_owned(), "0".repeat(32)));
    let mut outsiders = Vec::new();
    for endpoint in &endpoints {
        for shown in [None, wrong.clone()] {
            let client = LinkOptions {
                is_client: true,
                credentials: shown.clone(),
                ..LinkOptions::default()
            };
            assert!(
                ForeignClient::connect(endpoint, &client).await.is_err(),
                "{endpoint} {shown:?}"
            );
            // a peer keeps retrying
            let peer = ForeignClient::connect(
                endpoint,
                &LinkOptions {
                    is_client: false,
                    ..client
                },
            )
            .await
            .unwrap();
            peer.subscribe("**").await.unwrap();
            outsiders.push(peer);
        }
    }
    outsiders
}

both!(calls_and_reads, events_are_received);
embedded!(invalid_queries_are_refused, secret_and_key_are_required);

/// A client of a router gets replies from a gateway behind it, and events from the hosts behind it.
#[test]
fn behind_a_router() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let (_router, endpoint) = crate::processes::separate_processes::router_joining(&server);
        let (_gateway, _) =
            crate::processes::separate_processes::gateway_joining(&server, &endpoint).await;
        let class = Class::deploy(&server, "Asked", guests::prober(), "").await;
        let mut stranger = ForeignClient::connect(&endpoint, &server.secret().link_options(true))
            .await
            .unwrap();
        stranger
            .subscribe(&format!("oprc/events/{}/*", class.name))
            .await
            .unwrap();
        let key = format!("oprc/api/{}/objects/o/invokes/add", class.name);
        let mut answers = 0;
        let event_received = async {
            while answers == 0 || stranger.try_next().is_none() {
                let query = ForeignQuery {
                    payload: b"[1]".into(),
                    ..ForeignQuery::default()
                };
                let heard = stranger.query(&key, query).await.unwrap();
                assert!(heard.len() <= 1, "one gateway answers: {heard:?}");
                answers += usize::from(heard.iter().any(|heard| heard.is_ok));
            }
        };
        let received = timeout(PATIENCE, event_received).await;
        assert!(
            received.is_ok(),
            "{answers} replies, and no event was received"
        );
        assert_eq!(
            class.object("o").fields().await,
            json!({ "n": answers }),
            "each question ran once"
        );
    });
}

/// A process that would accept every link starts only with an explicit flag.
#[test]
fn open_mesh_must_be_explicit() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let place = server.scratch();
        let line = async |args: &[&str]| Cli::run(args, place, &[], None).await.fails(2);
        let public = ["--mesh-listen", "tcp/0.0.0.0:0"];
        for role in [
            &["host", "--data-dir", "d"][..],
            &["router"],
            &["up", "--data-dir", "d"],
        ] {
            let output = line(&[role, &public].concat()).await;
            assert!(
                output.contains("tcp/0.0.0.0:0") && output.contains("--mesh-secret-file"),
                "{output}"
            );
        }
        let local = ["--mesh-listen", "tcp/127.0.0.1:0"];
        let output = line(&[&["up", "--data-dir", "d", "--auth"][..], &local].concat()).await;
        assert!(output.contains("--allow-anonymous-mesh"), "{output}");
        let short = place.join("short");
        oprc_tests::write_secret(&short, "short");
        let output = line(&["router", "--mesh-secret-file", short.to_str().unwrap()]).await;
        assert!(output.contains("32"), "{output}");
        let open = place.join("open");
        std::fs::write(&open, "0123456789abcdef0123456789abcdef").unwrap();
        let output = line(&["router", "--mesh-secret-file", open.to_str().unwrap()]).await;
        assert!(output.contains("chmod 600"), "{output}");
        assert!(!place.join("d").exists(), "no data directory was created");
    });
}
