//! Under load, the network between gateway and host fails, and the host is paused. Calls may fail
//! meanwhile, but report a correct outcome. Afterwards the server recovers without an operator.
//! `Ledger` describes the comparison.

use std::time::Duration;

use oprc_tests::{Class, Kind, LINK_LEASE, Ledger, Server, guests, run, seed};
use rand::RngExt as _;
use serde_json::json;

const CLIENTS: usize = 12;

/// Connections break, and the peers reconnect.
#[test]
fn cuts() {
    run(async {
        let server = Server::prepare(Kind::Apart);
        let proxy = server.join_through_proxy().await;
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let mut rng = seed::rng("cuts");
        let ledger = Ledger::open(&server).await;
        let load = ledger.load(&server.http(), CLIENTS);
        for _ in 0..8 {
            ledger.progress(50).await;
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..100))).await;
            proxy.cut();
        }
        // down for longer than any timeout
        proxy.close();
        tokio::time::sleep(LINK_LEASE).await;
        proxy.heal();
        ledger.progress(50).await;
        load.stop().await;
        server.ready().await;
        ledger.check().await;
    });
}

/// Connections stay open but stall. Then all delayed bytes arrive.
#[test]
fn stalls() {
    run(async {
        let server = Server::prepare(Kind::Apart);
        let proxy = server.join_through_proxy().await;
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let mut rng = seed::rng("stalls");
        let ledger = Ledger::open(&server).await;
        let load = ledger.load(&server.http(), CLIENTS);
        for _ in 0..3 {
            ledger.progress(50).await;
            proxy.stall();
            tokio::time::sleep(Duration::from_millis(rng.random_range(100..1500))).await;
            proxy.heal();
        }
        ledger.progress(50).await;
        proxy.stall();
        tokio::time::sleep(LINK_LEASE).await;
        proxy.heal();
        ledger.progress(50).await;
        load.stop().await;
        server.ready().await;
        ledger.check().await;
    });
}

/// The host is paused. When it resumes, the requests of that time are waiting in its sockets.
#[test]
fn pauses() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let ledger = Ledger::open(&server).await;
        let load = ledger.load(&server.http(), CLIENTS);
        for pause in [
            Duration::from_millis(300),
            Duration::from_millis(1200),
            LINK_LEASE,
        ] {
            ledger.progress(50).await;
            server.signal_host("STOP");
            tokio::time::sleep(pause).await;
            server.signal_host("CONT");
        }
        ledger.progress(50).await;
        load.stop().await;
        server.ready().await;
        ledger.check().await;
    });
}

/// Like `pauses`, with host and gateway in one process.
#[test]
fn pauses_of_an_embedded_server() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let ledger = Ledger::open(&server).await;
        let load = ledger.load(&server.http(), CLIENTS);
        for pause in [Duration::from_millis(300), Duration::from_millis(2500)] {
            ledger.progress(50).await;
            server.signal_host("STOP");
            tokio::time::sleep(pause).await;
            server.signal_host("CONT");
        }
        ledger.progress(50).await;
        load.stop().await;
        ledger.check().await;
    });
}

/// A pause of the process does not count as processor time of a turn. The turn takes 6 s of wall
/// time, including a pause of 4.5 s. Its wall time exceeds the limit, but its processor time stays
/// far below it.
#[test]
fn pause_does_not_count_as_processor_time() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "[class.limits]\ncpu_ms = 3500\nwall_ms = 60000";
        let class = Class::deploy(&server, "Paused", guests::prober(), manifest).await;
        let burn = class
            .object("o")
            .method("burn")
            .json(&json!({ "ms": 6000 }))
            .header("x-request-timeout-ms", 60_000);
        let burn = tokio::spawn(burn.send());
        server.logged(&["burning for 6000 ms", &class.name]).await;
        server.signal_host("STOP");
        tokio::time::sleep(Duration::from_millis(4500)).await;
        server.signal_host("CONT");
        burn.await.unwrap().expect(204);
    });
}
