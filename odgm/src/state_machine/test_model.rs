//! The state of a partition in maps, to which tests apply commits.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::Tag;

use super::batch_applier::BatchApplier;
use super::cross_partition::apply_cross_partition;
use super::state_write::StateWrite;
use crate::error::OdgmError;
use crate::events::StoredEvent;
use crate::idempotency::{Bucket, OutcomeWrite, RetainedOutcomes};
use crate::index::rows::RowWrite;
use crate::locks::{LockWrite, ObjectLocks};
use crate::messaging::MessageTransaction;
use crate::objects::CommittedState;
use crate::objects::apply::EntryObject;
use crate::records::{
    ClassIndexes, ClassUsage, Commit, CommitBatch, CommitPart, CommitReply, CrossPartitionCommit,
    LockHeader, LockTotals, ObjectLock, ObjectRecord, ReadyKey, SIZE_PREFIX, StoredOutcome,
    StoredOutcomeRecord, is_entry_of,
};
use crate::testing::NoMessages;

/// Applies all commits of a batch. Returns all writes, and one reply for each commit. Changes of
/// messages are added to `messages`.
pub(crate) fn apply_batch<'s, 'a>(
    committed: &'s (impl CommittedState + RetainedOutcomes + ObjectLocks),
    messages: &mut MessageTransaction<'s>,
    batch: &'a CommitBatch,
    term: u64,
    index: u64,
) -> Result<(Vec<StateWrite<'a>>, Vec<CommitReply>), OdgmError> {
    let begun = std::mem::replace(
        messages,
        MessageTransaction::new(&NoMessages, PartitionId(1), index, 0),
    );
    let applied = BatchApplier::new(committed, begun, batch, term, index)?.finish()?;
    *messages = applied.messages;
    Ok((applied.writes, applied.replies))
}

/// A partition's state in maps.
#[derive(Default, Debug, Clone, PartialEq)]
pub(crate) struct Model {
    pub(crate) heads: BTreeMap<(ClassId, String), ObjectRecord>,
    fields: BTreeMap<(ClassId, String, u64, String), Vec<u8>>,
    pub(crate) revisions: BTreeMap<ClassId, u64>,
    pub(super) orphans: Vec<u64>,
    pub(crate) calls: StoredCalls,
    pub(crate) usage: BTreeMap<ClassId, ClassUsage>,
    events: Vec<StoredEvent>,
    pub(crate) locks: BTreeMap<(ClassId, String), ObjectLock>,
    pub(crate) inputs: BTreeMap<(ClassId, String, u32), Vec<u8>>,
    /// Those of each class.
    pub(crate) indexes: Arc<ClassIndexes>,
    /// Index, values and object.
    pub(crate) index_rows: BTreeSet<(u64, Vec<u8>, String)>,
    /// The version in the last row of each index and object.
    pub(crate) row_tags: BTreeMap<(u64, String), Option<Tag>>,
}

impl ObjectLocks for Model {
    fn object_lock(&self, class: ClassId, object: &str) -> Result<Option<ObjectLock>, OdgmError> {
        Ok(self.locks.get(&(class, object.to_owned())).cloned())
    }

    fn lock_header(&self, class: ClassId, object: &str) -> Option<LockHeader> {
        self.locks
            .get(&(class, object.to_owned()))
            .map(LockHeader::of)
    }

    fn is_message_locked(&self, key: ReadyKey) -> bool {
        self.locks.values().any(|lock| lock.message == Some(key))
    }

    fn lock_totals(&self, class: Option<ClassId>) -> LockTotals {
        let mut totals = LockTotals::default();
        for ((of, _), lock) in &self.locks {
            if class.is_none_or(|class| class == *of) {
                totals.replace(None, Some(lock.bytes));
            }
        }
        totals
    }
}

impl CommittedState for Model {
    fn object(&self, class: ClassId, object: &str) -> Result<Option<ObjectRecord>, OdgmError> {
        Ok(self.heads.get(&(class, object.to_owned())).cloned())
    }

    fn class_revision(&self, class: ClassId) -> Result<u64, OdgmError> {
        Ok(self.revisions.get(&class).copied().unwrap_or(0))
    }

    fn stored_outcome(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        Ok(self.calls.outcome(class, object, invocation))
    }

