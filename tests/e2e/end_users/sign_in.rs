//! How clients find the issuer, and what its tokens are good for.

use std::process::Command;

use oprc_tests::jwt_issuer::{ISSUER, claims};
use oprc_tests::{
    Class, Kind, Server, embedded, eventually, free_port, guests, require, run, tool_dir,
};
use oprc_types::error::Code;
use serde_json::json;

use super::fixture::{App, ROOM};
use crate::access::authorization::close;
use crate::streams::web_sockets::Socket;

const METADATA: &str = "/.well-known/oauth-protected-resource";
/// `proceed` is not public.
const TOOLS: &str = "mcp = { object = 'argument', tools = ['create', 'post', 'proceed'] }";

async fn challenge_follows_the_host_but_the_audience_does_not(kind: Kind) {
    let page = "https://page.example";
    let args = ["--trusted-proxy", "127.0.0.1", "--cors-origin", page];
    let app = App::launch(Server::prepare(kind), &args).await;
    let path = "/api/v1/classes/Room/mcp";
    let resource = format!("https://app.example{path}");
    let proxied = |method: &str, path: &str| {
        let request = app.server.http().call(method, path).host("app.example");
        request
            .header("x-forwarded-proto", "https")
            .header("origin", page)
    };

    let refused = proxied("POST", path).send().await.expect(401);
    let challenge = format!("Bearer resource_metadata=\"https://app.example{METADATA}{path}\"");
    assert_eq!(refused.header("www-authenticate"), Some(challenge.as_str()));
    let exposed = refused.header("access-control-expose-headers").unwrap();
    assert!(exposed.contains("www-authenticate"), "{exposed}");

    let metadata = proxied("GET", &format!("{METADATA}{path}"))
        .send()
        .await
        .expect(200);
    assert_eq!(metadata.header("access-control-allow-origin"), Some(page));
    assert_eq!(metadata.json()["resource"], resource);
    assert_eq!(metadata.json()["authorization_servers"], json!([ISSUER]));

    let mut claims = claims("ann", "", 3_600);
    claims["aud"] = resource.into();
    let bearer = format!("Bearer {}", app.issuer.sign(&claims));
    proxied("POST", path)
        .header("authorization", bearer)
        .send()
        .await
        .problem(Code::Unauthenticated);
}

async fn only_signed_scopes_with_the_prefix_count(kind: Kind) {
    let app = App::start(kind).await;
    for (token, status) in [
        (app.issuer.token("ann", "oprc:admin"), 200),
        (app.issuer.token("ann", "read admin"), 403),
        ("dev.ann".to_owned(), 401),
    ] {
        app.root
            .with_key(&token)
            .get("/api/v1/keys")
            .send()
            .await
            .expect(status);
    }
}

async fn user_at_her_limit_leaves_streams_to_others(kind: Kind) {
    let server = Server::prepare(kind);
    server.tune("max-streams", "20");
    let app = App::launch(server, &[]).await;
    let open = async |name: &str| {
        let user = app.user(name);
        Socket::try_open(&user, &[("authorization", user.authorization().unwrap())]).await
    };
    let first = open("ann").await.unwrap();
    let _second = open("ann").await.unwrap();

    assert_eq!(open("ann").await.err(), Some(429));
    let _other = open("bob").await.unwrap();

    drop(first);
    eventually("she can open another", || async { open("ann").await.ok() }).await;
}

/// The script is also the issuer, which thus starts after the server.
#[test]
#[ignore = "needs Node.js"]
fn official_mcp_client_signs_in_with_only_the_url() {
    let folder = tool_dir("mcp-node").filter(|folder| folder.join(".tool").exists());
    let mut node = Command::new("node");
    node.current_dir(require("mcp-node", folder));
    node.args(["--input-type=module", "-e", include_str!("sign_in.mjs")]);

    run(async {
        let server = Server::prepare(Kind::Embedded);
        let url = server.url();
        let issuer = format!("http://127.0.0.1:{}", free_port());
        let args = [
            "--jwt-issuer",
            &issuer,
            "--jwt-audience",
            "web",
            "--public-url",
            &url,
        ];
        let root = close(&server, &args).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = format!("{ROOM}{TOOLS}");
        let rooms = Class::deploy(&root, "Room", guests::private_room(), &manifest).await;

        node.args([issuer, format!("{url}{}/mcp", rooms.path())]);
        let done = tokio::task::spawn_blocking(move || node.output());
        let done = done.await.unwrap().unwrap();
        assert!(
            done.status.success(),
            "{}",
            String::from_utf8_lossy(&done.stderr)
        );
        assert_eq!(rooms.object("own").fields().await["member:auth0|1"], true);
    });
}

embedded!(
    challenge_follows_the_host_but_the_audience_does_not,
    only_signed_scopes_with_the_prefix_count,
    user_at_her_limit_leaves_streams_to_others
);
