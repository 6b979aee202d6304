//! With authentication, a request without a key reads, runs and learns nothing, and a key allows
//! only its scopes.

use oprc_tests::{
    Call, Class, Cli, Http, Kind, Server, both, embedded, eventually, free_port, guests, multipart,
    run, unique, write_secret,
};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Starts a server that requires API keys. Returns it with an administrator's client.
pub(crate) async fn closed(kind: Kind) -> (Server, Http) {
    let server = Server::prepare(kind);
    let root = close(&server, &[]).await;
    (server, root)
}

/// Starts `server` with authentication and the arguments `more`. Returns an administrator's client.
pub(crate) async fn close(server: &Server, more: &[&str]) -> Http {
    let token = Cli::run(&["key", "token"], server.scratch(), &[], None)
        .await
        .ok();
    let file = server.scratch().join("root");
    write_secret(&file, &token);
    server
        .set_ingress_args(&[&["--auth", "--root-key-file", file.to_str().unwrap()], more].concat());
    server.launch().await;
    server.http().with_key(token.trim())
}

/// Creates an API key, and returns a client that sends its token.
pub(crate) async fn key(root: &Http, scopes: &[String]) -> (String, Http) {
    let name = unique("key");
    let made = root
        .post("/api/v1/keys")
        .json(&json!({ "name": name, "scopes": scopes }))
        .send()
        .await;
    let made = made.expect(201).json();
    let client = root.with_key(made["token"].as_str().unwrap());
    (name, client)
}

/// Every operation of the REST interface, with the permission that it needs in the class or in all
/// classes.
fn operations(http: &Http, class: &str) -> Vec<(Call, &'static str)> {
    let at = |rest: &str| format!("/api/v1/classes/{class}{rest}");
    let by = json!({ "by": 1 });
    let whole = json!({ "class": class, "id": "o", "fields": {} });
    vec![
        (http.get(at("/objects/o")), "read"),
        (http.get(at("/objects/o/fields")), "read"),
        (http.get(at("/objects/o/fields/count")), "read"),
        (http.get(at("/objects")), "read"),
        (http.post(at("/query")).json(&json!({})), "read"),
        (http.post(at("/walk")).json(&json!({})), "read"),
        (http.post(at("/export")).json(&json!({})), "read"),
        (http.get(at("/work")), "read"),
        (http.get(at("/work/w")), "read"),
        (
            http.post(at("/objects/o/invoke/increment")).json(&by),
            "call",
        ),
        (
            http.post("/api/v1/invoke").json(
                &json!({ "class": class, "object": "o", "method": "increment", "payload": by }),
            ),
            "call",
        ),
        (http.post(at("/functions/value")), "call"),
        (http.get(at("/http")), "call"),
        (http.call("OPTIONS", at("/http/x/y")), "call"),
        (http.put(at("/objects/o")).json(&whole), "write"),
        (http.patch(at("/objects/o")).json(&whole), "write"),
        (
            http.post(at("/writes"))
                .json(&json!({ "objects": { "o": whole } })),
            "write",
        ),
        (http.delete(at("/objects/o")), "write"),
        (http.put(at("/objects/o/fields/x")).octets("1"), "write"),
        (http.delete(at("/objects/o/fields/x")), "write"),
        (http.post(at("/work/t/cancel?object=o&kind=timer")), "write"),
        (http.put(at("")).body("application/wasm", "none"), "deploy"),
        (http.get(at(&format!("/deployments/{:032}", 1))), "deploy"),
        (
            multipart(
                http.post("/api/v1/deployments"),
                &[("manifest", format!("class.name = '{class}'").as_bytes())],
            ),
            "deploy",
        ),
        (
            http.post("/api/v1/deployments/rollback")
                .json(&json!({ "classes": [class] })),
            "deploy",
        ),
        (
            http.post("/api/v1/deployments/promote")
                .json(&json!({ "classes": [class] })),
            "deploy",
        ),
        (http.get(at("/logs")), "deploy"),
        (http.get("/api/v1/audit"), "admin"),
        (http.get("/api/v1/cluster"), "admin"),
        (http.get("/api/v1/cluster/archive"), "admin"),
        (
            http.put("/api/v1/cluster/archive").json(&json!({})),
            "admin",
        ),
        (http.post("/api/v1/cluster/archive"), "admin"),
        (http.get("/api/v1/keys"), "admin"),
        (http.post("/api/v1/keys").json(&json!({})), "admin"),
        (http.post("/api/v1/keys/none/rotate"), "admin"),
        (http.post("/api/v1/keys/none/confirm"), "admin"),
        (http.delete("/api/v1/keys/none"), "admin"),
        (
            http.post("/api/v1/cluster/hosts/0000000000000001/drain"),
            "admin",
        ),
        (http.post(at("/work/w/cancel")), "admin"),
        (
            http.post(at("/work/t/cancel?object=o&kind=timer&kind=task")),
            "admin",
        ),
        (http.post(at("/work/purge")), "admin"),
        (http.post(at("/work/retry")), "admin"),
        (http.delete(at("")), "deploy"),
    ]
}

