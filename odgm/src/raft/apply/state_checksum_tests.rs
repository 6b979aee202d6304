//! Replicas that have applied the same log have the same checksum, whatever else has happened to
//! them. Damage changes it.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use openraft::EntryPayload;
use openraft::storage::{RaftSnapshotBuilder as _, RaftStateMachine as _};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{Invoked, Tag};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rocksdb::WriteBatch;

use super::*;
use crate::objects::garbage_collector;
use crate::objects::reader::Reader;
use crate::raft::apply::entry_applier::EntryApplier;
use crate::raft::apply::shared_log_tests::{GROUP, checksum, install, open};
use crate::raft::log::log_id;
use crate::raft::types::RaftEntry;
use crate::records::{
    Change, Commit, CommitBatch, CommitOutcome, LogIdRecord, Message, OutgoingMessage,
    SMALL_BYTES_MAX, StoredResult,
};
use crate::storage::ReplicaState;
use crate::testing::{TestDataDir, commit, commits_to, id};

const PARTITION: PartitionId = PartitionId(1);
const ENTRIES: u64 = 120;

struct Replica {
    dir: TestDataDir,
    state: Arc<ReplicaState>,
    applier: EntryApplier,
}

impl Replica {
    fn open(dir: TestDataDir) -> Self {
        let state = dir.partition(GROUP, PARTITION);
        let applier = open(&dir, GROUP);
        Self {
            dir,
            state,
            applier,
        }
    }

    /// Restarts without the writes that were not flushed.
    fn crash(self) -> Self {
        let Self {
            dir,
            state,
            applier,
        } = self;
        drop((state, applier));
        Self::open(dir.crash())
    }

    async fn applied(&mut self) -> u64 {
        self.applier
            .applied_state()
            .await
            .unwrap()
            .0
            .map_or(0, |last| last.index)
    }

    async fn apply(&mut self, index: u64, commits: &CommitBatch) {
        let payload = EntryPayload::Normal(commits_to(PARTITION, commits.clone()).into());
        let entry = RaftEntry {
            log_id: log_id(LogIdRecord { term: 1, index }),
            payload,
        };
        self.applier
            .apply(futures::stream::iter([Ok((entry, None))]))
            .await
            .unwrap();
    }

    async fn install_snapshot_of(&mut self, other: &mut Self) {
        let built = other
            .applier
            .get_snapshot_builder()
            .await
            .build_snapshot()
            .await
            .unwrap();
        install(built, &self.dir, &mut self.applier).await;
    }

    async fn collect_garbage(&self) {
        let stop = CancellationToken::new();
        let state = self.state.clone();
        let states = move || vec![state.clone()];
        let collector = tokio::spawn(garbage_collector::run(Arc::default(), states, stop.clone()));
        while !self
            .state
            .keys(&self.state.space().orphans_prefix(), 1)
            .unwrap()
            .is_empty()
        {
            tokio::task::yield_now().await;
        }
        stop.cancel();
        collector.await.unwrap();
    }

    async fn checksum(&self) -> u64 {
        checksum(&self.dir).await
    }

    fn put(&self, key: &[u8], value: &[u8]) {
        let mut batch = WriteBatch::default();
        batch.put(key, value);
        self.state.db().write(batch).unwrap();
    }
}

