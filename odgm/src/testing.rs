//! Shared parts of unit tests: temporary data directories, and commits that are applied without
//! Raft.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;
use std::{fs, io};

use bytes::Bytes;
use oprc_types::id::{ClassId, GroupId, ObjectId, PartitionId};
use oprc_types::wire::{FieldWrite, Tag};
use prost::Message as _;
use rocksdb::WriteBatch;
use tempfile::TempDir;

use crate::config::OdgmConfig;
use crate::error::OdgmError;
use crate::messaging::{MessageStore, MessageTransaction, Messages, Record, Records};
use crate::objects::field_range::FieldRange;
use crate::objects::reader::Reader;
use crate::records::{
    AppliedRecord, Change, Commit, CommitBatch, CommitReply, GroupPartitions, LogIdRecord,
    PartitionCommits, SharedCommits, SharedOperation,
};
use crate::state_machine::{apply_batch, put_writes};
use crate::storage::failure_latch::Poison;
use crate::storage::key_layout::StateId;
use crate::storage::log_writer::{CheckpointLimits, LogWriter};
use crate::storage::{ReplicaState, Store, put_generation};

/// Lets a test without a runtime read a page or a count.
pub(crate) trait Finish: Future + Sized {
    fn finish(self) -> Self::Output {
        futures::executor::block_on(self)
    }
}

impl<F: Future> Finish for F {}

/// An open data directory, deleted when it is dropped.
pub(crate) struct TestDataDir {
    pub(crate) poison: Poison,
    pub(crate) writer: LogWriter,
    pub(crate) store: Arc<Store>,
    dir: TempDir,
}

impl TestDataDir {
    pub(crate) fn new() -> Self {
        Self::open(tempfile::tempdir().unwrap(), None)
    }

    /// With a disk whose space is never low, whatever the machine has.
    pub(crate) fn without_reserve() -> Self {
        Self::open(tempfile::tempdir().unwrap(), Some(0))
    }

    /// With a disk that has no space for new data.
    pub(crate) fn full() -> Self {
        Self::open(tempfile::tempdir().unwrap(), Some(u64::MAX))
    }

    fn open(dir: TempDir, disk_reserve_bytes: Option<u64>) -> Self {
        let poison = Poison::new();
        let config = OdgmConfig {
            disk_reserve_bytes,
            ..OdgmConfig::new(dir.path())
        };
        let store = Arc::new(Store::open(&config, &poison).unwrap());
        let never = CheckpointLimits {
            bytes: u64::MAX,
            entries: u64::MAX,
        };
        let writer = LogWriter::start(store.log.clone(), poison.clone(), never).unwrap();
        Self {
            poison,
            writer,
            store,
            dir,
        }
    }

    /// Opens a copy of the files as a crash would leave them now. (Closing the database would flush
    /// its memory.)
    pub(crate) fn crash(self) -> Self {
        Self::open(copy_dir(self.dir.path()), None)
    }

    /// Opens the state of the only partition of a group. A new group gets it without an entry, so
    /// call this before the group is opened.
    pub(crate) fn partition(&self, group: GroupId, partition: PartitionId) -> Arc<ReplicaState> {
        let partitions = &self.store.partitions;
        if !partitions.contains(partition) {
            assert!(partitions.claim(group, &[partition]));
            let users = GroupPartitions {
                numbers: vec![partition],
                last_split: None,
            };
            let mut batch = WriteBatch::default();
            batch.put(
                self.state(group).space().group_partitions(),
                users.encode_to_vec(),
            );
            put_generation(&mut batch, self.state(partition).space(), group);
            self.store.state.write(batch).unwrap();
        }
        partitions.state(partition).unwrap()
    }

    /// Opens the state of a partition or Raft group.
    pub(crate) fn state(&self, id: impl Into<StateId>) -> Arc<ReplicaState> {
        Arc::new(ReplicaState::open(&self.store.state, id).unwrap())
    }
}

impl Drop for TestDataDir {
    fn drop(&mut self) {
        self.writer.stop();
    }
}

/// Copies a directory. If a file changes meanwhile, starts again, so that the copy is consistent.
pub(crate) fn copy_dir(from: &Path) -> TempDir {
    loop {
        let to = tempfile::tempdir().unwrap();
        let before = copy(from, None);
        let copied = copy(from, Some(to.path()));
        let after = copy(from, None);
        match (before, copied, after) {
            (Ok(before), Ok(_), Ok(after)) if before == after => return to,
            _ => std::thread::yield_now(),
        }
    }
}

/// Returns length and modification time of each file. Copies the files if `to` is set.
fn copy(from: &Path, to: Option<&Path>) -> io::Result<BTreeMap<PathBuf, (u64, SystemTime)>> {
    let mut files = BTreeMap::new();
    if let Some(to) = to {
        fs::create_dir_all(to)?;
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let path = entry.path();
        let target = to.map(|to| to.join(entry.file_name()));
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            files.extend(copy(&path, target.as_deref())?);
        } else {
            if let Some(target) = target {
                fs::copy(&path, target)?;
            }
            files.insert(path, (metadata.len(), metadata.modified()?));
        }
    }
    Ok(files)
}

