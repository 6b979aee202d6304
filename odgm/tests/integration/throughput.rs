//! Measures durable commits per second. This is not a test; run it with `--ignored --nocapture`.

#![allow(clippy::cast_precision_loss)]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::common::{commit, id, write};
use oprc_odgm::{Change, CommitReply, Odgm, OdgmConfig, Partition};
use oprc_types::id::ClassId;

/// Commits to one object in a loop until `stop` is set.
async fn write_until_stopped(
    partition: Arc<Partition>,
    object: String,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicU64>,
) {
    let mut base = partition
        .reader()
        .head(ClassId(1), &id(&object))
        .unwrap()
        .map(|head| head.tag)
        .unwrap_or_default();
    while !stop.load(Ordering::Relaxed) {
        let writes = vec![write("value", Some(&base.version.to_string()))];
        let commit = commit(&partition, &object, base, Change::Merge, writes);
        match partition.commit(commit).await.unwrap() {
            CommitReply::Committed(tag) => base = tag.unwrap_or_default(),
            other => panic!("{other:?}"),
        }
        count.fetch_add(1, Ordering::Relaxed);
    }
}

async fn measure(odgm: &Odgm, writers: usize, partitions: usize) {
    let stop = Arc::new(AtomicBool::new(false));
    let count = Arc::new(AtomicU64::new(0));
    let all = odgm.partitions();
    let running: Vec<_> = (0..writers)
        .map(|n| {
            let partition = all[n % partitions].clone();
            tokio::spawn(write_until_stopped(
                partition,
                format!("object{n}"),
                stop.clone(),
                count.clone(),
            ))
        })
        .collect();
    tokio::time::sleep(Duration::from_millis(500)).await;
    let start = Instant::now();
    let commits_before = count.load(Ordering::Relaxed);
    let before = odgm.log_stats();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let commits = (count.load(Ordering::Relaxed) - commits_before) as f64;
    let seconds = start.elapsed().as_secs_f64();
    let after = odgm.log_stats();
    stop.store(true, Ordering::Relaxed);
    futures::future::join_all(running).await;
    let fsyncs = (after.fsyncs - before.fsyncs) as f64;
    let entries = (after.entries - before.entries) as f64;
    println!(
        "{writers:4} writers, {partitions:2} partitions: {:8.0} commits/s, {:6.1} commits and {:5.1} entries per fsync, {:6.0} fsyncs/s",
        commits / seconds,
        commits / fsyncs,
        entries / fsyncs,
        fsyncs / seconds,
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "manual: a measurement"]
async fn durable_commits_per_second() {
    // twice, because results vary
    for _ in 0..2 {
        let temp = tempfile::tempdir_in(".").unwrap();
        let odgm = Odgm::open(OdgmConfig::new(temp.path())).await.unwrap();
        for (writers, partitions) in [(1, 1), (16, 16), (64, 16), (64, 1), (256, 16)] {
            measure(&odgm, writers, partitions).await;
        }
        odgm.shutdown().await;
    }
}
