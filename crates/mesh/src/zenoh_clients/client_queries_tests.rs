//! Queries of Zenoh clients to a gateway, over a real session.

use super::*;
use zenoh::key_expr::KeyExpr;

use crate::config::MeshConfig;
use crate::testing::{ForeignClient, ForeignQuery, ForeignReply, LinkOptions};
use oprc_types::id::{ClassName, MethodName};

/// Class names and method names are valid chunks of Zenoh keys without escaping, and `**` matches
/// them.
#[test]
fn names_are_valid_in_keys() {
    let any = KeyExpr::try_from("oprc/api/**").unwrap();
    let mut names = 0;
    for first in (0..=127_u8).map(char::from) {
        for second in (0..=127_u8).map(char::from) {
            let text = format!("{first}{second}x");
            if ClassName::parse(&text).is_ok() || MethodName::parse(&text).is_ok() {
                let key = KeyExpr::try_from(format!("oprc/api/{text}/invokes/{text}"));
                assert!(any.includes(&key.unwrap()), "{text}");
                names += 1;
            }
        }
    }
    assert!(names > 3_000, "{names}");
    assert!(KeyExpr::try_from("oprc/api/A/objects/b/fields/%2A%24%3F%23%2F%40").is_ok());
}

/// Replies with the query's content, and panics for the key `panic`.
struct Echo;

impl QueryHandler for Echo {
    fn handle(&self, query: ClientQuery) -> BoxFuture<'static, ClientReply> {
        Box::pin(async move {
            assert!(!query.key.ends_with("panic"), "as requested");
            let encoding = (query.encoding == "application/json").then_some("application/json");
            ClientReply::Success {
                payload: query.payload,
                encoding,
                attachment: query.attachment.to_vec(),
            }
        })
    }

    fn reject(&self, _key: &str, problem: Problem) -> ClientReply {
        ClientReply::Error(problem.kind().as_str().into())
    }
}

async fn gateway(cluster: &str) -> (Mesh, QueryServer, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("tcp/{}", listener.local_addr().unwrap());
    drop(listener);
    let config = MeshConfig {
        listen: vec![endpoint.clone()],
        cluster: cluster.to_owned(),
        ..MeshConfig::default()
    };
    let mesh = Mesh::open(config).await.unwrap();
    let server = mesh
        .serve_queries("oprc/api/**", Arc::new(Echo))
        .await
        .unwrap();
    (mesh, server, endpoint)
}

fn json_query(payload: &str, attachment: Vec<u8>) -> ForeignQuery {
    ForeignQuery {
        payload: payload.into(),
        encoding: "application/json".into(),
        attachment,
    }
}

/// Queries until there is a reply, because connecting takes a moment.
async fn query_until_reply(client: &ForeignClient, key: &str, query: ForeignQuery) -> ForeignReply {
    loop {
        if let Some(reply) = client.query(key, query.clone()).await.unwrap().pop() {
            return reply;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_are_answered_also_after_the_session_was_renewed() {
    let (mesh, server, endpoint) = gateway("red").await;
    let options = LinkOptions {
        cluster: "red".into(),
        ..LinkOptions::default()
    };
    let client = ForeignClient::connect(&endpoint, &options).await.unwrap();
    let reply =
        query_until_reply(&client, "oprc/api/a", json_query("[1]", b"about".to_vec())).await;
    assert_eq!(
        reply,
        ForeignReply {
            is_ok: true,
            payload: "[1]".into(),
            encoding: "application/json".into(),
            attachment: "about".into()
        }
    );
    // one reply to a wildcard, and a reply after a panic
    assert_eq!(
        client
            .query("oprc/api/**", json_query("x", Vec::new()))
            .await
            .unwrap()
            .len(),
        1
    );
    let error = query_until_reply(&client, "oprc/api/panic", ForeignQuery::default()).await;
    assert_eq!((error.is_ok, &*error.payload), (false, &b"internal"[..]));
    assert_eq!(error.encoding, "application/problem+json");
    let error = query_until_reply(
        &client,
        "oprc/api/a",
        json_query("", vec![b' '; ATTACHMENT_BYTES_MAX + 1]),
    )
    .await;
    assert_eq!(&*error.payload, b"invalid");
    assert!(
        query_until_reply(
            &client,
            "oprc/api/a",
            json_query("", vec![b' '; ATTACHMENT_BYTES_MAX])
        )
        .await
        .is_ok
    );
    let large = "x".repeat(REQUEST_BYTES_MAX + 1);
    assert_eq!(
        &*query_until_reply(&client, "oprc/api/a", json_query(&large, Vec::new()))
            .await
            .payload,
        b"payload-too-large"
    );

    let session = mesh.session().unwrap();
    session.renew(session.generation()).await;
    assert!(
        query_until_reply(&client, "oprc/api/a", json_query("again", Vec::new()))
            .await
            .is_ok
    );

    server.stop();
    server.drained().await;
    while !client
        .query("oprc/api/a", ForeignQuery::default())
        .await
        .unwrap()
        .is_empty()
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // it stays stopped on the next session
    session.renew(session.generation()).await;
    assert!(matches!(
        *server.receiver.status.lock(),
        ServingStatus::Stopped
    ));
    client.leave().await;
    mesh.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_of_another_cluster_gets_no_reply() {
    let (mesh, _server, endpoint) = gateway("red").await;
    let options = LinkOptions {
        cluster: "blue".into(),
        ..LinkOptions::default()
    };
    let client = ForeignClient::connect(&endpoint, &options).await.unwrap();
    let member = LinkOptions {
        cluster: "red".into(),
        ..LinkOptions::default()
    };
    let member = ForeignClient::connect(&endpoint, &member).await.unwrap();
    query_until_reply(&member, "oprc/api/a", ForeignQuery::default()).await;
    assert!(
        client
            .query("oprc/api/a", ForeignQuery::default())
            .await
            .unwrap()
            .is_empty()
    );
    for client in [client, member] {
        client.leave().await;
    }
    mesh.close().await;
}
