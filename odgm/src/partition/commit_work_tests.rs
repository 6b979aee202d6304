//! The work that commits count with.

#![allow(clippy::unwrap_used)]

use oprc_types::id::PartitionId;
use oprc_types::wire::Tag;

use super::*;
use crate::testing::{TestDataDir, applied, commit};
use crate::{BeginLock, NewInputs};

#[test]
fn commit_counts_with_the_object_lock_of_its_object() {
    const BYTES: usize = 5_000;
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let with_lock = |lock_change| Commit {
        lock_change,
        ..commit("o", Tag::default(), Change::Keep, &[])
    };
    let begin = BeginLock {
        id: 1,
        turn: vec![0; BYTES].into(),
        ..BeginLock::default()
    };
    applied(&state, 1, with_lock(Some(LockChange::Begin(begin))));
    let work = |lock_change| work_bytes(&state, &with_lock(lock_change)).unwrap();
    let inputs = LockChange::AddInputs(NewInputs::default());
    assert_eq!(work(Some(inputs)), work(None) + BYTES);
}
