//! A server that can open few files keeps some for its databases. With too few, it does not start.

use std::io::ErrorKind;
use std::time::Duration;

use futures::FutureExt as _;
use oprc_tests::{Class, Kind, PATIENCE, Server, eventually, guests, run};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The minimum for a server.
const FILES: usize = 256;

fn start(kind: Kind, files: usize) -> Server {
    let server = Server::prepare(kind);
    server.start_host_with(&[("TEST_ULIMIT", &format!("ulimit -n {files}"))]);
    server
}

/// Starts a host with [`FILES`] and a gateway. Also returns the guard that shows their logs, and
/// the address of the mesh.
async fn launch_apart() -> (Server, impl Drop, String) {
    let server = start(Kind::Apart, FILES);
    let logs_on_panic = server.show_logs_on_panic();
    server.launch().await;
    let address = server.mesh_endpoint().replace("tcp/", "");
    (server, logs_on_panic, address)
}

#[test]
#[ignore = "slow"]
fn idle_connections_leave_files_for_the_databases() {
    run(async {
        let server = start(Kind::Embedded, FILES);
        let _logs_on_panic = server.show_logs_on_panic();
        server.ready().await;
        server.logged(&["fewer connections than configured"]).await;
        // it connects first, because the server closes connections beyond its limit
        let http = server.http().multiplexed().await;
        http.get("/healthz").send().await.expect(200);
        let mut idle = Vec::new();
        for _ in 0..FILES + 20 {
            idle.push(
                TcpStream::connect(server.http().address())
                    .await
                    .expect("it listens"),
            );
        }
        // a deployment writes new files
        let class = Class::deploy(&http, "Files", guests::prober(), "").await;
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
#[ignore = "slow"]
fn silent_connections_to_the_mesh_get_a_sixteenth_of_the_files() {
    run(async {
        let (_server, _logs_on_panic, address) = launch_apart().await;
        // The reset of a closed connection can arrive before `connect` returns. Linux reports it
        // as a broken pipe if it follows a FIN.
        let resets = [ErrorKind::ConnectionReset, ErrorKind::BrokenPipe];
        let connect = || async {
            match TcpStream::connect(&address).await {
                Err(error) if resets.contains(&error.kind()) => None,
                connected => Some(connected.expect("it listens")),
            }
        };
        // On a busy machine, the first connections can time out too early.
        eventually("only the connection past the limit is closed", || async {
            let mut silent = Vec::new();
            for _ in 0..FILES / 16 {
                silent.push(connect().await?);
            }
            // So the last connection would time out clearly after the others.
            sleep(Duration::from_millis(500)).await;
            if let Some(last) = connect().await {
                let closed = timeout(PATIENCE, last.peek(&mut [0])).await;
                assert_eq!(closed.expect("it is closed").unwrap_or(0), 0);
            }
            let is_open = |stream: &TcpStream| stream.peek(&mut [0]).now_or_never().is_none();
            silent.iter().all(is_open).then_some(())
        })
        .await;
    });
}

#[test]
#[ignore = "slow"]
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
