//! The committed state as the later commits of an entry see it: with the writes of the earlier ones.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::wire::Tag;

use super::committed_state::CommittedState;
use super::state_write::StateWrite;
use crate::commit::{CommitOutcome, Head, StoredOutcome};
use crate::error::OdgmError;
use crate::index::records::ClassIndexes;
use crate::locks::apply::{LockHeader, LockTotals, ObjectLock, ObjectLocks};
use crate::messaging::apply::ReadyKey;

/// The state after the previous entry, with writes of the current one.
pub(super) struct EntryState<'s, 'a, S> {
    committed: &'s S,
    heads: HashMap<(u64, &'a str), Option<Head>>,
    /// Written and deleted fields, by field generation and key. No two objects have a field generation in common.
    fields: HashMap<(u64, &'a str), Option<&'a [u8]>>,
    /// Also caches reads, because most commits of an entry concern the same few classes.
    class_revisions: RefCell<HashMap<u64, u64>>,
    /// Caches reads. Commits do not change indexes.
    indexes: RefCell<HashMap<u64, Arc<ClassIndexes>>>,
    outcomes: HashMap<(u64, &'a str, &'a str), EntryOutcome<'a>>,
    holds: EntryLocks<'a>,
}

/// The locks that the entry has changed.
#[derive(Default)]
struct EntryLocks<'a> {
    by_object: HashMap<(u64, &'a str), Option<ObjectLock>>,
    /// Whether a message is held.
    messages: HashMap<ReadyKey, bool>,
    /// `None` if the entry has changed none.
    totals: Option<LockTotals>,
    /// The totals of the classes whose holds the entry has changed.
    class_totals: HashMap<u64, LockTotals>,
}

struct EntryOutcome<'a> {
    outcome: &'a CommitOutcome,
    tag: Option<Tag>,
}

impl<'s, 'a, S: CommittedState + ObjectLocks> EntryState<'s, 'a, S> {
    pub(crate) fn new(committed: &'s S) -> Self {
        Self {
            committed,
            heads: HashMap::new(),
            fields: HashMap::new(),
            class_revisions: RefCell::default(),
            indexes: RefCell::default(),
            outcomes: HashMap::new(),
            holds: EntryLocks::default(),
        }
    }

