//! A shared log and the own log of a partition are closed, and a new log replaces them.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use openraft::EntryPayload;
use openraft::storage::RaftStateMachine as _;
use oprc_types::wire::Tag;
use tokio_util::sync::CancellationToken;

use super::entry_applier::{EntryApplier, GroupKind};
use super::log_codec::{decode_entry, encode_entry, log_id};
use super::shared_log_tests::{
    LOG, NEW_LOG, create, flush, numbers, open, send, three_partitions, value,
};
use super::state_checksum;
use super::types::{Command, RaftEntry, Reply};
use crate::commit::{Change, CommitReply, Rejection};
use crate::storage::MergedLog;
use crate::storage::records::{CommitBatch, LogIdRecord, MergePlan, MergeStep};
use crate::testing::{TestDataDir, commit, pairs};

/// A partition with a log of its own.
const OWN: u64 = 4;

/// Applies a command as it is read from the log.
fn apply(log: &mut EntryApplier, term: u64, index: u64, command: Command) -> Reply {
    let stored = encode_entry(&RaftEntry {
        log_id: log_id(LogIdRecord { term, index }),
        payload: EntryPayload::Normal(command),
    });
    log.apply_or_halt(&decode_entry(index, &stored.bytes.into()).unwrap())
        .unwrap()
}

fn step(new_log: u64, is_cancelled: bool) -> Command {
    let plan = MergePlan {
        new_log,
        logs: vec![OWN, LOG],
        voters: vec![5, 6, 7],
    };
    Command::Merge(Arc::new(MergeStep { plan, is_cancelled }))
}

fn put(object: &str) -> Command {
    let commits = vec![commit(
        object,
        Tag::default(),
        Change::Merge,
        &[("x", Some("own"))],
    )];
    Command::Commits(Arc::new(CommitBatch { commits, now_ms: 0 }))
}

/// The log of [`OWN`], with the object `a`. Its last entry is the first one.
fn own_log(dir: &TestDataDir) -> EntryApplier {
    let mut log = EntryApplier::open(
        &dir.group(OWN),
        GroupKind::Partition,
        &dir.poison,
        &Arc::default(),
    )
    .unwrap();
    apply(&mut log, 1, 1, put("a"));
    log
}

/// Both logs, closed. One has the higher term, and the other one the higher index.
fn closed_logs(dir: &TestDataDir) -> [EntryApplier; 2] {
    let mut shared = three_partitions(dir);
    let mut own = own_log(dir);
    apply(&mut shared, 1, 4, step(NEW_LOG, false));
    assert!(merged(dir).is_none(), "one log is still open");
    apply(&mut own, 3, 2, step(NEW_LOG, false));
    [shared, own]
}

fn merged(dir: &TestDataDir) -> Option<MergedLog> {
    MergedLog::replacing(&dir.store, LOG).unwrap()
}

fn is_rejected(replies: &[CommitReply]) -> bool {
    matches!(replies, [CommitReply::Rejected(Rejection::Term { .. })])
}

#[tokio::test(flavor = "multi_thread")]
async fn new_log_continues_after_the_highest_term_and_index() {
    let dir = TestDataDir::new();
    let [mut shared, mut own] = closed_logs(&dir);
    assert_eq!((numbers(&shared), numbers(&own)), (vec![], vec![]));
    assert!(is_rejected(&create(&mut shared, 5, &[1], "late")));
    assert!(
        matches!(apply(&mut own, 3, 3, put("late")), Reply::Commits(replies) if is_rejected(&replies))
    );
    drop((shared, own));
    merged(&dir).unwrap().create(&dir.store, &[]).unwrap();

    let dir = dir.crash();
    assert!(merged(&dir).is_none(), "the new log is created once");
    assert_eq!(dir.store.partitions.claimed_by(LOG), [0; 0]);
    let mut new = open(&dir, NEW_LOG);
    assert_eq!(numbers(&new), [1, 2, 3, OWN]);
    let (last, members) = new.applied_state().await.unwrap();
    assert_eq!(last, Some(log_id(LogIdRecord { term: 3, index: 4 })));
    assert_eq!(
        members.membership().voter_ids().collect::<Vec<_>>(),
        [5, 6, 7]
    );
    assert_eq!(value(&dir, 1, "a"), pairs(&[("x", "a of 1")]));
    assert_eq!(value(&dir, OWN, "a"), pairs(&[("x", "own")]));
    assert!(value(&dir, 1, "late").is_empty() && value(&dir, OWN, "late").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_create_the_same_state_whatever_followed_the_closing_entries() {
    let mut checksums = Vec::new();
    for is_ahead in [false, true] {
        let dir = TestDataDir::new();
        let [shared, mut own] = closed_logs(&dir);
        if is_ahead {
            apply(&mut own, 9, 9, step(NEW_LOG, false));
            let mut batch = rocksdb::WriteBatch::default();
            dir.group(OWN).put_verification(
                &mut batch,
                &crate::storage::records::VerificationRecord::default(),
            );
            dir.store.state.write(batch).unwrap();
        }
        drop((shared, own));
        merged(&dir).unwrap().create(&dir.store, &[]).unwrap();
        let new = dir.group(NEW_LOG);
        let checksum = state_checksum::compute(new.view(), CancellationToken::new()).await;
        checksums.push((checksum.unwrap(), new.applied().unwrap()));
    }
    assert_eq!(checksums[0], checksums[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn log_stays_closed_after_a_restart_and_in_a_snapshot() {
    let source = TestDataDir::new();
    drop(closed_logs(&source));
    flush(&source);
    let source = source.crash();
    assert!(is_rejected(&create(
        &mut open(&source, LOG),
        5,
        &[1],
        "late"
    )));
    let target = TestDataDir::new();
    let mut follower = three_partitions(&target);
    send(&source, &target, &mut follower).await.unwrap();
    assert!(is_rejected(&create(&mut follower, 6, &[1], "late")));
}

#[test]
fn only_the_cancellation_of_its_own_merge_opens_a_log() {
    let dir = TestDataDir::new();
    let [mut shared, _own] = closed_logs(&dir);
    apply(&mut shared, 1, 5, step(NEW_LOG + 1, true));
    assert!(numbers(&shared).is_empty());
    apply(&mut shared, 1, 6, step(NEW_LOG, true));
    assert_eq!(numbers(&shared), [1, 2, 3]);
    assert!(matches!(
        create(&mut shared, 7, &[1], "b")[..],
        [CommitReply::Committed(_)]
    ));
    apply(&mut shared, 1, 8, step(NEW_LOG + 1, false));
    assert!(
        merged(&dir).is_none(),
        "the logs are closed for different merges"
    );
}

#[test]
fn quarantine_passes_to_the_new_log() {
    let dir = TestDataDir::new();
    drop(closed_logs(&dir));
    let own = dir.group(OWN);
    own.begin_quarantine(own.space(), 1).unwrap();
    merged(&dir)
        .unwrap()
        .create(&dir.store, std::slice::from_ref(&own))
        .unwrap();
    assert_eq!(dir.group(NEW_LOG).quarantined_at(), Some(1));
    assert!(
        Arc::ptr_eq(&own, &dir.store.partitions.state(OWN).unwrap()),
        "readers follow the partition"
    );
}
