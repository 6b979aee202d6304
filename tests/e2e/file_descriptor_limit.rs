//! A server that can open few files keeps some for its databases. With too few, it does not start.

use oprc_tests::{Class, Kind, PATIENCE, Server, guests, run};
use serde_json::json;
use tokio::net::TcpStream;

/// The minimum for a server.
const FILES: usize = 256;

fn start(kind: Kind, files: usize) -> Server {
    let server = Server::prepare(kind);
    server.start_host_with(&[("TEST_ULIMIT", &format!("ulimit -n {files}"))]);
    server
}

#[test]
fn idle_connections_leave_files_for_the_databases() {
    run(async {
        let server = start(Kind::Embedded, FILES);
        let _logs_on_panic = server.show_logs_on_panic();
        server.ready().await;
        server.logged(&["fewer connections than configured"]).await;
        let mut idle = Vec::new();
        for _ in 0..FILES + 20 {
            idle.push(
                TcpStream::connect(server.http().address())
                    .await
                    .expect("it listens"),
            );
        }
        // a deployment writes new files
        let class = Class::deploy(&server, "Files", guests::prober(), "").await;
        assert_eq!(
            class
                .object("a")
                .invoke("add", json!({ "by": 1 }))
                .await
                .expect(200)
                .json(),
            1
        );
        drop(idle);
    });
}

#[test]
fn silent_connections_to_the_mesh_leave_files_for_the_databases() {
    run(async {
        let server = start(Kind::Apart, FILES);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let address = server.mesh_endpoint().replace("tcp/", "");
        let mut silent = Vec::new();
        for _ in 0..FILES + 20 {
            silent.push(TcpStream::connect(&address).await.expect("it listens"));
        }
        // a deployment writes new files
        Class::deploy(&server, "Files", guests::prober(), "").await;
        let log = server.host_log();
        assert!(!log.contains("Too many open files"), "{log}");
    });
}

#[test]
fn server_with_too_few_files_does_not_start() {
    run(async {
        let server = start(Kind::Embedded, FILES - 1);
        let mut process = server.take_host();
        assert_eq!(process.ended(PATIENCE).await.code(), Some(1));
        let log = process.log();
        assert!(
            log.contains("255 files") && log.contains("ulimit -n"),
            "{log}"
        );
    });
}