    /// Adds the writes of a commit.
    pub(crate) fn add(&mut self, writes: &[StateWrite<'a>]) {
        for write in writes {
            match write {
                StateWrite::SetHead {
                    class,
                    object,
                    head,
                } => {
                    self.heads.insert((*class, *object), Some(*head));
                }
                StateWrite::DeleteHead { class, object } => {
                    self.heads.insert((*class, *object), None);
                }
                StateWrite::SetField {
                    field_generation,
                    key,
                    value,
                    ..
                } => {
                    self.fields.insert((*field_generation, *key), Some(*value));
                }
                StateWrite::DeleteField {
                    field_generation,
                    key,
                    ..
                } => {
                    self.fields.insert((*field_generation, *key), None);
                }
                StateWrite::SetClassRevision { class, revision } => {
                    self.class_revisions.get_mut().insert(*class, *revision);
                }
                StateWrite::StoreOutcome {
                    class,
                    object,
                    invocation,
                    outcome,
                    tag,
                    ..
                } => {
                    let stored = EntryOutcome { outcome, tag: *tag };
                    self.outcomes.insert((*class, *object, *invocation), stored);
                }
                StateWrite::SetObjectLock {
                    class,
                    object,
                    before,
                    held,
                } => {
                    self.replace_lock((*class, object), before.as_ref(), Some(held));
                }
                StateWrite::DeleteObjectLock {
                    class,
                    object,
                    held,
                } => {
                    self.replace_lock((*class, object), Some(held), None);
                }
                StateWrite::OrphanFields { .. }
                | StateWrite::AddTurnInputs { .. }
                | StateWrite::DeleteOutcome(_)
                | StateWrite::AddUsage { .. }
                | StateWrite::SetRetention(_)
                | StateWrite::AppendEvent(_)
                | StateWrite::SetIndexRow { .. }
                | StateWrite::DeleteIndexRow { .. } => {}
            }
        }
    }

    fn replace_lock(
        &mut self,
        object: (u64, &'a str),
        before: Option<&ObjectLock>,
        after: Option<&ObjectLock>,
    ) {
        let totals = self
            .holds
            .totals
            .get_or_insert_with(|| self.committed.lock_totals());
        totals.replace(before, after);
        let (class, _) = object;
        let of_class = self.holds.class_totals.entry(class);
        of_class
            .or_insert_with(|| self.committed.class_lock_totals(class))
            .replace(before, after);
        for (turn, is_held) in [(before, false), (after, true)] {
            if let Some(message) = turn.and_then(|turn| turn.message) {
                self.holds.messages.insert(message, is_held);
            }
        }
        self.holds.by_object.insert(object, after.cloned());
    }
}

impl<S: ObjectLocks> ObjectLocks for EntryState<'_, '_, S> {
    fn object_lock(&self, class: u64, object: &str) -> Result<Option<ObjectLock>, OdgmError> {
        match self.holds.by_object.get(&(class, object)) {
            Some(held) => Ok(held.clone()),
            None => self.committed.object_lock(class, object),
        }
    }

    fn lock_header(&self, class: u64, object: &str) -> Option<LockHeader> {
        match self.holds.by_object.get(&(class, object)) {
            Some(held) => held.as_ref().map(LockHeader::of),
            None => self.committed.lock_header(class, object),
        }
    }

    fn is_message_locked(&self, key: ReadyKey) -> bool {
        match self.holds.messages.get(&key) {
            Some(is_held) => *is_held,
            None => self.committed.is_message_locked(key),
        }
    }

    fn lock_totals(&self) -> LockTotals {
        self.holds
            .totals
            .unwrap_or_else(|| self.committed.lock_totals())
    }

    fn class_lock_totals(&self, class: u64) -> LockTotals {
        let changed = self.holds.class_totals.get(&class).copied();
        changed.unwrap_or_else(|| self.committed.class_lock_totals(class))
    }
}

impl<S: CommittedState> CommittedState for EntryState<'_, '_, S> {
    fn head(&self, class: u64, object: &str) -> Result<Option<Head>, OdgmError> {
        match self.heads.get(&(class, object)) {
            Some(head) => Ok(*head),
            None => self.committed.head(class, object),
        }
    }

    fn read_field<R>(
        &self,
        class: u64,
        object: &str,
        field_generation: u64,
        key: &str,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, OdgmError> {
        match self.fields.get(&(field_generation, key)) {
            Some(written) => Ok(read(*written)),
            None => self
                .committed
                .read_field(class, object, field_generation, key, read),
        }
    }

    fn indexes(&self, class: u64) -> Result<Arc<ClassIndexes>, OdgmError> {
        if let Some(indexes) = self.indexes.borrow().get(&class) {
            return Ok(indexes.clone());
        }
        let indexes = self.committed.indexes(class)?;
        self.indexes.borrow_mut().insert(class, indexes.clone());
        Ok(indexes)
    }

    fn class_revision(&self, class: u64) -> Result<u64, OdgmError> {
        if let Some(revision) = self.class_revisions.borrow().get(&class) {
            return Ok(*revision);
        }
        let revision = self.committed.class_revision(class)?;
        self.class_revisions.borrow_mut().insert(class, revision);
        Ok(revision)
    }

    fn stored_outcome(
        &self,
        class: u64,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        match self.outcomes.get(&(class, object, invocation)) {
            Some(stored) => Ok(Some(StoredOutcome {
                outcome: stored.outcome.clone(),
                tag: stored.tag,
            })),
            None => self.committed.stored_outcome(class, object, invocation),
        }
    }
}
