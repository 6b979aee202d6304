//! JWTs of the configured issuer are accepted besides API keys: within their scopes, until they
//! expire or their key is withdrawn. All other tokens are rejected.

use oprc_tests::grpc::{Grpc, call, json_of, pb};
use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER, JwtIssuer, KeyServer, claims, key_set};
use oprc_tests::{
    Class, Cli, Events, Http, Kind, PATIENCE, Server, embedded, eventually, free_port, guests, run,
};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::time::timeout;
use tonic::{Code as Status, Request};

use crate::access::authorization::close;

/// Starts a server that accepts JWTs signed by the keys at `jwks`. Returns it with an
/// administrator's client.
async fn server_with_jwks(kind: Kind, jwks: impl FnOnce(&Server) -> String) -> (Server, Http) {
    let server = Server::prepare(kind);
    let jwks = jwks(&server);
    let args = [
        "--jwt-jwks",
        &jwks,
        "--jwt-issuer",
        ISSUER,
        "--jwt-audience",
        AUDIENCE,
        "--jwt-scopes-claim=scope",
    ];
    let root = close(&server, &args).await;
    (server, root)
}

fn at(port: u16) -> String {
    format!("http://127.0.0.1:{port}/keys")
}

/// Whether a call with this token is accepted. `None` while the gateway cannot verify tokens.
async fn is_accepted(class: &Class, token: &str) -> Option<bool> {
    let reply = class
        .through(&class.http.with_key(token))
        .object("o")
        .get()
        .await;
    match reply.status {
        503 => {
            reply.problem(Code::Unavailable);
            None
        }
        401 => Some(false),
        _ => Some(reply.expect(200).status == 200),
    }
}

fn with<T>(message: T, token: &str) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", format!("Bearer {token}").parse().unwrap());
    request
}

async fn scopes_and_names_are_enforced(kind: Kind) {
    let mint = JwtIssuer::new("a");
    let port = free_port();
    let _keys = KeyServer::start(port, &[&mint]).await;
    let (server, root) = server_with_jwks(kind, |_| at(port)).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Signed", guests::prober(), "").await;
    class
        .object("o")
        .invoke("add", json!({ "by": 1 }))
        .await
        .expect(200);
    let scope = format!("openid oprc:read:{0} oprc:write:{0}", class.name);
    let alice = mint.token("alice smith", &scope);
    wait_for_keys(&class, &alice).await;
    let hers = class.through(&root.with_key(&alice));
    let result = hers
        .object("o")
        .invoke("circumstances-of-call", json!({}))
        .await
        .expect(200)
        .json();
    assert_eq!(
        result["caller"], "alice smith",
        "the guest sees the caller's name"
    );
    // a forbidden class and a missing class get the same response
    for name in ["Absent", "Other"] {
        let result = root
            .with_key(&alice)
            .get(format!("/api/v1/classes/{name}/objects/o"))
            .send()
            .await;
        let result = result.problem(Code::Denied)["detail"].to_string();
        assert!(result.contains(&format!("read:{name}")), "{result}");
    }
    for (path, missing) in [("/api/v1/cluster", "admin"), ("/api/v1/keys", "admin")] {
        let result = root
            .with_key(&alice)
            .get(path)
            .send()
            .await
            .problem(Code::Denied)["detail"]
            .to_string();
        assert!(result.contains(missing), "{result}");
    }
    // a token without scopes reads nothing, and sees no class
    let stranger = root.with_key(&mint.token("bob", "openid profile"));
    class
        .through(&stranger)
        .object("o")
        .get()
        .await
        .problem(Code::Denied);
    let classes = stranger.get("/api/v1/classes").send().await.expect(200);
    assert_eq!(classes.json()["items"], json!([]));
    by_grpc(&server, &class, &alice, &mint).await;
    let url = server.url();
    let shown = [("OPRC_SERVER", url.as_str()), ("OPRC_KEY", alice.as_str())];
    let address = format!("{}/o", class.name);
    assert!(
        Cli::run(&["get", &address], server.scratch(), &shown, None)
            .await
            .ok()
            .contains('n')
    );
    let result = Cli::run(&["status"], server.scratch(), &shown, None)
        .await
        .fails(1);
    assert!(
        result.contains("admin") && !result.contains(&alice),
        "{result}"
    );
}

