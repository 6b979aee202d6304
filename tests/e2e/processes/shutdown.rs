//! On SIGTERM, calls in flight finish, new ones are rejected, and the process exits with 0.

use oprc_tests::{Class, Events, HttpOrigin, Kind, STOP_PATIENCE, Server, eventually, guests, run};
use serde_json::json;
use tokio::task::JoinSet;

/// Checks in the log of a stopped process that its gateway did not wait for a request or connection
/// until the drain timeout.
#[track_caller]
pub(crate) fn assert_drained(log: &str) {
    assert!(!log.contains("drain timeout expired"), "{log}");
}

#[test]
fn calls_in_flight_finish() {
    for kind in [Kind::Embedded, Kind::Apart] {
        run(async {
            let server = Server::start(kind).await;
            let _logs_on_panic = server.show_logs_on_panic();
            let class = Class::deploy(&server, "Drain", guests::prober(), "").await;
            let mut naps = JoinSet::new();
            for n in 0..4 {
                let object = class.object(format!("o{n}"));
                naps.spawn(async move {
                    object
                        .invoke("nap", json!({ "ms": 1500 }))
                        .await
                        .expect(204)
                        .version()
                });
            }
            for n in 0..4 {
                server
                    .logged(&["napping for 1500 ms", &class.name, &format!("o{n}")])
                    .await;
            }
            let mut gateway = server.take_gateway();
            gateway.terminate();
            assert_eq!(naps.join_all().await, [1, 1, 1, 1]);
            let status = gateway.ended(STOP_PATIENCE).await;
            assert_eq!(status.code(), Some(0), "{}", gateway.log());
            drop(gateway);
            server.launch().await;
            for n in 0..4 {
                assert_eq!(class.object(format!("o{n}")).version().await, 1);
            }
        });
    }
}

/// The same holds if only the host stops: the gateway delivers the responses.
#[test]
fn host_drains_behind_its_gateway() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Drain", guests::prober(), "").await;
        let nap = tokio::spawn({
            let object = class.object("o");
            async move {
                object
                    .invoke("nap", json!({ "ms": 1500 }))
                    .await
                    .expect(204)
                    .version()
            }
        });
        server.logged(&["napping for 1500 ms", &class.name]).await;
        let mut host = server.take_host();
        host.terminate();
        assert_eq!(nap.await.unwrap(), 1);
        assert_eq!(
            host.ended(STOP_PATIENCE).await.code(),
            Some(0),
            "{}",
            host.log()
        );
        server.launch().await;
        assert_eq!(class.object("o").version().await, 1);
    });
}

/// No request waits for an asynchronous call, or for the rest of a streamed response.
#[test]
fn single_host_finishes_asynchronous_calls_and_streamed_responses() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        let manifest = format!("[class.allow]\nhttp = {:?}", [origin.url()]);
        let class = Class::deploy(&server, "Drain", guests::web(), &manifest).await;
        let url = origin.url() + "/after-ms/2500";
        let wish = json!({ "wish": { "method": "POST", "url": url, "headers": [], "body": "" } });
        let object = class.object("o");
        let call = object.method("fetch-and-count").json(&wish);
        let accepted = call.header("prefer", "respond-async").send().await;
        accepted.expect(202);
        eventually("the POST is in flight", || async {
            origin.received("/").pop()
        })
        .await;
        let path = format!("/classes/{}/http/ticks/5/200", class.name);
        let mut ticks = Events::follow(&class.http, &path).await.unwrap();

        let mut host = server.take_host();
        host.terminate();
        for _ in 0..5 {
            assert!(ticks.next().await.is_some(), "{}", host.log());
        }
        assert!(host.ended(STOP_PATIENCE).await.success());
        server.launch().await;
        assert_eq!(object.fields().await["calls"], 1);
        assert_eq!(origin.received("/").len(), 1);
    });
}

/// During a shutdown under load, each unacknowledged call gets a clear error or no response.
/// Acknowledged writes are stored.
#[test]
fn under_load() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Drain", guests::counter(), "").await;
        let mut clients = JoinSet::new();
        for n in 0..8 {
            let object = class.object(format!("o{n}"));
            clients.spawn(async move {
                let mut done = 0u64;
                let mut unknown = 0u64;
                loop {
                    let call = object.method("increment").json(&json!({ "by": 1 }));
                    match call.try_send().await {
                        Ok(reply) if reply.status == 200 => done += 1,
                        Ok(reply) => {
                            assert_eq!(reply.status, 503, "{reply:?}");
                            unknown += u64::from(reply.json()["outcome"] != "not-run");
                            return (object, done, unknown);
                        }
                        Err(_) => return (object, done, unknown + 1),
                    }
                }
            });
        }
        eventually("the load is on", || async {
            (class.object("o7").get().await.status == 200).then_some(())
        })
        .await;
        let status = server.stop().await;
        assert_eq!(status.code(), Some(0), "{}", server.host_log());
        let counts = clients.join_all().await;
        server.launch().await;
        for (object, done, unknown) in counts {
            let count = object
                .invoke("value", json!({}))
                .await
                .expect(200)
                .json()
                .as_u64()
                .unwrap();
            assert!(
                (done..=done + unknown).contains(&count),
                "{count} of {done} acknowledged, {unknown} unknown"
            );
        }
    });
}

/// An idle server stops at once, also with idle connections.
#[test]
fn idle_connections_do_not_delay_shutdown() {
    for kind in [Kind::Embedded, Kind::Apart] {
        run(async {
            let server = Server::start(kind).await;
            let _logs_on_panic = server.show_logs_on_panic();
            let http = server.http();
            http.get("/healthz").send().await.expect(200);
            let multiplexed = http.multiplexed().await;
            multiplexed.get("/healthz").send().await.expect(200);
            assert_eq!(server.stop().await.code(), Some(0));
            assert_drained(&server.gateway_log());
            assert_drained(&server.host_log());
        });
    }
}

/// After a second SIGTERM, or one during the start, the data directory can be opened again.
#[test]
fn during_the_start() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        for ms in [0, 30, 100, 300] {
            server.start_host();
            tokio::time::sleep(std::time::Duration::from_millis(ms)).await;
            let mut process = server.take_host();
            process.terminate();
            // the signal may kill the process before it has installed its handler; afterwards it
            // exits gracefully
            process.ended(STOP_PATIENCE).await;
        }
        server.launch().await;
        Class::deploy(&server, "After", guests::counter(), "").await;
    });
}