async fn requests_without_a_key_are_rejected(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Closed", guests::counter(), "").await;
    class
        .object("o")
        .invoke("increment", json!({ "by": 1 }))
        .await
        .expect(200);
    let stranger = server.http();
    let unknown = Cli::run(&["key", "token"], server.scratch(), &[], None)
        .await
        .ok();
    for http in [
        stranger.clone(),
        stranger.with_key(unknown.trim()),
        stranger.with_key("oprc_1_2"),
    ] {
        // existing and missing classes get the same response
        for name in [&class.name, "Absent"] {
            for (call, _) in operations(&http, name) {
                let reply = call.send().await;
                assert_eq!(reply.header("www-authenticate"), Some("Bearer"));
                reply.problem(Code::Unauthenticated);
            }
        }
        http.get("/api/v1/classes")
            .send()
            .await
            .problem(Code::Unauthenticated);
        http.get(format!("/api/v1/classes/{}/events", class.name))
            .send()
            .await
            .problem(Code::Unauthenticated);
    }
    for open in ["/healthz", "/readyz"] {
        stranger.get(open).send().await.expect(200);
    }
    assert_eq!(
        class.object("o").fields().await,
        json!({ "count": 1 }),
        "nothing was done"
    );
}

async fn scopes_are_enforced(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(
        &root,
        "Scoped",
        guests::counter(),
        "allow = { methods = ['increment'], functions = ['value'] }",
    )
    .await;
    let other = Class::deploy(&root, "Other", guests::counter(), "").await;
    for action in ["read", "call", "write", "deploy"] {
        let beginning = &class.name[..class.name.len() - 1];
        for scope in [
            format!("{action}:{}", class.name),
            format!("{action}:{beginning}*"),
        ] {
            let (_, client) = key(&root, &[scope]).await;
            for (call, needs) in operations(&client, &class.name) {
                if needs == "deploy" && action == "deploy" {
                    continue; // done last
                }
                let reply = call.send().await;
                if needs == action || (needs, action) == ("call", "write") {
                    assert!(
                        reply.status != 401 && reply.status != 403,
                        "{action} allows {needs}: {reply:?}"
                    );
                } else {
                    let problem = reply.problem(Code::Denied)["detail"].to_string();
                    assert!(problem.contains(needs), "{problem}");
                }
            }
            for name in [&other.name, "Absent"] {
                for (call, _) in operations(&client, name) {
                    call.send().await.problem(Code::Denied);
                }
            }
            let seen = client
                .get("/api/v1/classes")
                .send()
                .await
                .expect(200)
                .json();
            let seen: Vec<_> = seen["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| &item["class"])
                .collect();
            assert_eq!(
                seen,
                [&Value::from(class.name.clone())],
                "the key sees only classes that it may use"
            );
            client.get(class.path()).send().await.expect(200);
            client.get(other.path()).send().await.problem(Code::Denied);
        }
    }
    let (_, deployer) = key(&root, &[format!("deploy:{}", class.name)]).await;
    let upload = Class {
        http: deployer.clone(),
        name: class.name.clone(),
    };
    upload.redeploy(guests::prober(), "").await.ok();
    deployer.delete(class.path()).send().await.ok();
}

async fn key_lifecycle(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Kept", guests::prober(), "").await;
    let url = server.url();
    let file = server.scratch().join("root");
    let admin = [
        ("OPRC_SERVER", url.as_str()),
        ("OPRC_KEY_FILE", file.to_str().unwrap()),
    ];
    let oprc = async |args: &[&str]| Cli::run(args, server.scratch(), &admin, None).await;
    let made = oprc(&[
        "key",
        "create",
        "ci",
        "--scope",
        "read,write:Kept*",
        "--expires-in",
        "1h",
    ])
    .await
    .ok();
    let with = |token: &str| Class {
        http: root.with_key(token.trim()),
        name: class.name.clone(),
    };
    // the guest sees the caller, by the key's name
    let circumstances = async |token: &str| {
        let reply = with(token)
            .object("o")
            .invoke("circumstances-of-call", json!({}))
            .await;
        (reply.status == 200).then(|| reply.json()["caller"].clone())
    };
    assert_eq!(circumstances(&made).await, Some(json!("key:ci")));
    assert!(
        oprc(&["key", "create", "ci", "--scope", "read"])
            .await
            .fails(1)
            .contains("ci")
    );
    let listed = oprc(&["key", "ls", "--output", "json"]).await.json();
    assert_eq!(listed["items"][0]["scopes"], json!(["read", "write:Kept*"]));
    assert!(listed["items"][0]["expires_at_ms"].as_u64().is_some());
    assert!(
        !listed.to_string().contains(made.trim()),
        "a secret is shown once"
    );
    assert!(oprc(&["key", "ls"]).await.ok().contains("in "));
    // the old token stays valid for the grace period; afterwards only the new one is
    let beside = oprc(&["key", "rotate", "ci", "--grace", "1s"]).await.ok();
    assert_eq!(circumstances(&beside).await, Some(json!("key:ci")));
    eventually("the old token is rejected", || async {
        circumstances(&made).await.is_none().then_some(())
    })
    .await;
    let alone = oprc(&["key", "rotate", "ci"]).await.ok();
    assert_eq!(
        (circumstances(&beside).await, circumstances(&alone).await),
        (None, Some(json!("key:ci")))
    );
    // keys survive a restart
    server.kill_host();
    server.launch().await;
    eventually("the key is valid after a restart", || async {
        circumstances(&alone).await.map(drop)
    })
    .await;
    oprc(&["key", "revoke", "ci"]).await.ok();
    assert_eq!(circumstances(&alone).await, None);
    assert!(
        oprc(&["key", "revoke", "ci"])
            .await
            .fails(1)
            .contains("no key")
    );
    assert!(
        oprc(&["key", "create", "x", "--scope", "invoke"])
            .await
            .fails(2)
            .contains("invoke")
    );
    assert!(
        oprc(&["key", "create", "root", "--scope", "read"])
            .await
            .fails(1)
            .contains("root")
    );
    // a mistyped token is still a secret
    let slip = [
        ("OPRC_SERVER", url.as_str()),
        ("OPRC_KEY", "oprc_0123456789abcdef_SECRET"),
    ];
    let output = Cli::run(&["key", "ls"], server.scratch(), &slip, None)
        .await
        .fails(2);
    assert!(
        output.contains("OPRC_KEY") && !output.contains("SECRET"),
        "{output}"
    );
}

#[test]
fn command_neither_chooses_between_two_keys_nor_prints_one() {
    run(async {
        let temp = tempfile::tempdir().unwrap();
        let token = format!("oprc_{}_{}", "1".repeat(16), "2".repeat(64));
        let both = [("OPRC_KEY_FILE", "root-key"), ("OPRC_KEY", &token)];
        let swapped = [("OPRC_KEY_FILE", token.as_str())];
        for (env, reason) in [(&both[..], "two keys"), (&swapped, "instead of a file")] {
            let output = Cli::run(&["class", "ls"], temp.path(), env, None)
                .await
                .fails(2);
            assert!(
                output.contains(reason) && !output.contains(&token),
                "{output}"
            );
        }
    });
}

/// A request fails if its key is revoked while it is in progress: during a slow upload, or during a
/// wait.
async fn revocation_ends_running_requests(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Slow", guests::prober(), "").await;
    let (name, client) = key(&root, &["admin".to_owned()]).await;
    // a request that waits for a slow call
    let sleep = class
        .through(&client)
        .object("o")
        .method("add")
        .json(&json!({ "by": 1 }));
    let accepted = sleep
        .header("prefer", "respond-async")
        .send()
        .await
        .expect(202);
    let place = accepted.header("location").unwrap().to_owned();
    client.get(place.as_str()).send().await.expect(200);
    let body = json!({ "name": "mine", "scopes": ["admin"] }).to_string();
    let authorization = client.authorization().unwrap().to_owned();
    let head = format!(
        "POST /api/v1/keys HTTP/1.1\r\nhost: localhost\r\nauthorization: {authorization}\r\n\
         content-type: application/json\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let mut slow = TcpStream::connect(client.address()).await.unwrap();
    let (begun, rest) = body.split_at(5);
    slow.write_all(format!("{head}{begun}").as_bytes())
        .await
        .unwrap();
    root.delete(format!("/api/v1/keys/{name}"))
        .send()
        .await
        .expect(204);
    slow.write_all(rest.as_bytes()).await.unwrap();
    let mut answer = String::new();
    slow.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 401"), "{answer}");
    client
        .get(format!("{place}?wait=5s"))
        .send()
        .await
        .problem(Code::Unauthenticated);
    let keys = root.get("/api/v1/keys").send().await.expect(200).json();
    assert_eq!(keys["items"], json!([]), "no key was created");
}

/// `oprc up --auth` creates the operator's token at its first start, and keeps it.
#[test]
fn rejections_are_logged_with_their_sender() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let (name, reader) = key(&root, &["read".to_owned()]).await;
        reader.get("/api/v1/keys").send().await.expect(403);
        let caller = format!("key:{name}");
        server
            .logged(&["denied a request", &caller, "127.0.0.1", "scope admin"])
            .await;
        let id = "oprc_00000000000000ab";
        let secret = "7".repeat(64);
        let stranger = root.with_key(&format!("{id}_{secret}"));
        stranger.get("/api/v1/keys").send().await.expect(401);
        let line = server
            .logged(&["rejected credentials", id, "127.0.0.1"])
            .await;
        assert!(!line.contains(&secret), "{line}");
    });
}

