//! An HTTP handler counts for its caller while it runs, and cannot write once its client has left.

use std::time::Duration;

use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER, JwtIssuer, key_set};
use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Server, eventually, guests, run, within};
use oprc_types::error::Code;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::access::authorization::close;
use crate::guest_http::incoming::at;

/// Less than the 30 s after which a host ends an unread handler by itself.
const CANCEL_PATIENCE: Duration = Duration::from_secs(20);

#[test]
#[ignore = "slow"]
fn unread_responses_count_for_their_subject_and_end_with_their_client() {
    run(async {
        let issuer = JwtIssuer::new("a");
        let server = Server::prepare(Kind::Apart);
        let keys = server.scratch().join("keys.json");
        std::fs::write(&keys, key_set(&[&issuer]).to_string()).unwrap();
        let args = [
            "--jwt-jwks",
            keys.to_str().unwrap(),
            "--jwt-issuer",
            ISSUER,
            "--jwt-audience",
            AUDIENCE,
            "--jwt-scopes-claim=scope",
        ];
        server.tune("jwt-concurrency", "2");
        let root = close(&server, &args).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "[class.limits]\nwall_ms = 60000";
        let class = Class::deploy(&root, "Web", guests::web(), manifest).await;
        let token = |subject: &str| issuer.token(subject, &format!("oprc:call:{}", class.name));
        let alice = root.with_key(&token("alice"));
        let bob = root.with_key(&token("bob"));
        let plain = at(&class, "/plain");

        let mut unread = Vec::new();
        for _ in 0..2 {
            let request = format!(
                "GET {} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}\r\n\r\n",
                at(&class, "/ticks/600/1000"),
                token("alice")
            );
            let mut stream = TcpStream::connect(root.address()).await.unwrap();
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut status = [0; 12];
            stream.read_exact(&mut status).await.unwrap();
            assert_eq!(&status, b"HTTP/1.1 200");
            unread.push(stream);
        }
        let rejected = alice.get(plain.clone()).send().await;
        let detail = rejected.problem(Code::Overloaded)["detail"].to_string();
        assert!(detail.contains("2 calls in progress"), "{detail}");
        bob.get(plain.clone()).send().await.expect(200);

        drop(unread);
        within(CANCEL_PATIENCE, "the host ends the handlers", || async {
            let metrics = Metrics::of_host(&server).await;
            (metrics.sum("oprc_host_instances_running", &[]) == 0).then_some(())
        })
        .await;
        eventually("the handlers no longer count", || async {
            (alice.get(plain.clone()).send().await.status == 200).then_some(())
        })
        .await;
    });
}
