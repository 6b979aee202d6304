//! Commits to several partitions of a shared log take effect together, or not at all.

#![allow(clippy::unwrap_used)]

use openraft::EntryPayload;
use oprc_types::id::PartitionId;
use oprc_types::wire::Tag;

use super::entry_applier::EntryApplier;
use super::shared_log_tests::{GROUP, checksum, flush, open, split, three_partitions, value};
use crate::error::OdgmError;
use crate::raft::log::log_id;
use crate::raft::types::{Command, RaftEntry, Reply};
use crate::records::{
    Change, Commit, CommitBatch, CommitOutcome, CommitPart, CommitReply, CrossPartitionCommit,
    LogIdRecord, PartitionCommits, Rejection, SharedCommits, SharedOperation,
};
use crate::testing::{TestDataDir, commit};

/// A version of the object `a`, which [`three_partitions`] creates in each partition.
fn tag(version: u64) -> Tag {
    Tag {
        incarnation: 3 << 12,
        version,
    }
}

/// Changes `a` if it has this version.
fn set(version: u64, value: &str) -> Commit {
    commit("a", tag(version), Change::Merge, &[("x", Some(value))])
}

fn committed(version: u64) -> CommitReply {
    CommitReply::Committed(Some(tag(version)))
}

fn outdated(version: u64) -> CommitReply {
    CommitReply::Rejected(Rejection::Base {
        current: tag(version),
    })
}

/// An entry with a batch for each of the partitions 1, 2 and 3. `together` has the indexes of batch
/// and commit of each part.
fn entry(batches: [Vec<Commit>; 3], together: &[&[(u32, u32)]]) -> SharedCommits {
    let partitions = (1..)
        .map(PartitionId)
        .zip(batches)
        .map(|(partition, commits)| PartitionCommits {
            partition,
            batch: CommitBatch {
                commits,
                now_ms: 0,
                expiry_lag_ms: 0,
            },
            commands: Vec::new(),
        });
    let cross_partition = together.iter().map(|parts| CrossPartitionCommit {
        parts: parts
            .iter()
            .map(|&(batch, first)| CommitPart {
                batch,
                first,
                count: 1,
            })
            .collect(),
    });
    SharedCommits {
        partitions: partitions.collect(),
        cross_partition: cross_partition.collect(),
        has_direct_messages: false,
    }
}

fn apply(
    log: &mut EntryApplier,
    index: u64,
    commits: SharedCommits,
) -> Result<Vec<CommitReply>, OdgmError> {
    let operation = SharedOperation::Commits(commits);
    let entry = RaftEntry {
        log_id: log_id(LogIdRecord { term: 1, index }),
        payload: EntryPayload::Normal(Command::from(operation)),
    };
    match log.apply_or_halt(&entry)? {
        Reply::Commits(replies) => Ok(replies.commits),
        other => panic!("{other:?}"),
    }
}

/// The value of `a` in each partition.
fn values(dir: &TestDataDir) -> [String; 3] {
    [1, 2, 3].map(|partition| value(dir, PartitionId(partition), "a").remove(0).1)
}

/// The number of the last event of each partition.
fn events(dir: &TestDataDir) -> [u64; 3] {
    [1, 2, 3].map(|partition| {
        dir.store
            .partitions
            .state(PartitionId(partition))
            .unwrap()
            .event_notify
            .newest()
    })
}

const UNCHANGED: [&str; 3] = ["a of 1", "a of 2", "a of 3"];
const ALL_FIRST: &[(u32, u32)] = &[(1, 0), (0, 0), (2, 0)];

#[tokio::test]
async fn all_parts_take_effect_or_none() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    let events_before = events(&dir);
    for (index, wrong) in (4..).zip(0..3) {
        let batches = [0, 1, 2].map(|part| vec![set(if part == wrong { 9 } else { 1 }, "new")]);
        assert_eq!(
            apply(&mut log, index, entry(batches, &[ALL_FIRST])).unwrap(),
            vec![outdated(1); 3]
        );
    }
    let with_second = |base| {
        let mut batches = [(); 3].map(|()| vec![set(1, "new")]);
        batches[2].push(commit("b", base, Change::Merge, &[("x", Some("second"))]));
        let mut entry = entry(batches, &[ALL_FIRST]);
        entry.cross_partition[0].parts[2].count = 2;
        entry
    };
    apply(&mut log, 7, with_second(tag(1))).unwrap();
    assert_eq!(values(&dir), UNCHANGED);
    assert_eq!(events(&dir), events_before);
    assert_eq!(dir.store.state.counters.cross_partition.get(), 0);

    assert_eq!(
        apply(&mut log, 8, with_second(Tag::default())).unwrap()[..3],
        vec![committed(2); 3]
    );
    assert_eq!(values(&dir), ["new"; 3]);
    assert_eq!(value(&dir, PartitionId(3), "b")[0].1, "second");
    assert_eq!(
        events(&dir),
        [
            events_before[0] + 1,
            events_before[1] + 1,
            events_before[2] + 2
        ]
    );
    assert_eq!(dir.store.state.counters.cross_partition.get(), 1);
}