#[test]
fn up_creates_the_first_token() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.set_ingress_args(&["--auth"]);
        server.launch().await;
        let file = server.data_dir().join("root-key");
        let token = std::fs::read_to_string(&file).unwrap();
        assert!(
            server.host_log().contains(file.to_str().unwrap()),
            "the output names the token's file"
        );
        server
            .http()
            .with_key(token.trim())
            .get("/api/v1/cluster")
            .send()
            .await
            .expect(200);
        server.kill_host();
        server.launch().await;
        assert_eq!(std::fs::read_to_string(&file).unwrap(), token);
        server
            .http()
            .with_key(token.trim())
            .get("/api/v1/cluster")
            .send()
            .await
            .expect(200);
    });
}

#[test]
fn remote_access_is_not_open_by_accident() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let listen = format!("0.0.0.0:{}", free_port());
        let join = format!("tcp/127.0.0.1:{}", free_port());
        for args in [
            ["up", "--listen", &listen].as_slice(),
            &["gateway", "--listen", &listen, "--join", &join],
        ] {
            let output = Cli::run(args, server.scratch(), &[], None).await.fails(2);
            assert!(
                output.contains(&listen) && output.contains("--auth"),
                "{output}"
            );
        }
    });
}

both!(revocation_ends_running_requests, key_lifecycle);
embedded!(requests_without_a_key_are_rejected, scopes_are_enforced);
