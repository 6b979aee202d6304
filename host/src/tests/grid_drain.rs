//! A drained partition accepts no commit of a method that began before.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use oprc_odgm::{Change, Commit, CommitReply, Rejection};
use oprc_types::error::Code;
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::wire::DrainPartition;
use tokio::time::Instant;

use super::test_host::{TestHost, soon};
use crate::atomic::grid_drain::drain_partition;
use crate::commit::proposal::empty_commit;

#[tokio::test(flavor = "multi_thread")]
async fn drained_partition_rejects_commits_until_the_next_deployment() {
    let host = TestHost::new().await;
    let name = ClassName::parse("C").unwrap();
    let object = ObjectId::parse("o").unwrap();
    let location = host.turns.locator.locate(&name, &object).unwrap();
    let partition = &location.partition;
    while partition.leader_term().is_err() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let removed_at = host.revision + 1;
    let request = DrainPartition {
        partition: partition.id(),
        class: location.class,
        revision: removed_at,
    };
    drain_partition(&host.turns.transactions, request, soon())
        .await
        .unwrap();
    let commit = |revision| {
        partition.commit(Commit {
            term: partition.leader_term().unwrap(),
            revision,
            change: Change::Merge as i32,
            ..empty_commit(location.class, &object, String::new())
        })
    };
    let late = commit(host.revision).await.unwrap();
    assert!(matches!(
        late,
        CommitReply::Rejected(Rejection::Revision { .. })
    ));
    let next = commit(removed_at + 1).await.unwrap();
    assert!(matches!(next, CommitReply::Committed(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn grid_without_classes_is_drained_only_by_a_leader_that_knows_of_their_purge() {
    let host = TestHost::new().await;
    let view = host.turns.locator.catalog();
    let id = view.grids[0].partitions[0].id;
    let partition = host.turns.locator.partition(id).unwrap();
    while partition.leader_term().is_err() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let drain = |revision| {
        let request = DrainPartition {
            partition: id,
            class: ClassId::NONE,
            revision,
        };
        drain_partition(&host.turns.transactions, request, Instant::now())
    };

    assert_eq!(drain(u64::MAX).await.unwrap_err().kind(), Code::Deadline);
    drain(view.revision).await.unwrap();
}