/// A partition without messages.
pub(crate) struct NoMessages;

impl MessageStore for NoMessages {
    fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, OdgmError> {
        Ok(None)
    }

    fn scan(&self, _: &[u8], _: &[u8], _: usize) -> Result<Records, OdgmError> {
        Ok(Vec::new())
    }

    fn first(&self, _: Range<&[u8]>) -> Result<Option<Record>, OdgmError> {
        Ok(None)
    }

    fn is_object_locked(&self, _: ClassId, _: &str) -> Result<bool, OdgmError> {
        Ok(false)
    }
}

/// A commit to class 1, in term 1 and with revision 1.
pub(crate) fn commit(
    object: &str,
    base: Tag,
    change: Change,
    writes: &[(&str, Option<&str>)],
) -> Commit {
    let write = |(key, value): &(&str, Option<&str>)| FieldWrite {
        key: (*key).to_owned(),
        value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
    };
    Commit {
        term: 1,
        class: ClassId(1),
        revision: 1,
        object: object.to_owned(),
        base,
        change: change as i32,
        writes: writes.iter().map(write).collect(),
        invocation: "test".into(),
        ..Commit::default()
    }
}

/// The content of an entry with commits to one partition.
pub(crate) fn commits_to(partition: PartitionId, batch: CommitBatch) -> SharedOperation {
    SharedOperation::Commits(SharedCommits {
        partitions: vec![PartitionCommits {
            partition,
            batch,
            commands: Vec::new(),
        }],
        ..SharedCommits::default()
    })
}

/// Applies commits as the entry at `index` of term 1.
pub(crate) fn apply_at(state: &ReplicaState, index: u64, commits: &[Commit]) -> Vec<CommitReply> {
    apply_after(state, 0, index, commits)
}

/// The same, with numbers of events above `events_after`.
pub(crate) fn apply_after(
    state: &ReplicaState,
    events_after: u64,
    index: u64,
    commits: &[Commit],
) -> Vec<CommitReply> {
    apply_entry(state, events_after, index, 0, commits)
}

/// The same as [`apply_at`], at a time of the leader.
pub(crate) fn apply_timed(
    state: &ReplicaState,
    index: u64,
    now_ms: u64,
    commits: &[Commit],
) -> Vec<CommitReply> {
    apply_entry(state, 0, index, now_ms, commits)
}

fn apply_entry(
    state: &ReplicaState,
    events_after: u64,
    index: u64,
    now_ms: u64,
    commits: &[Commit],
) -> Vec<CommitReply> {
    let entry = CommitBatch {
        commits: commits.to_vec(),
        now_ms,
        expiry_lag_ms: 0,
    };
    let mut messages = MessageTransaction::new(state, state.space().partition(), index, now_ms);
    let (writes, replies) = apply_batch(state, &mut messages, &entry, 1, index).unwrap();
    let mut batch = WriteBatch::default();
    put_writes(state, &mut batch, &writes).unwrap();
    let mut events = crate::events::EventWriter::open(state).unwrap();
    let appended = writes
        .iter()
        .filter_map(crate::state_machine::StateWrite::event);
    events.append(state, &mut batch, events_after, appended);
    Messages(state).put(&mut batch, messages);
    let last_applied = Some(LogIdRecord { term: 1, index });
    state
        .write(
            batch,
            &AppliedRecord {
                last_applied,
                ..AppliedRecord::default()
            },
        )
        .unwrap();
    events.publish(state);
    replies
}

/// Applies one commit, which must be accepted. Returns the object's new version; the default if it
/// does not exist.
pub(crate) fn applied(state: &ReplicaState, index: u64, commit: Commit) -> Tag {
    match apply_at(state, index, &[commit])[..] {
        [CommitReply::Committed(tag)] => tag.unwrap_or_default(),
        ref other => panic!("{other:?}"),
    }
}

pub(crate) fn id(text: &str) -> ObjectId {
    ObjectId::parse(text).unwrap()
}

/// All fields of an object of class 1 as text; empty if it does not exist.
pub(crate) fn fields(reader: &Reader, object: &str) -> Vec<(String, String)> {
    let Some(head) = reader.head(ClassId(1), &id(object)).unwrap() else {
        return Vec::new();
    };
    let (fields, more) = reader
        .fields(
            ClassId(1),
            &id(object),
            &head,
            FieldRange::first(1000, 1 << 20),
        )
        .unwrap();
    assert!(!more);
    fields
        .into_iter()
        .map(|field| (field.key, String::from_utf8(field.value.to_vec()).unwrap()))
        .collect()
}

pub(crate) fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect()
}

/// Applies one entry that changes a partition's messages.
pub(crate) fn message_entry(
    state: &ReplicaState,
    index: u64,
    now_ms: u64,
    change: impl FnOnce(&mut MessageTransaction<'_>),
) {
    let mut messages = MessageTransaction::new(state, state.space().partition(), index, now_ms);
    change(&mut messages);
    let mut batch = WriteBatch::default();
    Messages(state).put(&mut batch, messages);
    state
        .write(
            batch,
            &AppliedRecord {
                ..AppliedRecord::default()
            },
        )
        .unwrap();
}
