//! A host whose disk is almost full serves reads and deletions, also after a restart. Its metrics
//! warn before that.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Server, both, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::json;

both!(metrics_warn_before_writes_are_refused);
embedded!(full_disk_permits_reads_and_deletions);

async fn metrics_warn_before_writes_are_refused(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let names = ["oprc_odgm_disk_low", "oprc_odgm_unhealthy"];
    let free_mib = Metrics::of_host(&server)
        .await
        .sum("oprc_odgm_disk_free_bytes", &[])
        >> 20;
    // Far from the limits, because other programs use the disk too.
    for (percent, expected) in [(10, [0, 0]), (70, [1, 0]), (300, [1, 1])] {
        let reserve_mib = free_mib * percent / 100;
        server.kill_host();
        server.start_host_with(&[("OPRC_DISK_RESERVE_MIB", &reserve_mib.to_string())]);
        server.ready().await;
        if kind == Kind::Apart {
            // The gateway can still be ready because of the killed host.
            eventually("the new host has metrics of its disk", || async {
                let reply = server.health().get("/metrics").try_send().await.ok()?;
                String::from_utf8_lossy(&reply.body)
                    .contains(names[0])
                    .then_some(())
            })
            .await;
        }
        let metrics = Metrics::of_host(&server).await;
        assert_eq!(
            names.map(|name| metrics.sum(name, &[])),
            expected,
            "a reserve of {percent} %"
        );
        assert_eq!(
            metrics.sum("oprc_odgm_disk_reserve_bytes", &[]),
            reserve_mib << 20
        );
    }
}

async fn full_disk_permits_reads_and_deletions(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Full", guests::prober(), "").await;
    let kept = class.object("kept");
    let deleted = class.object("deleted");
    for object in [&kept, &deleted] {
        object.invoke("add", json!({ "by": 1 })).await.expect(200);
    }
    server.kill_host();
    // no disk has so much
    server.start_host_with(&[("OPRC_DISK_RESERVE_MIB", "1000000000")]);
    server.ready().await;
    let problem = kept
        .invoke("add", json!({ "by": 1 }))
        .await
        .problem(Code::DiskFull);
    assert_eq!(problem["outcome"], "not-run");
    kept.method("add")
        .json(&json!({ "by": 1 }))
        .header("prefer", "respond-async")
        .send()
        .await
        .problem(Code::DiskFull);
    assert_eq!(kept.fields().await, json!({ "n": 1 }));
    class.http.delete(deleted.path()).send().await.expect(204);
    deleted.get().await.problem(Code::NotFound);
    let status = server.cli(&["status"]).await.ok();
    assert!(status.contains("accepts only deletions"), "{status}");

    server.kill_host();
    server.launch().await;
    assert_eq!(
        kept.invoke("add", json!({ "by": 1 }))
            .await
            .expect(200)
            .json(),
        2
    );
}
