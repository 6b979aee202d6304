//! Deleted data returns its disk space on every host without further writes, however few keys it
//! has.

use std::fs;
use std::time::Duration;

use oprc_tests::{Class, Cluster, Plan, eventually, guests, run, seed, within};
use rand::distr::{Alphanumeric, SampleString as _};
use serde_json::json;

const OBJECTS: u64 = 80;
const VALUE_BYTES: u64 = 900_000;
const PATIENCE: Duration = Duration::from_mins(2);

/// How many values would fit into the state database of each host.
fn stored_values(cluster: &Cluster) -> Vec<u64> {
    let of_host = |host| {
        let files = fs::read_dir(cluster.data_dir(host).join("state")).unwrap();
        // A compaction can delete a file during the listing.
        let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        sizes.sum::<u64>() / VALUE_BYTES
    };
    cluster.hosts().into_iter().map(of_host).collect()
}

async fn wait_for_at_most(cluster: &Cluster, values: u64) {
    within(PATIENCE, "each host has freed the space", || async {
        let stored = stored_values(cluster);
        stored.iter().all(|count| *count <= values).then_some(())
    })
    .await;
}

#[test]
#[ignore = "slow"]
fn deleted_objects_and_purged_classes_return_their_space_on_all_hosts() {
    run(async {
        let mut rng = seed::rng("deleted_objects_and_purged_classes");
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Photo", guests::counter(), "").await;
        for number in 0..OBJECTS {
            let text = Alphanumeric.sample_string(&mut rng, VALUE_BYTES as usize);
            let put = class
                .object(number.to_string())
                .force_put(&json!({ "text": text }));
            put.send().await.expect(201);
        }
        eventually("most values are in files", || async {
            let stored = stored_values(&cluster);
            stored
                .iter()
                .all(|count| *count > OBJECTS * 5 / 8)
                .then_some(())
        })
        .await;

        // Each blob file keeps some live values.
        for number in (0..OBJECTS).filter(|number| number % 4 > 0) {
            let object = class.object(number.to_string());
            object.delete().send().await.expect(204);
        }
        wait_for_at_most(&cluster, OBJECTS / 4 + 5).await;
        let kept = class.object("0").field("GET", "text").send().await;
        assert!(kept.expect(200).body.len() as u64 > VALUE_BYTES);

        cluster.cli(&["rm", &class.name, "--purge"]).await.ok();
        wait_for_at_most(&cluster, 5).await;
        eventually("the status shows few reclaimable bytes", || async {
            let status = cluster.cli(&["status", "--output", "json"]).await.json();
            let mut hosts = status["hosts"].as_array()?.iter();
            let is_low = |bytes| bytes < 5 * VALUE_BYTES;
            hosts
                .all(|host| host["reclaimable_bytes"].as_u64().is_some_and(is_low))
                .then_some(())
        })
        .await;
    });
}