    fn read_field<R>(
        &self,
        class: ClassId,
        object: &str,
        field_generation: u64,
        key: &str,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, OdgmError> {
        if let Some(record) = self.object(class, object)?
            && record.has_fields_of(field_generation)
        {
            return Ok(read(record.field(key)));
        }
        let key = (class, object.to_owned(), field_generation, key.to_owned());
        Ok(read(self.fields.get(&key).map(Vec::as_slice)))
    }

    fn indexes(&self, _: ClassId) -> Result<Arc<ClassIndexes>, OdgmError> {
        Ok(self.indexes.clone())
    }
}

/// The stored outcomes of a partition.
#[derive(Default, Debug, Clone, PartialEq)]
pub(crate) struct StoredCalls {
    pub(crate) outcomes: BTreeMap<(ClassId, String, String), StoredOutcomeRecord>,
    pub(crate) buckets: BTreeMap<Bucket, ClassUsage>,
    pub(crate) clock_ms: u64,
}

impl StoredCalls {
    /// The outcome that a retry gets.
    pub(crate) fn outcome(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Option<StoredOutcome> {
        let key = (class, object.to_owned(), invocation.to_owned());
        self.outcomes.get(&key).cloned().map(StoredOutcome::from)
    }

    /// Stores a write that concerns outcomes, and ignores others.
    fn store(&mut self, write: &OutcomeWrite<'_>) {
        match *write {
            OutcomeWrite::Store {
                class,
                object,
                invocation,
                outcome,
                tag,
                expires_ms,
                number,
            } => {
                let key = (class, object.to_owned(), invocation.to_owned());
                let record = StoredOutcomeRecord {
                    expires_ms,
                    outcome: outcome.clone(),
                    tag,
                    commit: number,
                };
                assert!(self.outcomes.insert(key, record).is_none());
            }
            OutcomeWrite::SuspendPacks => {}
            OutcomeWrite::SetClock(now_ms) => {
                self.clock_ms = now_ms;
                self.outcomes
                    .retain(|_, record| record.expires_ms >= now_ms);
            }
            OutcomeWrite::AddToBucket(bucket, usage) => {
                let sum = self.buckets.entry(bucket).or_default();
                *sum = sum.plus(usage);
            }
            OutcomeWrite::DeleteBucket(bucket, _) => {
                self.buckets.remove(&bucket).unwrap();
            }
        }
    }
}

impl RetainedOutcomes for Model {
    fn outcome_clock_ms(&self) -> Result<u64, OdgmError> {
        Ok(self.calls.clock_ms)
    }

    fn due_buckets(&self, now_ms: u64) -> Result<Vec<(Bucket, ClassUsage)>, OdgmError> {
        let all = self.calls.buckets.clone().into_iter();
        Ok(all.filter(|(bucket, _)| bucket.at_ms <= now_ms).collect())
    }
}

impl Model {
    pub(crate) fn with_indexes(indexes: ClassIndexes) -> Self {
        Self {
            indexes: Arc::new(indexes),
            ..Self::default()
        }
    }

    pub(crate) fn store(&mut self, writes: Vec<StateWrite<'_>>) {
        for write in writes {
            match write {
                StateWrite::Object(object) => self.store_object(object),
                StateWrite::Lock(write) => self.store_lock(*write),
                StateWrite::AppendEvent(event) => self.events.push(event),
                StateWrite::IndexRow(RowWrite {
                    index,
                    object,
                    old,
                    new,
                    tag,
                    ..
                }) => {
                    self.row_tags.insert((index, object.to_owned()), tag);
                    let row = |values| (index, values, object.to_owned());
                    assert!(old.is_none_or(|old| self.index_rows.remove(&row(old))));
                    assert!(new.is_none_or(|new| self.index_rows.insert(row(new))));
                }
                StateWrite::SetClassRevision { class, revision } => {
                    self.revisions.insert(class, revision);
                }
                StateWrite::Outcome(write) => {
                    if let Some((class, change)) = write.usage() {
                        self.add_usage(class, change);
                    }
                    self.calls.store(&write);
                }
            }
        }
    }

    fn store_object(&mut self, object: EntryObject<'_>) {
        let class = object.class;
        let id = object.id.to_owned();
        self.add_usage(class, ClassUsage::of_objects(object.added_bytes()));
        self.orphans.extend(object.orphan());
        let Some(record) = object.record else {
            self.heads.remove(&(class, id));
            return;
        };
        self.fields.retain(|(of, other, generation, key), _| {
            (*of, other, *generation) != (class, &id, record.head.field_generation)
                || !is_entry_of(&object.cleared, key)
        });
        for (key, value) in object.fields {
            let key = (class, id.clone(), record.head.field_generation, key.into());
            match value {
                Some(value) => self.fields.insert(key, value.into()),
                None => self.fields.remove(&key),
            };
        }
        self.heads.insert((class, id), record);
    }

