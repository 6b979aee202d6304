//! A log and a state that do not belong together are rejected.

#![allow(clippy::unwrap_used)]

use oprc_types::id::GroupId;
use oprc_types::version::ClusterVersion;

use super::*;
use crate::records::VoteRecord;
use crate::storage::StoredEntry;
use crate::storage::log_writer::LogOp;
use crate::testing::TestDataDir;

/// A log of entries `first..end`, purged up to `purged`.
async fn log(dir: &TestDataDir, entries: std::ops::Range<u64>, purged: Option<u64>) -> GroupLog {
    let encode = |index| StoredEntry {
        index,
        bytes: vec![ClusterVersion::OLDEST.0 as u8, 0, 0, 0, 0, 0, 0, 0, 0, 1].into(),
    };
    let encoded = entries.map(encode).collect();
    dir.writer
        .write(GroupId(1), LogOp::Append(encoded))
        .await
        .unwrap();
    if let Some(index) = purged {
        let last = LogIdRecord { term: 1, index };
        dir.writer
            .write(GroupId(1), LogOp::Purge(0..index + 1, last))
            .await
            .unwrap();
    }
    GroupLog::open(&dir.store.log, &dir.writer, &dir.poison, GroupId(1)).unwrap()
}

fn state(applied: Option<u64>, from_snapshot: bool) -> AppliedRecord {
    let last_applied = applied.map(|index| LogIdRecord { term: 1, index });
    AppliedRecord {
        last_applied,
        from_snapshot,
        ..AppliedRecord::default()
    }
}

#[tokio::test]
async fn matching_log_and_state_are_accepted() {
    let cases = [
        (0..0, None, None, false),
        (0..5, None, None, false),
        (0..5, None, Some(2), false),
        (0..5, None, Some(4), false),
        (0..5, Some(2), Some(2), false),
        (0..5, Some(2), Some(4), false),
        (0..5, Some(4), Some(4), false),
        // killed after a snapshot was installed and before the log was purged
        (0..5, None, Some(9), true),
        (0..0, Some(9), Some(9), true),
    ];
    for (entries, purged, applied, from_snapshot) in cases {
        let dir = TestDataDir::new();
        let log = log(&dir, entries.clone(), purged).await;
        let checked = log.check(&state(applied, from_snapshot));
        assert!(
            checked.is_ok(),
            "{entries:?} {purged:?} {applied:?} {from_snapshot}: {checked:?}"
        );
    }
}

#[tokio::test]
async fn state_may_be_ahead_of_the_log_if_other_replicas_have_committed_the_entries() {
    for (nodes, term, is_accepted) in [
        (vec![1, 2, 3], 1, true),
        (vec![1, 2, 3], 0, false),
        (vec![1], 1, false),
    ] {
        let dir = TestDataDir::new();
        let vote = VoteRecord {
            term,
            ..VoteRecord::default()
        };
        dir.writer
            .write(GroupId(1), LogOp::Vote(vote))
            .await
            .unwrap();
        let mut state = state(Some(5), false);
        state.membership.get_or_insert_default().nodes = nodes;
        assert_eq!(
            log(&dir, 0..5, None).await.check(&state).is_ok(),
            is_accepted
        );
    }
}

#[tokio::test]
async fn log_or_state_with_missing_entries_is_rejected() {
    let cases = [
        (
            0..5,
            None,
            Some(5),
            " is applied, but the log ends with entry",
        ),
        (0..0, None, Some(0), "the log ends with no entry"),
        (
            0..5,
            Some(2),
            None,
            "no entry is applied, but the log is purged up to",
        ),
        (0..5, Some(4), Some(3), "the log is purged up to"),
        (
            3..5,
            None,
            None,
            "the log begins with entry 3, but entry 0 is to be applied next",
        ),
        (
            3..5,
            None,
            Some(1),
            "the log begins with entry 3, but entry 2 is to be applied next",
        ),
    ];
    for (entries, purged, applied, detail) in cases {
        let dir = TestDataDir::new();
        let log = log(&dir, entries.clone(), purged).await;
        let error = log.check(&state(applied, false)).unwrap_err().to_string();
        assert!(
            error.contains("raft group 1") && error.contains(detail),
            "{entries:?} {purged:?} {applied:?}: {error}"
        );
        assert!(error.contains("restore"), "{error}");
    }
}

#[tokio::test]
async fn entries_are_read_from_the_disk_and_then_from_the_cache() {
    const CACHED_BYTES: usize = 100;
    let dir = TestDataDir::new();
    let log = log(&dir, 0..1, None).await;
    let mut cached = log.read(0, 1, usize::MAX).unwrap().remove(0);
    cached.log_id.index = 1;
    log.memory.lock().last = Some(cached.log_id);
    log.memory.lock().cache.push(cached, CACHED_BYTES);
    let count = |start, bytes_max| log.read(start, 2, bytes_max).unwrap().len();
    assert_eq!(count(0, usize::MAX), 1);
    assert_eq!(count(1, 1), 1);
}
