//! The committed state as the later commits of an entry see it: with the writes of the earlier
//! ones.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use oprc_types::id::ClassId;
use oprc_types::wire::Tag;

use super::state_write::StateWrite;
use crate::error::OdgmError;
use crate::idempotency::OutcomeWrite;
use crate::locks::{LockWrite, ObjectLocks};
use crate::objects::CommittedState;
use crate::objects::apply::EntryObject;
use crate::records::{
    ClassIndexes, CommitOutcome, LockHeader, LockTotals, ObjectLock, ObjectRecord, ReadyKey,
    StoredOutcome, is_entry_of,
};

/// The state after the previous entry, with writes of the current one.
pub(super) struct EntryState<'s, 'a, S> {
    committed: &'s S,
    /// The objects that commits were checked against.
    objects: BTreeMap<(ClassId, &'a str), EntryObject<'a>>,
    class_revisions: BTreeMap<ClassId, u64>,
    outcomes: HashMap<(ClassId, &'a str, &'a str), (&'a CommitOutcome, Option<Tag>)>,
    locks: EntryLocks<'a>,
}

/// The locks that the entry has changed.
#[derive(Default)]
struct EntryLocks<'a> {
    by_object: HashMap<(ClassId, &'a str), Option<ObjectLock>>,
    /// Whether a message is locked.
    messages: HashMap<ReadyKey, bool>,
    /// The totals that the entry has changed, by the argument of [`ObjectLocks::lock_totals`].
    totals: HashMap<Option<ClassId>, LockTotals>,
}

impl<'s, 'a, S: CommittedState + ObjectLocks> EntryState<'s, 'a, S> {
    pub(crate) fn new(committed: &'s S) -> Self {
        Self {
            committed,
            objects: BTreeMap::new(),
            class_revisions: BTreeMap::new(),
            outcomes: HashMap::new(),
            locks: EntryLocks::default(),
        }
    }

    /// An object, to read or to change it. The committed state is asked only once for each entry.
    pub(super) fn open(
        &mut self,
        class: ClassId,
        id: &'a str,
    ) -> Result<&mut EntryObject<'a>, OdgmError> {
        Ok(match self.objects.entry((class, id)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(EntryObject::new(
                class,
                id,
                self.committed.object(class, id)?,
            )),
        })
    }

    /// One write for each object that the entry has changed.
    pub(super) fn into_object_writes(self) -> impl Iterator<Item = StateWrite<'a>> {
        let changed = self.objects.into_values().filter(EntryObject::is_changed);
        changed.map(StateWrite::Object)
    }

    /// Adds the other writes of a commit.
    pub(crate) fn add(&mut self, writes: &[StateWrite<'a>]) {
        for write in writes {
            match write {
                StateWrite::SetClassRevision { class, revision } => {
                    self.class_revisions.insert(*class, *revision);
                }
                StateWrite::Outcome(OutcomeWrite::Store {
                    class,
                    object,
                    invocation,
                    outcome,
                    tag,
                    ..
                }) => {
                    let stored = (*outcome, *tag);
                    self.outcomes.insert((*class, *object, *invocation), stored);
                }
                StateWrite::Lock(write) => self.replace_lock(write),
                // No commit reads the rest.
                _ => {}
            }
        }
    }

    fn replace_lock(&mut self, write: &LockWrite<'a>) {
        let object = (write.class, write.object);
        let before = write.before.as_ref();
        let after = write.after.as_ref();
        for scope in [None, Some(write.class)] {
            let mut totals = self.lock_totals(scope);
            totals.replace(before.map(|lock| lock.bytes), after.map(|lock| lock.bytes));
            self.locks.totals.insert(scope, totals);
        }
        for (turn, is_locked) in [(before, false), (after, true)] {
            if let Some(message) = turn.and_then(|turn| turn.message) {
                self.locks.messages.insert(message, is_locked);
            }
        }
        self.locks.by_object.insert(object, after.cloned());
    }
}

impl<S: ObjectLocks> ObjectLocks for EntryState<'_, '_, S> {
    fn object_lock(&self, class: ClassId, object: &str) -> Result<Option<ObjectLock>, OdgmError> {
        match self.locks.by_object.get(&(class, object)) {
            Some(lock) => Ok(lock.clone()),
            None => self.committed.object_lock(class, object),
        }
    }

    fn lock_header(&self, class: ClassId, object: &str) -> Option<LockHeader> {
        match self.locks.by_object.get(&(class, object)) {
            Some(lock) => lock.as_ref().map(LockHeader::of),
            None => self.committed.lock_header(class, object),
        }
    }

    fn is_message_locked(&self, key: ReadyKey) -> bool {
        match self.locks.messages.get(&key) {
            Some(is_locked) => *is_locked,
            None => self.committed.is_message_locked(key),
        }
    }

    fn lock_totals(&self, class: Option<ClassId>) -> LockTotals {
        let changed = self.locks.totals.get(&class).copied();
        changed.unwrap_or_else(|| self.committed.lock_totals(class))
    }
}

impl<S: CommittedState> CommittedState for EntryState<'_, '_, S> {
    fn object(&self, class: ClassId, object: &str) -> Result<Option<ObjectRecord>, OdgmError> {
        match self.objects.get(&(class, object)) {
            Some(open) => Ok(open.record.clone()),
            None => self.committed.object(class, object),
        }
    }

    fn read_field<R>(
        &self,
        class: ClassId,
        object: &str,
        field_generation: u64,
        key: &str,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, OdgmError> {
        if let Some(open) = self.objects.get(&(class, object)) {
            if let Some(record) = open.record.as_ref().filter(|record| record.is_small()) {
                return Ok(read(record.field(key)));
            }
            if let Some(written) = open.fields.get(key) {
                return Ok(read(written.as_deref()));
            }
            if is_entry_of(&open.cleared, key) {
                return Ok(read(None));
            }
        }
        self.committed
            .read_field(class, object, field_generation, key, read)
    }

    fn indexes(&self, class: ClassId) -> Result<Arc<ClassIndexes>, OdgmError> {
        self.committed.indexes(class)
    }

    fn class_revision(&self, class: ClassId) -> Result<u64, OdgmError> {
        match self.class_revisions.get(&class) {
            Some(revision) => Ok(*revision),
            None => self.committed.class_revision(class),
        }
    }

    fn stored_outcome(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        match self.outcomes.get(&(class, object, invocation)) {
            Some(&(outcome, tag)) => Ok(Some(StoredOutcome {
                outcome: outcome.clone(),
                tag,
            })),
            None => self.committed.stored_outcome(class, object, invocation),
        }
    }
}