/// Each commit builds on the one before: 3 alone, 3 with 2, 2 alone, 1 with 2, 1 alone.
fn pipeline(first_version: u64) -> SharedCommits {
    let batches = [
        vec![set(1, "d"), set(2, "e")],
        vec![set(1, "b"), set(2, "c"), set(3, "d")],
        vec![set(first_version, "a"), set(2, "b")],
    ];
    entry(batches, &[&[(2, 1), (1, 0)], &[(0, 0), (1, 2)]])
}

#[tokio::test]
async fn commits_of_one_entry_build_on_each_other_across_partitions() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    assert_eq!(
        apply(&mut log, 4, pipeline(9)).unwrap(),
        vec![outdated(1); 7]
    );
    assert_eq!(values(&dir), UNCHANGED, "the first commit has failed");
    assert_eq!(
        apply(&mut log, 5, pipeline(1)).unwrap(),
        [2, 3, 2, 3, 4, 2, 3].map(committed)
    );
    assert_eq!(values(&dir), ["e", "d", "b"]);
}

#[tokio::test]
async fn repeated_call_changes_no_partition() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    let call = |version, value: &str| {
        let outcome = Some(CommitOutcome {
            retention_ms: 60_000,
            ..CommitOutcome::default()
        });
        let first = Commit {
            outcome,
            ..set(version, value)
        };
        entry(
            [
                vec![set(version, value)],
                vec![first],
                vec![set(version, value)],
            ],
            &[ALL_FIRST],
        )
    };
    apply(&mut log, 4, call(1, "once")).unwrap();
    let replies = apply(&mut log, 5, call(2, "twice")).unwrap();
    assert!(
        matches!(replies[1], CommitReply::Duplicate(_)),
        "{replies:?}"
    );
    assert_eq!(values(&dir), ["once"; 3]);
}

#[tokio::test]
async fn partition_that_has_left_the_log_rejects_all_parts() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    split(&mut log, 4, &[PartitionId(3)]);
    let moved = CommitReply::Rejected(Rejection::Term { current: 2 });
    for (index, parts) in (5..).zip([ALL_FIRST, &[(2, 0), (0, 0), (1, 0)]]) {
        let batches = [(); 3].map(|()| vec![set(1, "new")]);
        assert_eq!(
            apply(&mut log, index, entry(batches, &[parts])).unwrap(),
            vec![moved.clone(); 3]
        );
        assert_eq!(values(&dir), UNCHANGED);
    }
    let batches = [(); 3].map(|()| vec![set(1, "new")]);
    apply(&mut log, 7, entry(batches, &[&[(0, 0), (1, 0)]])).unwrap();
    assert_eq!(values(&dir), ["new", "new", "a of 3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_after_a_crash_reaches_the_same_state() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    flush(&dir);
    let replies = apply(&mut log, 4, pipeline(1)).unwrap();
    let expected = checksum(&dir).await;
    drop(log);
    let dir = dir.crash();
    let mut log = open(&dir, GROUP);
    assert_eq!(values(&dir), UNCHANGED);
    assert_eq!(apply(&mut log, 4, pipeline(1)).unwrap(), replies);
    assert_eq!(checksum(&dir).await, expected);
}

#[tokio::test]
async fn missing_and_repeated_parts_halt_the_log() {
    for wrong in [(3, 0), (1, 1), (0, 0)] {
        let dir = TestDataDir::new();
        let mut log = three_partitions(&dir);
        let batches = [(); 3].map(|()| vec![set(1, "new")]);
        let error = apply(&mut log, 4, entry(batches, &[&[(0, 0), wrong]])).unwrap_err();
        assert!(error.to_string().contains("a commit in the log"), "{error}");
        assert_eq!(values(&dir), UNCHANGED);
    }
}
