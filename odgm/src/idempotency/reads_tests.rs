//! Stored outcomes have their time, and are deleted without a trace.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::wire::{Invoked, Tag};

use super::*;
use crate::commit::{Change, CommitOutcome, StoredResult};
use crate::messaging::apply::MessageTransaction;
use crate::state_machine::apply_batch;
use crate::storage::PageRange;
use crate::storage::records::{CommitBatch, CommitRecord};
use crate::testing::{TestDataDir, apply_at, commit};

const HOUR: u64 = 3_600_000;

fn call(invocation: &str) -> CommitRecord {
    let payload = Some(Bytes::from(vec![7; 1_000]));
    let result = Some(StoredResult::Invoked(Invoked {
        payload,
        ..Invoked::default()
    }));
    CommitRecord {
        invocation: invocation.into(),
        outcome: Some(CommitOutcome {
            retention_ms: HOUR,
            result,
            ..CommitOutcome::default()
        }),
        ignores_version: true,
        ..commit("o", Tag::default(), Change::Keep, &[])
    }
}

#[test]
fn outcome_has_its_time() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let index = 1;
    let entry = CommitBatch {
        commits: vec![call(&index.to_string())],
        now_ms: 5_000,
    };
    let mut messages = MessageTransaction::new(&*group, 1, index, 0);
    let (writes, _) = apply_batch(&*group, &mut messages, &entry, 1, index).unwrap();
    let mut batch = WriteBatch::default();
    group.put(&mut batch, &writes);
    group.db.write(batch).unwrap();
    group.publish_changes();
    let page = group
        .outcome_page(
            1,
            "o",
            PageRange {
                after: &[],
                items: 9,
                bytes: usize::MAX,
            },
        )
        .unwrap();
    let times: Vec<_> = page
        .items
        .iter()
        .map(|(_, outcome)| outcome.stored_ms)
        .collect();
    assert_eq!(times, [5_000]);
}

#[test]
fn expired_outcome_is_deleted_with_its_result() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    apply_at(&group, 1, &[call("a"), call("b")]);
    let expiring = group.expiring(9).unwrap();
    assert_eq!(expiring.len(), 2);
    assert_eq!(group.earliest_expiry_ms(), HOUR);
    let mut batch = WriteBatch::default();
    group.put(
        &mut batch,
        &expiring
            .into_iter()
            .map(StateWrite::DeleteOutcome)
            .collect::<Vec<_>>(),
    );
    group.db.write(batch).unwrap();
    group.publish_changes();
    assert_eq!(group.expiring(9).unwrap(), []);
    let outcomes = group
        .keys(&group.space().class_outcomes_prefix(1), usize::MAX)
        .unwrap();
    assert!(outcomes.is_empty());
    assert_eq!(group.earliest_expiry_ms(), u64::MAX);
}
