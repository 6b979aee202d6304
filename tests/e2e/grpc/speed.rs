//! Compares the throughput of gRPC and REST for the echo function. This is a measurement: run it by
//! name, with `--ignored --nocapture`. The clients share the processors with the server, and
//! account for much of the measured time.

use std::future::Future;
use std::time::{Duration, Instant};

use oprc_tests::grpc::{Grpc, pb};
use oprc_tests::{Class, Kind, Server, guests, run};

const MEASURED: Duration = Duration::from_secs(3);
const BODY: &[u8] = b"{\"text\": \"hello, world\"}";

/// Calls per second at a number of concurrent clients, over a time.
pub(crate) async fn rate<F: Future<Output = ()> + Send + 'static>(
    in_flight: usize,
    time: Duration,
    call: impl Fn() -> F + Clone + Send + 'static,
) -> f64 {
    let started = Instant::now();
    let clients: Vec<_> = (0..in_flight)
        .map(|_| {
            let call = call.clone();
            tokio::spawn(async move {
                let mut calls = 0u32;
                while started.elapsed() < time {
                    call().await;
                    calls += 1;
                }
                calls
            })
        })
        .collect();
    let mut calls = 0;
    for client in clients {
        calls += client.await.unwrap();
    }
    f64::from(calls) / started.elapsed().as_secs_f64()
}

#[test]
#[ignore = "manual: a measurement"]
fn beside_rest() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Echo", guests::echo(), "").await;
        let over_http2 = class.through(&class.http.multiplexed().await);
        let grpc = Grpc::to(&server).await;
        for in_flight in [1, 16, 64] {
            let rest = |class: &Class| {
                let call = class.function("echo").octets(BODY);
                move || {
                    let call = call.clone();
                    async move { drop(call.send().await.expect(200)) }
                }
            };
            let http1 = rate(in_flight, MEASURED, rest(&class)).await;
            let http2 = rate(in_flight, MEASURED, rest(&over_http2)).await;
            let call = pb::Call {
                class_name: class.name.clone(),
                method: "echo".to_owned(),
                payload: Some(pb::call::Payload::Raw(BODY.to_vec())),
                ..pb::Call::default()
            };
            let client = grpc.clone();
            let by_grpc = rate(in_flight, MEASURED, move || {
                let client = client.clone();
                let call = call.clone();
                async move { drop(client.invoke(call).await.unwrap()) }
            });
            let by_grpc = by_grpc.await;
            println!(
                "{in_flight:3} under way: REST {http1:6.0}/s on HTTP/1.1, {http2:6.0}/s on HTTP/2; gRPC {by_grpc:6.0}/s"
            );
        }
    });
}
