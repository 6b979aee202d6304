//! An entry reads a bounded part of the stored results, and later entries do not repeat these reads.

#![allow(clippy::unwrap_used)]

use super::RESULT_OVERHEAD_BYTES;
use super::bounds::NESTED_RESULT_MS_MIN;
use super::model::RESULT_SEARCHES;
use super::result_drops::{DROPPED_MAX, READ_BYTES_MAX};
use super::tests::{HOUR, MINUTE, call, small};
use crate::commit::StoredResult;
use crate::state_machine::test_model::Model;
use crate::storage::records::{CommitBatch, CommitRecord};

/// The size of a result with a payload of 1,000 bytes.
const RESULT_BYTES: u64 = 1_000 + 6 + RESULT_OVERHEAD_BYTES;

/// A partition with one class, and its log.
struct Log {
    model: Model,
    index: u64,
    now_ms: u64,
}

impl Log {
    /// Stores `calls`, and then shrinks the share of the class to `share_bytes`, as the results of other classes would.
    fn with_share(calls: &[CommitRecord], share_bytes: u64) -> Self {
        let mut log = Self {
            model: small(1 << 20, 1 << 30, 1 << 30),
            index: 0,
            now_ms: 0,
        };
        for entry in calls.chunks(100) {
            log.searches(entry);
        }
        let bounds = &mut log.model.calls.bounds;
        bounds.long_results.bytes = share_bytes + share_bytes.div_ceil(4);
        bounds.nested_results = bounds.long_results;
        log
    }

    /// Applies an entry. Returns how often it has searched for a result.
    fn searches(&mut self, commits: &[CommitRecord]) -> usize {
        let batch = CommitBatch {
            commits: commits.to_vec(),
            now_ms: self.now_ms,
        };
        self.index += 1;
        RESULT_SEARCHES.set(0);
        self.model.apply_batch(&batch, self.index);
        RESULT_SEARCHES.get()
    }

    fn has_result(&self, id: &str) -> bool {
        let stored = self.model.calls.outcome(1, "o", id);
        stored.is_some_and(|stored| matches!(stored.outcome.result, Some(StoredResult::Invoked(_))))
    }
}

fn calls(count: usize, payload_bytes: usize) -> Vec<CommitRecord> {
    (0..count)
        .map(|id| call(1, &id.to_string(), HOUR, payload_bytes))
        .collect()
}

fn keyed(id: &str) -> CommitRecord {
    call(1, id, HOUR, 1_000)
}

fn nested(id: &str, retention_ms: u64) -> CommitRecord {
    let mut nested = call(1, id, retention_ms, 1_000);
    nested.outcome.as_mut().unwrap().is_nested = true;
    nested
}

#[test]
fn next_entry_continues_drops_that_were_not_enough() {
    for missing in [0, 1] {
        let mut log = Log::with_share(&calls(DROPPED_MAX + missing, 1_000), RESULT_BYTES);
        assert_eq!(log.searches(&[keyed("a"), keyed("b")]), DROPPED_MAX);
        assert_eq!(log.has_result("a"), missing == 0);
        assert_eq!(log.searches(&[keyed("c")]), 1);
        assert!(log.has_result("c"));
    }
}

#[test]
fn entry_reads_a_limited_size_of_results() {
    // With its overhead, a result has a little more than this part of the limit.
    let payload_bytes = READ_BYTES_MAX as usize / 32;
    for (count, has_room) in [(32, true), (33, false)] {
        let mut log = Log::with_share(&calls(count, payload_bytes), RESULT_BYTES);
        assert_eq!(log.searches(&[keyed("a")]), 32);
        assert_eq!(log.has_result("a"), has_room);
    }
}

#[test]
fn entry_searches_once_past_the_last_result() {
    let mut log = Log::with_share(&[], RESULT_BYTES);
    assert_eq!(log.searches(&calls(9, 1_000)), 1);
}

#[test]
fn kept_result_is_not_read_again_until_it_can_be_dropped() {
    let stored = [
        nested("expires", MINUTE),
        call(1, "between", HOUR, 1),
        nested("kept", HOUR),
    ];
    let mut log = Log::with_share(&stored, RESULT_BYTES);
    log.now_ms = MINUTE;
    assert_eq!(log.searches(&[nested("a", HOUR), nested("b", HOUR)]), 2);
    let (share, number) = *log.model.calls.results.keys().next().unwrap();
    assert_eq!(log.model.calls.classes[&share].dropped_through, number - 1);
    log.now_ms = NESTED_RESULT_MS_MIN - 1;
    assert_eq!(log.searches(&[nested("a", HOUR)]), 0);
    assert!(log.has_result("kept") && !log.has_result("a"));
    log.now_ms = NESTED_RESULT_MS_MIN;
    assert_eq!(log.searches(&[nested("a", HOUR)]), 1);
    assert!(!log.has_result("kept") && log.has_result("a"));
}
