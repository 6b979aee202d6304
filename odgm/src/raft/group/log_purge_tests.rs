//! Checkpoints purge the log, and a replica that needs purged entries gets a snapshot.

use openraft::async_runtime::watch::WatchReceiver as _;
use oprc_types::error::Code;
use oprc_types::wire::{LogPosition, ReadEntries};

use super::*;
use crate::raft::group::checkpoint;

#[test]
fn log_waits_for_a_replica_up_to_2_gib_and_a_quarter_of_the_space() {
    for (limit, free_bytes, total_min) in [(2 << 30, u64::MAX, 0), (100, 300, 0), (200, 0, 200)] {
        let waits = |size| size <= checkpoint::needed_log_bytes(vec![size], free_bytes, total_min);
        assert!(waits(limit) && !waits(limit + 1), "{limit}");
    }
}

/// Ten entries are few, but too large to keep.
#[tokio::test(flavor = "multi_thread")]
async fn log_is_purged_by_its_size() {
    let network = LocalNetwork::new(6);
    let host = Host::start(&network, TestDataDir::new()).await;
    host.group
        .initialize(BTreeSet::from([host.node]))
        .await
        .unwrap();
    let big = "v".repeat(100_000);
    for n in 0..10 {
        committed(&[&host], &format!("o{n}"), &big).await;
    }
    let take = async |log_bytes_max| {
        checkpoint::take(
            &host.dir.store.state,
            vec![host.group.clone()],
            log_bytes_max,
        )
        .await
        .unwrap();
    };
    let db = &host.dir.store.log;
    db.compact_before(GROUP, 100); // writes the entries to a file
    let size = host.group.log_bytes();
    assert!(size > 1_000_000, "{size}");
    take(size).await;
    until("a snapshot", || {
        (!host.group.has_new_entries()).then_some(())
    })
    .await;
    assert_eq!(
        (host.group.purged(), host.group.log_bytes()),
        (None, size),
        "there is space for all entries"
    );
    take(500_000).await;
    until("a smaller log", || {
        (host.group.log_bytes() <= 500_000).then_some(())
    })
    .await;
    assert!(
        host.group.log_bytes() > 300_000,
        "the newest entries remain"
    );

    until("a purged log", || host.group.purged()).await;
    committed(&[&host], "after-the-purge", "1").await;
    for (bytes_min, is_freed) in [(size, false), (100_000, true)] {
        host.group.compact_purged(bytes_min).await;
        assert_eq!(db.approximate_bytes(GROUP, 0, 100) < 600_000, is_freed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_are_purged_only_after_they_are_archived() {
    let network = LocalNetwork::new(7);
    let host = Host::start(&network, TestDataDir::without_reserve()).await;
    let group = &host.group;
    group.initialize(BTreeSet::from([host.node])).await.unwrap();
    let log = group.id();
    let last_applied = || group.state().applied().unwrap().last_applied.unwrap();
    let take = async || {
        checkpoint::take(&host.dir.store.state, vec![group.clone()], 0)
            .await
            .unwrap();
    };
    let read = |first, term_before| {
        let last = last_applied().index;
        let read = group.read_for_archive(&ReadEntries {
            group: log,
            first,
            last,
            term_before,
        });
        read.map(|read| read.last == last)
            .map_err(|problem| problem.code())
    };
    group.rpc().archive_pin().set(&[]);
    committed(&[&host], "archived", "1").await;
    take().await;
    let archived = last_applied();
    committed(&[&host], "not-archived", "1").await;
    take().await;
    assert_eq!(read(0, None), Ok(true));

    let index = archived.index;
    group
        .rpc()
        .archive_pin()
        .set(&[LogPosition { group: log, index }]);
    take().await;
    // The archive has reached the first checkpoint, but not the later ones.
    let snapshot = || group.raft().data_metrics().borrow_watched().snapshot;
    assert_eq!(until("a snapshot", snapshot).await.index, index);
    take().await;
    assert_eq!(until("a purged log", || group.purged()).await, index);
    until("the purge in the log", || group.log().memory.lock().purged).await;
    assert_eq!(read(index + 1, Some(archived.term)), Ok(true));
    assert_eq!(
        read(index + 1, Some(archived.term + 1)),
        Err(Code::Conflict)
    );
    assert_eq!(read(index, None), Err(Code::Conflict));
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoint_waits_for_the_archive_unless_disk_space_is_low() {
    for (dir, waits) in [
        (TestDataDir::without_reserve(), true),
        (TestDataDir::full(), false),
    ] {
        let network = LocalNetwork::new(8);
        let host = Host::start(&network, dir).await;
        let group = &host.group;
        group.initialize(BTreeSet::from([host.node])).await.unwrap();
        group.rpc().archive_pin().set(&[]);
        until("an applied entry", || group.has_new_entries().then_some(())).await;
        let take = checkpoint::take(&host.dir.store.state, vec![group.clone()], u64::MAX);
        assert_eq!(take.await.unwrap(), waits);
        if !waits {
            let snapshot = || group.raft().data_metrics().borrow_watched().snapshot;
            until("a snapshot", snapshot).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_log_waits_for_other_replicas_unless_disk_space_is_low() {
    for (dir, waits) in [
        (TestDataDir::without_reserve(), true),
        (TestDataDir::full(), false),
    ] {
        let network = LocalNetwork::new(9);
        let host = Host::start(&network, dir).await;
        let group = &host.group;
        group.initialize(BTreeSet::from([host.node])).await.unwrap();
        committed(&[&host], "large", &"v".repeat(100_000)).await;
        until("an applied entry", || group.has_new_entries().then_some(())).await;
        let take =
            |bytes_max| checkpoint::take(&host.dir.store.state, vec![group.clone()], bytes_max);
        take(u64::MAX).await.unwrap();
        until("a snapshot", || {
            group.raft().data_metrics().borrow_watched().snapshot
        })
        .await;

        let _pin = group.log_pins().pin(group.id());
        let stream_begun = tokio::time::Instant::now();
        take(0).await.unwrap();
        assert_eq!(group.peers().is_interrupted(stream_begun, 0), !waits);
        if !waits {
            until("a purged log", || group.purged()).await;
        }
    }
}

/// The replica needs entries that are purged, so it gets a snapshot, while writes continue.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn replica_that_needs_purged_entries_catches_up_during_writes() {
    let network = LocalNetwork::new(5);
    let [a, b, c] = three(&network).await;
    committed(&[&a, &b, &c], "before", "0").await;
    let leading = leader(&[&a, &b, &c]).await.node;
    let (mut others, rest): (Vec<_>, Vec<_>) =
        [a, b, c].into_iter().partition(|host| host.node != leading);
    let leading = rest.into_iter().next().unwrap();
    let absent = others.pop().unwrap().crash(&network).await;
    let third = others.pop().unwrap();
    let big = "v".repeat(20_000);
    for n in 0..1_300 {
        committed(&[&leading, &third], &format!("o{n:04}"), &big).await;
    }
    for host in [&leading, &third] {
        checkpoint::take(&host.dir.store.state, vec![host.group.clone()], u64::MAX)
            .await
            .unwrap();
    }
    until("a purged log", || {
        leading.group.purged().filter(|upto| *upto > 50)
    })
    .await;
    let restarted = Host::start(&network, absent).await;
    let everyone = [&leading, &third, &restarted];
    let mut more = 0;
    // writes continue until the replica has caught up, including the entries written meanwhile
    while restarted.value("o1299").is_none() {
        committed(&everyone, &format!("more{more}"), "1").await;
        more += 1;
    }
    let last = format!("more{more}");
    committed(&everyone, &last, "1").await;
    until("the replica has the newest object", || {
        restarted.value(&last)
    })
    .await;
    assert_eq!(restarted.value("o0000"), Some(big));
    assert_eq!(
        fields(&Reader::newest(restarted.state.clone()), "before"),
        pairs(&[("x", "0")])
    );
}