async fn by_grpc(server: &Server, class: &Class, alice: &str, mint: &JwtIssuer) {
    let grpc = Grpc::to(server).await;
    let invoke = |class: &Class, token: &str| {
        let call = call(class, Some("o"), "circumstances-of-call", &json!({}));
        let request = with(
            pb::InvokeRequest {
                call: Some(call),
                consistency: 0,
            },
            token,
        );
        let mut client = grpc.invocations.clone();
        async move {
            client
                .invoke(request)
                .await
                .map(tonic::Response::into_inner)
        }
    };
    assert_eq!(
        json_of(&invoke(class, alice).await.unwrap())["caller"],
        "alice smith"
    );
    let reads = mint.token("alice", &format!("oprc:read:{}", class.name));
    assert_eq!(
        invoke(class, &reads).await.unwrap_err().code(),
        Status::PermissionDenied
    );
    let absent = Class {
        name: "Absent".to_owned(),
        ..class.clone()
    };
    let over = mint.sign(&claims("alice", "oprc:admin", -31));
    for class in [class, &absent] {
        for bad in [
            over.as_str(),
            "a.b.c",
            &JwtIssuer::new("a").token("alice", "oprc:admin"),
        ] {
            assert_eq!(
                invoke(class, bad).await.unwrap_err().code(),
                Status::Unauthenticated
            );
        }
    }
}

/// A class with an object to read.
async fn signed(root: &Http) -> Class {
    let class = Class::deploy(root, "Signed", guests::counter(), "").await;
    class.object("o").put(&json!({})).send().await.expect(201);
    class
}

/// Waits until the gateway has the keys to verify `token`.
async fn wait_for_keys(class: &Class, token: &str) -> bool {
    eventually("the issuer's keys are loaded", || async {
        is_accepted(class, token).await
    })
    .await
}

async fn other_tokens_are_rejected(kind: Kind) {
    let [mint, stranger, other] = [
        JwtIssuer::new("a"),
        JwtIssuer::new("a"),
        JwtIssuer::new("b"),
    ];
    let port = free_port();
    let _keys = KeyServer::start(port, &[&mint]).await;
    let (server, root) = server_with_jwks(kind, |_| at(port)).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = signed(&root).await;
    let good = mint.token("alice", "oprc:admin");
    wait_for_keys(&class, &good).await;
    assert_eq!(is_accepted(&class, &good).await, Some(true));
    let but = |name: &str, value: Value| {
        let mut claims = claims("alice", "oprc:admin", 3_600);
        claims[name] = value;
        mint.sign(&claims)
    };
    let (head, rest) = good.split_once('.').unwrap();
    let long = mint.sign(&json!({ "x": "x".repeat(9_000) }));
    let mut answers = Vec::new();
    for bad in [
        mint.sign(&claims("alice", "oprc:admin", -31)),
        but("nbf", json!(u32::MAX)),
        but("iss", json!("https://elsewhere.example")),
        but("aud", json!("elsewhere")),
        but("exp", Value::Null),
        but("sub", Value::Null),
        stranger.token("alice", "oprc:admin"),
        other.token("alice", "oprc:admin"),
        long,
        format!("{good}A"),
        format!("eyJhbGciOiJub25lIn0.{rest}"),
        format!("{head}.{head}.{head}"),
        "a.b.c".to_owned(),
    ] {
        for name in [&class.name, "Absent"] {
            let path = format!("/api/v1/classes/{name}/objects/o");
            let reply = root.with_key(&bad).get(path).send().await;
            assert_eq!(reply.header("www-authenticate"), Some("Bearer"));
            answers.push(reply.problem(Code::Unauthenticated)["detail"].clone());
        }
    }
    answers.dedup();
    assert_eq!(
        answers.len(),
        1,
        "the responses do not reveal the reason: {answers:?}"
    );
}

