//! Bursts wait, and excess calls are rejected with `Retry-After`.

use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::MAILBOX_CALLS_MAX;
use serde_json::json;
use tokio::task::JoinSet;

use crate::limits::call_floods::{GATEWAY_CALLS_MAX, SLEEPY, asleep, flood};

/// The memory of the class is enough for three of these calls.
#[test]
fn burst_waits_for_the_memory_of_its_class() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.start_host_with(&[("OPRC_HOST_MEMORY_MIB", "1024")]);
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = format!("{SLEEPY}\ncpu_ms = 10000");
        let class = Class::deploy(&server, "Large", guests::prober(), &manifest).await;
        let hoard = |number: u32| {
            let call = class.object(format!("o{number}")).method("hoard");
            call.json(&json!({ "mib": 60 }))
                .header("x-request-timeout-ms", 60_000)
                .send()
        };

        // The first call shows the host how much the method needs.
        hoard(0).await.expect(200);
        let burst: JoinSet<_> = (0..16).map(hoard).collect();
        for reply in burst.join_all().await {
            reply.expect(200);
        }
    });
}

/// One call runs, and waiting calls fill the gateway's remaining slots. Further calls are rejected.
#[test]
#[ignore = "slow"]
fn gateway_concurrency_is_limited() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Flood", guests::prober(), SLEEPY).await;
        let nap = asleep(&server, &class).await;
        let (done, refused) = flood(&[server.http()], &class, "add", GATEWAY_CALLS_MAX + 50).await;
        assert!(nap.is_finished());
        assert_eq!((done, refused), (GATEWAY_CALLS_MAX - 1, 51));
        assert_eq!(
            class.object("o").fields().await["n"],
            done,
            "admitted calls ran, and rejected calls did not"
        );
        // the rejections end with the overload
        assert_eq!(flood(&[server.http()], &class, "add", 300).await, (300, 0));
    });
}

/// The mailbox limit of an object, reached through two gateways: one turn runs, the mailbox is
/// full, and a further call is rejected. Other objects are not affected.
#[test]
#[ignore = "slow"]
fn mailbox_is_limited() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let (_gateway, second) =
            crate::processes::separate_processes::second_gateway(&server).await;
        let class = Class::deploy(&server, "Flood", guests::prober(), SLEEPY).await;
        eventually("the second gateway knows the class", || async {
            (second.get(class.path()).send().await.status == 200).then_some(())
        })
        .await;
        let nap = asleep(&server, &class).await;
        let over = 37;
        let flooded = tokio::spawn({
            let class = class.clone();
            let gateways = [server.http(), second.clone()];
            async move { flood(&gateways, &class, "add", MAILBOX_CALLS_MAX + over).await }
        });
        for _ in 0..20 {
            class
                .object("neighbour")
                .invoke("add", json!({ "by": 1 }))
                .await
                .expect(200);
        }
        assert!(
            !nap.is_finished(),
            "another object answers while this one is full"
        );
        nap.await.unwrap();
        assert_eq!(flooded.await.unwrap(), (MAILBOX_CALLS_MAX, over));
        assert_eq!(class.object("o").fields().await["n"], MAILBOX_CALLS_MAX);
        assert_eq!(
            class.object("o").version().await,
            MAILBOX_CALLS_MAX as u64 + 1
        );
    });
}

/// Hundreds of concurrent turns on different objects: each runs, or is rejected in time.
#[test]
#[ignore = "slow"]
fn concurrent_turns_are_limited() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Many", guests::prober(), SLEEPY).await;
        let mut naps = JoinSet::new();
        for connection in 0..8 {
            let http = server.http().multiplexed().await;
            for n in 0..100 {
                let object = class.through(&http).object(format!("o{connection}-{n}"));
                let nap = object
                    .method("nap")
                    .json(&json!({ "ms": 2000 }))
                    .header("x-request-timeout-ms", 60_000);
                naps.spawn(nap.send());
            }
        }
        let mut ran = 0;
        for reply in naps.join_all().await {
            if reply.status == 204 {
                ran += 1;
            } else {
                assert_eq!(reply.problem(Code::Overloaded)["outcome"], "not-run");
            }
        }
        println!("{ran} of 800 turns ran");
        assert!(ran >= 100, "only {ran} turns ran at the same time");
        let listed = class
            .http
            .get(format!("{}/objects?limit=1000", class.path()))
            .send()
            .await
            .expect(200)
            .json();
        assert_eq!(listed["items"].as_array().unwrap().len(), ran);
    });
}