    fn store_lock(&mut self, write: LockWrite<'_>) {
        let id = (write.class, write.object.to_owned());
        let input = |number| (write.class, write.object.to_owned(), number);
        assert_eq!(self.locks.remove(&id), write.before);
        if let Some(lock) = write.after {
            self.inputs.extend(
                write
                    .inputs
                    .map(|new| (input(lock.inputs - 1), new.to_vec())),
            );
            self.locks.insert(id, lock);
        } else {
            for number in 0..write.before.unwrap().inputs {
                self.inputs.remove(&input(number)).unwrap();
            }
        }
    }

    fn add_usage(&mut self, class: ClassId, change: ClassUsage) {
        let usage = self.usage.entry(class).or_default();
        *usage = usage.plus(change);
        self.usage.retain(|_, usage| !usage.is_zero());
    }

    pub(crate) fn apply(&mut self, commits: &[Commit], index: u64) -> Vec<CommitReply> {
        self.apply_at(commits, index, 0)
    }

    pub(crate) fn apply_at(
        &mut self,
        commits: &[Commit],
        index: u64,
        now_ms: u64,
    ) -> Vec<CommitReply> {
        self.apply_batch(
            &CommitBatch {
                commits: commits.to_vec(),
                now_ms,
                expiry_lag_ms: 0,
            },
            index,
        )
    }

    pub(crate) fn apply_batch(&mut self, batch: &CommitBatch, index: u64) -> Vec<CommitReply> {
        let before = self.clone();
        let mut messages =
            MessageTransaction::new(&NoMessages, PartitionId(1), index, batch.now_ms);
        let (writes, replies) = apply_batch(&before, &mut messages, batch, 1, index).unwrap();
        self.store(writes);
        replies
    }

    /// Applies commits that take effect together. Returns the reply of the first one.
    pub(crate) fn apply_together(&mut self, commits: &[Commit], index: u64) -> CommitReply {
        let batch = CommitBatch {
            commits: commits.to_vec(),
            ..CommitBatch::default()
        };
        let (writes, mut replies) = self.decide_together(&batch, &[commits.len()], 1, index);
        self.store(writes);
        replies.remove(0)
    }

    /// The writes and replies of an entry that begins with bundles of these sizes. The commits of a
    /// bundle take effect together.
    pub(super) fn decide_together<'a>(
        &self,
        batch: &'a CommitBatch,
        sizes: &[usize],
        term: u64,
        index: u64,
    ) -> (Vec<StateWrite<'a>>, Vec<CommitReply>) {
        let messages = MessageTransaction::new(&NoMessages, PartitionId(1), index, batch.now_ms);
        let applier = BatchApplier::new(self, messages, batch, term, index).unwrap();
        let mut batches = [Some(applier)];
        let mut part = CommitPart::default();
        for size in sizes {
            part.first += part.count;
            part.count = *size as u32;
            let bundle = CrossPartitionCommit { parts: vec![part] };
            let unused = CommitReply::Committed(None);
            apply_cross_partition(&mut batches, &bundle, &unused).unwrap();
        }
        let only = batches[0].take().unwrap().finish().unwrap();
        (only.writes, only.replies)
    }

    /// The fields that a reader sees.
    pub(crate) fn fields(&self, object: &str) -> Vec<(String, String)> {
        let Some(record) = self.heads.get(&(ClassId(1), object.to_owned())) else {
            return Vec::new();
        };
        let current = self
            .fields
            .iter()
            .filter(|((_, id, field_generation, _), _)| {
                id == object && *field_generation == record.head.field_generation
            });
        current
            .map(|((.., key), value)| (key.as_str(), value.as_slice()))
            .filter(|(key, _)| !key.starts_with(SIZE_PREFIX))
            .chain(record.fields())
            .map(|(key, value)| (key.to_owned(), String::from_utf8(value.to_vec()).unwrap()))
            .collect()
    }

    pub(crate) fn objects(&self) -> Vec<String> {
        self.heads
            .keys()
            .map(|(_, object)| object.clone())
            .collect()
    }

    pub(crate) fn tag(&self, object: &str) -> Tag {
        self.heads
            .get(&(ClassId(1), object.to_owned()))
            .map(|record| record.head.tag)
            .unwrap_or_default()
    }
}
