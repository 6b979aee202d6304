//! Concurrent commits of all partitions share entries and fsyncs.

use std::time::Duration;

use oprc_odgm::{Change, CommitReply, OtherCommit};
use oprc_types::error::Code;
use oprc_types::wire::Tag;
use tokio::time::timeout;

use crate::common::{commit, increment, open, write};

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_commits_of_many_partitions_share_fsyncs() {
    const WRITERS: usize = 64;
    const EACH: u64 = 50;
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let before = odgm.log_stats();
    let writers = (0..WRITERS).map(|n| {
        let partitions = odgm.partitions();
        let partition = partitions[n % partitions.len()].clone();
        tokio::spawn(async move {
            for version in 1..=EACH {
                assert_eq!(
                    increment(&partition, &format!("object{n}")).await.version,
                    version
                );
            }
        })
    });
    for writer in futures::future::join_all(writers).await {
        writer.unwrap();
    }
    let after = odgm.log_stats();
    let commits = WRITERS as u64 * EACH;
    let fsyncs = after.fsyncs - before.fsyncs;
    println!(
        "{commits} commits in {} entries and {fsyncs} fsyncs",
        after.entries - before.entries
    );
    assert!(
        fsyncs * 2 < commits,
        "{fsyncs} fsyncs for {commits} commits"
    );
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_with_more_objects_than_an_entry_is_rejected_and_blocks_no_other() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let partition = odgm.partitions()[0].clone();
    let create = |number: usize| {
        let writes = vec![write("value", Some("1"))];
        commit(
            &partition,
            &number.to_string(),
            Tag::default(),
            Change::Merge,
            writes,
        )
    };
    let create_all = |objects| {
        let others = (1..objects).map(|number| OtherCommit {
            partition: partition.clone(),
            commit: create(number),
        });
        partition.submit_together(create(0), others.collect())
    };
    let oversized = timeout(Duration::from_secs(30), create_all(4_097)).await;
    assert_eq!(oversized.unwrap().err().unwrap().kind(), Code::WriteLimit);
    let reply = create_all(4_096).await.unwrap().reply().await.unwrap();
    assert!(matches!(reply, CommitReply::Committed(Some(tag)) if tag.version == 1));
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_transactions_with_several_partitions_count_against_a_split() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let partitions = odgm.partitions();
    let mut counts = [Vec::new(), Vec::new()];
    // The load monitor takes the counts too, so a single attempt can miss them.
    for attempt in 0..5 {
        for (other, counts) in counts.iter_mut().enumerate() {
            let create = |partition: usize, name| {
                let object = format!("{name}-{attempt}-{other}");
                let writes = vec![write("value", Some("1"))];
                let partition = &partitions[partition];
                commit(partition, &object, Tag::default(), Change::Merge, writes)
            };
            let others = vec![OtherCommit {
                partition: partitions[other].clone(),
                commit: create(other, "b"),
            }];
            let pending = partitions[0].submit_together(create(0, "a"), others).await;
            pending.unwrap().reply().await.unwrap();
            counts.push(partitions[0].take_call_work().cross_partition_commits);
        }
    }
    let most = counts.map(|counts| counts.into_iter().max().unwrap());
    assert_eq!(most, [0, 2]);
    odgm.shutdown().await;
}
