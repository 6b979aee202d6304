//! A host that lost its disk or lags behind the logs gets snapshots under write load, also if it
//! dies during the transfer. Afterwards it has the same data as the other hosts.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use oprc_tests::metrics::Metrics;
use oprc_tests::{
    Call, Class, Cli, Cluster, Consistency, Ledger, Party, Plan, eventually, guests, run, seed,
    write_secret,
};
use rand::RngExt as _;
use serde_json::json;
use tokio::task::JoinSet;

const OBJECTS: usize = 160;
const BYTES: usize = 64 * 1024;
/// More than a log has after a test has opened its ledger.
const PURGED_ENTRIES_MIN: u64 = 200;

/// The value of an object's field: large, unique and incompressible.
fn content(number: usize) -> Bytes {
    let mut word = 0x9e37_79b9_7f4a_7c15u64.wrapping_mul(number as u64 + 1);
    let mut next = || {
        word ^= word << 13;
        word ^= word >> 7;
        word ^= word << 17;
        word
    };
    (0..BYTES / 8).flat_map(|_| next().to_le_bytes()).collect()
}

/// Writes 64 KiB to each of these objects.
pub(crate) async fn fill(class: &Class, objects: Range<usize>) {
    let mut writers = JoinSet::new();
    for writer in 0..8 {
        let class = class.clone();
        let objects = objects.clone();
        writers.spawn(async move {
            for number in objects.skip(writer).step_by(8) {
                let put = class
                    .object(format!("o{number}"))
                    .field("PUT", "blob")
                    .octets(content(number));
                put_until_stored(put).await;
            }
        });
    }
    writers.join_all().await;
}

/// Starts three hosts that can be cut off. They are not on loopback then, so their metrics need a
/// key, which needs authentication.
async fn start(env: &[(&'static str, &'static str)]) -> Cluster {
    let place = tempfile::tempdir().unwrap();
    let token = Cli::run(&["key", "token"], place.path(), &[], None)
        .await
        .ok();
    let file = place.path().join("root");
    write_secret(&file, &token);
    let plan = Plan::of(3).gateways(2).cuttable().env(env);
    let plan = plan.gateway_args(&["--auth", "--root-key-file", file.to_str().unwrap()]);
    plan.token(token.trim()).start().await
}

/// Writes until the running hosts have purged the start of their log, and with it all that a
/// stopped host lacks first.
async fn outgrow_the_log(cluster: &Cluster, class: &Class) {
    let key = json!({ "name": "metrics", "scopes": ["metrics"] });
    let key = class.http.post("/api/v1/keys").json(&key).send().await;
    let key = key.expect(201).json();
    // A checkpoint keeps the last 1,024 entries. One write after another, so that each is an entry.
    for number in 0..1_100 + PURGED_ENTRIES_MIN {
        let put = class.object("small").field("PUT", "n");
        put_until_stored(put.octets(number.to_string())).await;
    }
    // A checkpoint follows 24 MiB. It runs in the background, and a leader purges only while it
    // sends nothing to the stopped host.
    for _ in 0..3 {
        fill(class, 0..OBJECTS).await;
    }
    for host in cluster.running() {
        eventually("the log is purged", || async {
            let metrics = Metrics::of(&cluster.health(host).with_key(key["token"].as_str()?)).await;
            let purged = metrics.sum("oprc_odgm_partition_purged_index", &[("partition", "0")]);
            (purged >= PURGED_ENTRIES_MIN).then_some(())
        })
        .await;
    }
}

async fn put_until_stored(put: Call) {
    eventually("a field is put", || async {
        let reply = put.clone().try_send().await.ok()?;
        (![503, 504].contains(&reply.status)).then(|| reply.ok())
    })
    .await;
}

/// Checks that a leader has sent `host` a snapshot of the objects. Group 0 is the catalog.
fn assert_snapshot_was_sent(cluster: &Cluster, host: usize) {
    let target = format!("target={}", cluster.node_id(host).unwrap());
    let logs: String = (0..3).map(|host| cluster.log(Party::Host(host))).collect();
    let mut sent = logs
        .lines()
        .filter(|line| line.contains("sending a snapshot"));
    assert!(
        sent.any(|line| line.contains(&target) && !line.contains("group=0 ")),
        "the host has caught up from the log alone"
    );
}

/// Reads everything from `host` alone, through a gateway that reaches no other host.
async fn holds_everything(cluster: &Cluster, gateway: usize, host: usize, class: &Class) {
    let side = [Party::Gateway(gateway), Party::Host(host)];
    let rest: Vec<Party> = cluster
        .parties()
        .into_iter()
        .filter(|party| !side.contains(party))
        .collect();
    cluster.part(&side, &rest);
    let query = Consistency::Stale.query();
    for number in 0..OBJECTS {
        let object = class
            .through(&cluster.gateway(gateway))
            .object(format!("o{number}"));
        let read = eventually("the host answers stale reads on its own", || async {
            let call = object
                .class
                .http
                .get(format!("{}/fields/blob{query}", object.path()));
            let reply = call
                .header("x-request-timeout-ms", 2_000)
                .try_send()
                .await
                .ok()?;
            (reply.status != 503 && reply.status != 504).then_some(reply)
        })
        .await
        .expect(200);
        assert!(
            read.body == content(number),
            "o{number} holds something else"
        );
    }
    cluster.heal();
}

#[test]
#[ignore = "merge: a cluster"]
fn wiped_host_is_rebuilt_under_load() {
    run(async {
        let mut rng = seed::rng("wiped_host_is_rebuilt_under_load");
        // a host that does not return with its node id is replaced soon
        let cluster = start(&[("OPRC_REPLACE_AFTER", "3s")]).await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Blob", guests::prober(), "").await;
        outgrow_the_log(&cluster, &class).await;
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 6);
        let host = rng.random_range(0..3);
        cluster.kill(Party::Host(host));
        ledger.progress(200).await;
        cluster.wipe(host);
        cluster.start_host(host).await;
        for _ in 0..3 {
            // kill the host at a random point of the transfer
            tokio::time::sleep(Duration::from_millis(rng.random_range(500..3_000))).await;
            cluster.kill(Party::Host(host));
            cluster.start_host(host).await;
        }
        cluster.settled(3).await;
        load.stop().await;
        cluster.caught_up(3).await; // cut off, it learns nothing more
        assert_snapshot_was_sent(&cluster, host);
        holds_everything(&cluster, 1, host, &class).await;
        cluster.settled(3).await;
        ledger.check().await;
    });
}

/// The host kept its disk, but missed more writes than the logs of the others retain.
#[test]
#[ignore = "merge: a cluster"]
fn lagging_host_catches_up_under_load() {
    run(async {
        let mut rng = seed::rng("lagging_host_catches_up_under_load");
        let cluster = start(&[]).await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let host = rng.random_range(0..3);
        let ledger = Ledger::open(&cluster).await;
        cluster.kill(Party::Host(host));
        let class = Class::deploy(&cluster, "Blob", guests::prober(), "").await;
        outgrow_the_log(&cluster, &class).await;
        let load = ledger.load(&cluster.gateways()[0], 6);
        ledger.progress(100).await;
        cluster.start_host(host).await;
        cluster.settled(3).await;
        load.stop().await;
        cluster.caught_up(3).await; // cut off, it learns nothing more
        assert_snapshot_was_sent(&cluster, host);
        holds_everything(&cluster, 1, host, &class).await;
        cluster.settled(3).await;
        ledger.check().await;
    });
}