async fn keys_are_replaced(kind: Kind) {
    let [first, second] = [JwtIssuer::new("first"), JwtIssuer::new("second")];
    let port = free_port();
    let keys = KeyServer::start(port, &[&first]).await;
    let (server, root) = server_with_jwks(kind, |_| at(port)).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = signed(&root).await;
    let [old, new] = [&first, &second].map(|mint| mint.token("alice", "oprc:admin"));
    wait_for_keys(&class, &old).await;
    assert_eq!(is_accepted(&class, &old).await, Some(true));
    // the first token that names a new key triggers a refresh
    keys.publish(&[&second]);
    assert_eq!(is_accepted(&class, &new).await, Some(true));
    assert_eq!(
        is_accepted(&class, &old).await,
        Some(false),
        "the withdrawn key is rejected"
    );
    // tokens with invented key ids do not trigger a refresh each
    let fetches = keys.request_count();
    for at in 0..40 {
        let made_up = JwtIssuer::new(&format!("made-up-{at}")).token("mallory", "oprc:admin");
        assert_eq!(is_accepted(&class, &made_up).await, Some(false));
    }
    assert!(
        keys.request_count() <= fetches + 2,
        "{} more than {fetches}",
        keys.request_count()
    );
    // known keys keep working while the issuer is down
    drop(keys);
    assert_eq!(is_accepted(&class, &new).await, Some(true));
}

async fn a_file_is_replaced(kind: Kind) {
    let [first, second] = [JwtIssuer::new("first"), JwtIssuer::new("second")];
    let (server, root) = server_with_jwks(kind, |server| {
        let file = server.scratch().join("keys.json");
        std::fs::write(&file, key_set(&[&first]).to_string()).unwrap();
        file.to_str().unwrap().to_owned()
    })
    .await;
    let _logs_on_panic = server.show_logs_on_panic();
    let file = server.scratch().join("keys.json");
    let class = signed(&root).await;
    let [old, new] = [&first, &second].map(|mint| mint.token("alice", "oprc:admin"));
    assert_eq!(
        (
            is_accepted(&class, &old).await,
            is_accepted(&class, &new).await
        ),
        (Some(true), Some(false))
    );
    let put = |mints: &[&JwtIssuer]| std::fs::write(&file, key_set(mints).to_string()).unwrap();
    let until = async |old_counts, new_counts| {
        eventually("the file is reloaded", || async {
            let both = (
                is_accepted(&class, &old).await,
                is_accepted(&class, &new).await,
            );
            (both == (Some(old_counts), Some(new_counts))).then_some(())
        })
        .await;
    };
    put(&[&first, &second]);
    until(true, true).await;
    put(&[&second]);
    until(false, true).await;
    std::fs::write(&file, "half of").unwrap();
    put(&[&first]);
    until(true, false).await;
}

async fn the_issuer_is_down_at_first(kind: Kind) {
    let mint = JwtIssuer::new("a");
    let port = free_port();
    let (server, root) = server_with_jwks(kind, |_| at(port)).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = signed(&root).await;
    let token = mint.token("alice", "oprc:admin");
    assert_eq!(
        is_accepted(&class, &token).await,
        None,
        "API keys work, and JWTs cannot be verified yet"
    );
    let keys = KeyServer::start(port, &[&mint]).await;
    let let_in = wait_for_keys(&class, &token).await;
    assert!(let_in && keys.request_count() > 0);
}

