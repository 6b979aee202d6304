//! Hosts spread the work of guests that the test reports.

use std::time::Duration;

use crate::recovery::verification_tests::{Cluster, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn heavy_calls_are_spread_evenly_over_six_hosts() {
    let mut cluster = Cluster::with_groups(41, 1).await;
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    for dir in &dirs {
        cluster.add_host(dir).await;
    }
    until("each host leads two or three partitions", || {
        let mut is_even = true;
        for host in &cluster.hosts {
            let mut led = host.partitions();
            led.retain(|partition| partition.leader_term().is_ok());
            for partition in &led {
                partition.count_call(Duration::from_secs(1), None);
            }
            is_even &= (2..=3).contains(&led.len());
        }
        is_even
    })
    .await;
    cluster.stop().await;
}
