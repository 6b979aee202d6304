//! Compares a function in a worker with the same one in WebAssembly.

use std::time::{Duration, Instant};

use futures::future::join_all;
use oprc_tests::{Class, Party, Plan, guests, run, saga};
use serde_json::json;

use super::process::{MANIFEST, Worker};

const SECONDS: u16 = 4;

#[test]
#[ignore = "manual: prints the speed of workers beside WebAssembly"]
fn calls_a_second_and_latency() {
    run(async {
        let plan = Plan::of(1).router().host_args(&["--bootstrap-expect", "1"]);
        let cluster = plan.start().await;
        let class = Class::deploy(&cluster, "Echo", guests::echo(), MANIFEST).await;

        println!("| function | clients | calls/s | median | p99 |");
        println!("| --- | --- | --- | --- | --- |");
        measure("WebAssembly", &class, "echo-text").await;
        for (title, party) in [
            ("two workers at the host", Party::Host(0)),
            ("two workers behind a router", Party::Router),
        ] {
            let _one = Worker::start(&cluster, party, &class, "one").await;
            let _two = Worker::start(&cluster, party, &class, "two").await;
            measure(title, &class, "repeat-text").await;
        }
    });
}

async fn measure(title: &str, class: &Class, function: &str) {
    let call = || class.function(function).json(&json!(["hello"]));
    for _ in 0..100 {
        assert_eq!(saga::send(call).await.json(), "hello");
    }

    for clients in [1, 16] {
        let end = Instant::now() + Duration::from_secs(SECONDS.into());
        let client = || async {
            let mut times = Vec::new();
            while Instant::now() < end {
                let start = Instant::now();
                call().send().await.expect(200);
                times.push(start.elapsed());
            }
            times
        };
        let mut times = join_all((0..clients).map(|_| client())).await.concat();
        times.sort_unstable();

        let rate = times.len() / usize::from(SECONDS);
        let median = times[times.len() / 2];
        let p99 = times[times.len() * 99 / 100];
        println!("| {title} | {clients} | {rate} | {median:.2?} | {p99:.2?} |");
    }
}