/// A commit to one of a few objects, with an outcome and a message or timer. `reader` has the state
/// before it.
fn any_commit(rng: &mut StdRng, reader: &Reader, index: u64) -> Commit {
    let object = format!("o{}", rng.random_range(0..6));
    let base = reader
        .head(ClassId(1), &id(&object))
        .unwrap()
        .map_or(Tag::default(), |head| head.tag);
    let change = [
        Change::Merge,
        Change::Replace,
        Change::Delete,
        Change::Recreate,
    ][rng.random_range(0..4)];
    // Some objects are large, and leave garbage.
    let value = index
        .to_string()
        .repeat(index as usize % 2 * SMALL_BYTES_MAX + 1);
    let fields = ["x", "y", "z"].map(|key| (key, rng.random_bool(0.8).then_some(value.as_str())));
    let writes = if change == Change::Delete {
        &[][..]
    } else {
        &fields[..]
    };
    let payload = Some(vec![7; rng.random_range(0..600)].into());
    let result = Some(StoredResult::Invoked(Invoked {
        payload,
        ..Invoked::default()
    }));
    let retention_ms = rng.random_range(1_000..40_000);
    let message = Message {
        class: "C".into(),
        object: object.clone(),
        method: "m".into(),
        ..Message::default()
    };
    let due_ms = if rng.random_bool(0.5) {
        0
    } else {
        1_000 * (index + 50)
    };
    Commit {
        invocation: format!("i{index}"),
        outcome: Some(CommitOutcome {
            retention_ms,
            result,
            ..CommitOutcome::default()
        }),
        sends: vec![OutgoingMessage {
            message,
            to_partition: PartitionId(rng.random_range(1..3)),
            due_ms,
            key: None,
        }],
        ..commit(&object, base, change, writes)
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "merge: takes seconds of processor time"]
async fn replicas_with_different_histories_have_the_same_checksum() {
    let seed: u64 = rand::random();
    println!("seed {seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut steady = Replica::open(TestDataDir::new());
    let mut other = Replica::open(TestDataDir::new());
    let mut log = Vec::new();
    for index in 1..=ENTRIES {
        let reader = Reader::newest(steady.state.clone());
        let commits = vec![any_commit(&mut rng, &reader, index)];
        log.push(CommitBatch {
            commits,
            now_ms: 1_000 * index,
            expiry_lag_ms: 0,
        });
        steady.apply(index, &log[index as usize - 1]).await;
        match rng.random_range(0..12) {
            0 => other = other.crash(),
            1 => other.install_snapshot_of(&mut steady).await,
            2 => other.collect_garbage().await,
            3 => other
                .dir
                .store
                .state
                .flush_through(other.dir.store.state.sequence())
                .unwrap(),
            _ => {}
        }
        if rng.random_bool(0.3) || index == ENTRIES {
            for next in other.applied().await + 1..=index {
                other.apply(next, &log[next as usize - 1]).await;
            }
            assert_eq!(
                other.checksum().await,
                steady.checksum().await,
                "after entry {index}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_damaged_record_changes_the_checksum_unless_it_is_local() {
    let mut replica = Replica::open(TestDataDir::new());
    let rng = &mut StdRng::seed_from_u64(1);
    let reader = Reader::newest(replica.state.clone());
    let kept = Commit {
        object: "kept".into(),
        ..any_commit(rng, &reader, 1)
    };
    let kept = Commit {
        change: Change::Merge as i32,
        ..kept
    };
    let deleted = commit(
        "deleted",
        Tag::default(),
        Change::Merge,
        &[("x", Some(&"1".repeat(SMALL_BYTES_MAX)))],
    );
    replica
        .apply(
            1,
            &CommitBatch {
                commits: vec![kept, deleted],
                now_ms: 1,
                expiry_lag_ms: 0,
            },
        )
        .await;
    let base = reader
        .head(ClassId(1), &id("deleted"))
        .unwrap()
        .unwrap()
        .tag;
    let delete = commit("deleted", base, Change::Delete, &[]);
    replica
        .apply(
            2,
            &CommitBatch {
                commits: vec![delete],
                now_ms: 2,
                expiry_lag_ms: 0,
            },
        )
        .await;

    let before = replica.checksum().await;
    let space = replica.state.space();
    let keys = |class| {
        replica
            .state
            .keys(&space.class_prefix(class), usize::MAX)
            .unwrap()
    };
    let applied = replica.dir.state(GROUP).space().applied_state();
    let keys = [vec![applied.clone()], keys(ClassId::NONE), keys(ClassId(1))].concat();
    let mut local = 0;
    for key in &keys {
        let parsed = StateKey::parse(key).map(|(_, parsed)| parsed);
        let value = replica.state.db().get(key).unwrap().unwrap().to_vec();
        let damaged = match value.split_last() {
            Some((last, rest)) => [rest, &[last ^ 1]].concat(),
            None => vec![0],
        };
        replica.put(key, &damaged);
        let is_local = match &parsed {
            Some(StateKey::Orphan { .. }) => true,
            Some(StateKey::Field { object, .. }) => object == "deleted",
            _ => *key == applied,
        };
        assert_eq!(replica.checksum().await == before, is_local, "{parsed:?}");
        replica.put(key, &value);
        local += usize::from(is_local);
    }
    assert!(
        local == 3 && keys.len() > 10,
        "{local} of {} records are local",
        keys.len()
    );
    assert_eq!(replica.checksum().await, before);
    replica.put(&space.head(ClassId(1), "other"), &[]);
    assert_ne!(replica.checksum().await, before, "a record was added");
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_computation_has_no_checksum() {
    let replica = Replica::open(TestDataDir::new());
    let stop = CancellationToken::new();
    stop.cancel();
    assert!(matches!(
        compute(replica.state.view(), stop).await,
        Ok(None)
    ));
}

#[test]
fn checksum_of_records_never_changes() {
    let mut checksum = StateChecksum::default();
    for (key, value) in [("a", "1"), ("b", "22")] {
        checksum.add(&Pair {
            key: key.into(),
            value: value.into(),
        });
    }
    assert_eq!(checksum.hash.digest(), 0x89fd_ca17_fb81_d5b0);
}