async fn streams_end_with_their_token(kind: Kind) {
    let mint = JwtIssuer::new("a");
    let port = free_port();
    let _keys = KeyServer::start(port, &[&mint]).await;
    let (server, root) = server_with_jwks(kind, |_| at(port)).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = signed(&root).await;
    let long = mint.token("alice", "oprc:admin");
    wait_for_keys(&class, &long).await;
    let path = format!("/classes/{}/events", class.name);
    let grpc = Grpc::to(&server).await;
    // expired, but within the tolerated clock skew
    let token = mint.sign(&claims("alice", "oprc:admin", -10));
    let mut by_rest = Events::watch(&root.with_key(&token), &path, None).await;
    let watch = pb::WatchRequest {
        class_name: class.name.clone(),
        ..Default::default()
    };
    let mut by_grpc = grpc
        .events
        .clone()
        .watch(with(watch, &token))
        .await
        .unwrap()
        .into_inner();
    let mut other = Events::watch(&root.with_key(&long), &path, None).await;
    assert_eq!(by_rest.named("end").await["reason"], "denied");
    let end = async {
        loop {
            match by_grpc.message().await {
                Ok(Some(_)) => {}
                Ok(None) => panic!("a stream ends with a reason"),
                Err(status) => return status.code(),
            }
        }
    };
    assert_eq!(
        timeout(PATIENCE, end).await.expect("it ends"),
        Status::Unauthenticated
    );
    assert_eq!(is_accepted(&class, &token).await, Some(false));
    class.object("p").put(&json!({})).send().await.expect(201);
    assert_eq!(
        other.event().await["object"],
        "p",
        "a client with a token is still served"
    );
}

/// Contradictory flags are rejected before the server starts.
#[test]
fn conflicting_flags_are_refused() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let keys = server.scratch().join("keys.json");
        let keys = keys.to_str().unwrap();
        let all = [
            "--jwt-jwks",
            keys,
            "--jwt-issuer",
            ISSUER,
            "--jwt-audience",
            AUDIENCE,
        ];
        let auth = ["--auth"].into_iter();
        for (args, result) in [
            (all.to_vec(), "--auth"),
            (
                auth.clone().chain(all[..4].iter().copied()).collect(),
                "--jwt-audience",
            ),
            (
                auth.clone().chain(all[..2].iter().copied()).collect(),
                "--jwt-issuer",
            ),
            (
                auth.clone()
                    .chain(["--jwt-issuer", "http://issuer.example"])
                    .collect(),
                "--jwt-jwks",
            ),
            (
                auth.clone()
                    .chain(["--jwt-jwks", "http://issuer.example/keys"])
                    .collect(),
                "https",
            ),
        ] {
            let args: Vec<_> = ["up", "--listen", "127.0.0.1:0"]
                .into_iter()
                .chain(args)
                .collect();
            let said = Cli::run(&args, server.scratch(), &[], None).await.fails(2);
            assert!(said.contains(result), "{args:?}: {said}");
        }
        // a file without keys is a permanent error
        std::fs::write(server.scratch().join("keys.json"), r#"{"keys":[]}"#).unwrap();
        let args: Vec<_> = ["up", "--listen", "127.0.0.1:0", "--auth"]
            .into_iter()
            .chain(all)
            .collect();
        let said = Cli::run(&args, server.scratch(), &[], None).await.fails(1);
        assert!(said.contains("keys.json"), "{said}");
    });
}

embedded!(
    scopes_and_names_are_enforced,
    other_tokens_are_rejected,
    keys_are_replaced,
    a_file_is_replaced,
    the_issuer_is_down_at_first,
    streams_end_with_their_token
);

#[test]
fn gateway_without_a_catalog_lets_no_token_call_the_methods_of_sockets() {
    run(async {
        let mint = JwtIssuer::new("a");
        let port = free_port();
        let _keys = KeyServer::start(port, &[&mint]).await;
        let (server, root) = server_with_jwks(Kind::Apart, |_| at(port)).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(
            &root,
            "Room",
            guests::prober(),
            "socket.on_connect = 'enter'",
        )
        .await;
        let user = root.with_key(&mint.token("mallory", "oprc:call"));
        server.kill_host();
        server.kill_gateway();
        server.start_gateway();
        // Without the catalog, the gateway does not know whether the token's issuer is the first.
        eventually("the gateway refuses the token", || async {
            let reply = user.get("/api/v1/keys").try_send().await.ok()?;
            (reply.status == 503).then_some(())
        })
        .await;
        server.start_host();
        let object = class.through(&user).object("o");
        let reply = eventually("the gateway finds the host", || async {
            let reply = object
                .invoke("enter", json!({ "connection": "victim" }))
                .await;
            (reply.status < 500).then_some(reply)
        });
        reply.await.problem(Code::Denied);
    });
}
