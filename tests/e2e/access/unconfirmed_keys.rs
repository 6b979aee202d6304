//! Without authentication, anyone can create an API key, also a web page or a guest. Such a key is
//! worth nothing once the server requires keys, until an administrator has confirmed it.

use oprc_tests::{Class, Cli, Http, Kind, Server, both, eventually, guests, run, write_secret};
use oprc_types::error::Code;
use serde_json::{Value, json};

async fn keys_wait_for_an_administrator(kind: Kind) {
    let server = Server::prepare(kind);
    let _logs_on_panic = server.show_logs_on_panic();
    server.launch().await;
    let open = server.http();
    let class = Class::deploy(&open, "Kept", guests::counter(), "").await;
    let create = async |name: &str| {
        let wanted = json!({ "name": name, "scopes": ["admin"] });
        let created = open
            .post("/api/v1/keys")
            .json(&wanted)
            .send()
            .await
            .expect(201)
            .json();
        assert_eq!(created["tokens"][0]["unconfirmed"], true, "{created}");
        created["token"].as_str().unwrap().to_owned()
    };
    let [planted, wanted] = [create("planted").await, create("wanted").await];
    // a new token of the same key is no better, and neither is the one that it replaces
    let rotate = open
        .post("/api/v1/keys/planted/rotate")
        .json(&json!({ "grace_s": 3_600 }));
    let rotated = rotate.send().await.expect(200).json()["token"]
        .as_str()
        .unwrap()
        .to_owned();
    // without authentication there is no administrator
    open.post("/api/v1/keys/planted/confirm")
        .send()
        .await
        .problem(Code::Conflict);
    server.stop().await;

    let token = Cli::run(&["key", "token"], server.scratch(), &[], None)
        .await
        .ok();
    let file = server.scratch().join("root");
    write_secret(&file, &token);
    server.set_ingress_args(&["--auth", "--root-key-file", file.to_str().unwrap()]);
    server.launch().await;
    let log = || {
        if kind == Kind::Embedded {
            server.host_log()
        } else {
            server.gateway_log()
        }
    };
    eventually("the log names the keys", || async {
        log()
            .lines()
            .any(|line| line.contains("planted, wanted") && line.contains("oprc key confirm"))
            .then_some(())
    })
    .await;
    let read = async |token: &str| server.http().with_key(token).get(class.path()).send().await;
    for token in [&planted, &rotated, &wanted] {
        let detail = eventually("the gateway has the catalog", || async {
            let reply = read(token).await;
            (reply.status != 503)
                .then(|| reply.problem(Code::Unauthenticated)["detail"].to_string())
        })
        .await;
        assert!(detail.contains("not confirmed"), "{detail}");
    }
    let root = server.http().with_key(token.trim());
    // a rotation by an administrator gives a valid token, and does not make the previous one valid
    let fresh = rotate_by(&root, "planted").await;
    read(&fresh).await.expect(200);
    read(&rotated).await.problem(Code::Unauthenticated);
    root.delete("/api/v1/keys/planted").send().await.expect(204);

    let url = server.url();
    let admin = [
        ("OPRC_SERVER", url.as_str()),
        ("OPRC_KEY_FILE", file.to_str().unwrap()),
    ];
    let oprc = async |args: &[&str]| Cli::run(args, server.scratch(), &admin, None).await;
    assert!(oprc(&["key", "ls"]).await.ok().contains("(unconfirmed)"));
    assert_eq!(
        oprc(&["key", "confirm", "wanted"]).await.ok(),
        "confirmed wanted, which allows admin\n"
    );
    read(&wanted).await.expect(200);
    assert!(!oprc(&["key", "ls"]).await.ok().contains("(unconfirmed)"));
    assert!(
        oprc(&["key", "confirm", "planted"])
            .await
            .fails(1)
            .contains("no key")
    );
}

async fn rotate_by(administrator: &Http, name: &str) -> String {
    let rotate = administrator
        .post(format!("/api/v1/keys/{name}/rotate"))
        .json(&json!({ "grace_s": 3_600 }));
    let rotated: Value = rotate.send().await.expect(200).json();
    rotated["token"].as_str().unwrap().to_owned()
}

/// A token that other users of the machine can read is no secret.
#[test]
fn readable_root_key_is_refused() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let token = Cli::run(&["key", "token"], server.scratch(), &[], None)
            .await
            .ok();
        let file = server.scratch().join("root");
        std::fs::write(&file, token).unwrap();
        let path = file.to_str().unwrap();
        std::process::Command::new("chmod")
            .args(["644", path])
            .status()
            .unwrap();
        let up = [
            "up",
            "--auth",
            "--root-key-file",
            path,
            "--listen",
            "127.0.0.1:0",
        ];
        let error = Cli::run(&up, server.scratch(), &[], None).await.fails(2);
        assert!(
            error.contains("chmod 600") && error.contains(path),
            "{error}"
        );
    });
}

both!(keys_wait_for_an_administrator);
