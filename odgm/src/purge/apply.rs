//! Deletes the data of purged classes, as their log entries demand.
//!
//! Replicas may apply an entry again after a crash, on the state as it was before the entry. So nothing but
//! entries may delete this data: a commit that is replayed without it would have another result.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use rocksdb::WriteBatch;

use super::records::{ClassRevisionRecord, PurgeClass, PurgeState};
use crate::error::OdgmError;
use crate::locks::apply::ObjectLocks as _;
use crate::messaging::Messages;
use crate::messaging::apply::{
    DeadLetterKey, DeadLetterRecord, MessageStore as _, PendingInvocation, ReadyKey, TimerTotals,
};
use crate::messaging::keys::{self as message_keys, KeyParts as _};
use crate::state_machine::{ClassUsage, StateWrite};
use crate::storage::call_pages::{PageRange, RecordPage, count_within};
use crate::storage::group_state::{GroupState, decode, get};
use crate::storage::key_layout::KeySpace;
use crate::storage::state_db::scan_through;
use crate::storage::state_key::StateKey;

const CLASS_REVISION: &str = "a class's revision";

/// A part of a partition's timers.
pub(crate) struct TimerScan {
    /// The timers of the searched classes, by class.
    pub(crate) found: BTreeMap<u64, Vec<ReadyKey>>,
    /// Where to continue; `None` at the end.
    pub(crate) next: Option<ReadyKey>,
}

/// A dead letter of an asynchronous call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DeadInvocation {
    /// The name of its class.
    pub(crate) class: String,
    pub(crate) letter: DeadLetterKey,
}

/// A dead letter without its content.
pub(crate) struct DeadLetterOwner {
    /// The name of its class.
    pub(crate) name: String,
    /// The number of its class, if it is bound to one.
    pub(crate) class: Option<u64>,
    pub(crate) letter: DeadLetterKey,
}

impl GroupState {
    /// Adds the changes of a purge to the batch of its entry, except for timers.
    ///
    /// The buckets of the class's outcomes remain, and with them the number of stored outcomes that they
    /// account for. They are deleted when they are due.
    pub(crate) fn put_purge(
        &self,
        batch: &mut WriteBatch,
        purge: &PurgeClass,
    ) -> Result<(), OdgmError> {
        self.cached.stage_purge();
        let space = self.space();
        let class = purge.class;
        let key = space.class_revision(class);
        let before: ClassRevisionRecord = get(&self.db, &key, CLASS_REVISION)?.unwrap_or_default();
        // The last entry deletes all objects once more, because a durable turn may have ended since the first.
        if before.purge() == PurgeState::None || purge.is_last {
            for prefix in [
                space.class_prefix(class),
                space.class_orphans_prefix(class),
                space.class_outcomes_prefix(class),
                space.class_indexes(class),
                space.class_index_rows_prefix(class),
            ] {
                self.db.delete_all(batch, prefix);
            }
            let objects = ClassUsage {
                object_bytes: self.usage().of(class).object_bytes,
                ..ClassUsage::default()
            };
            self.usage.put(batch, space, [(class, objects.negated())]);
        }
        for object in &purge.held {
            if let Some(held) = self.object_lock(class, object)? {
                self.put_lock(
                    batch,
                    &StateWrite::DeleteObjectLock {
                        class,
                        object,
                        held,
                    },
                );
            }
        }
        let state = if purge.is_last {
            self.unpurged.lock().classes.remove(&class);
            PurgeState::Complete
        } else {
            PurgeState::Begun
        };
        let after = ClassRevisionRecord {
            revision: purge.revision.max(before.revision),
            purge: before.purge.max(state as i32),
        };
        batch.put(key, after.encode_to_vec());
        Ok(())
    }

    /// The classes that commits were applied for, and whose data no purge has deleted completely. The first call for a replica
    /// generation blocks.
    pub(crate) fn unpurged_classes(&self) -> Result<Vec<u64>, OdgmError> {
        let space = self.space();
        if self.unpurged.lock().loaded != Some(space) {
            // without the lock, which `apply` needs
            let stored = self.read_unpurged_classes(space)?;
            let mut unpurged = self.unpurged.lock();
            unpurged.classes.extend(stored);
            unpurged.loaded = Some(space);
        }
        Ok(self.unpurged.lock().classes.iter().copied().collect())
    }

    fn read_unpurged_classes(&self, space: KeySpace) -> Result<Vec<u64>, OdgmError> {
        let prefix = space.class_revisions_prefix();
        let mut stored = self.db.records(scan_through(prefix.clone()));
        stored.seek(&prefix);
        let mut classes = Vec::new();
        while let Some((key, value)) = stored.item() {
            let Some((_, StateKey::ClassRevision { class })) = StateKey::parse(key) else {
                return Err(OdgmError::corrupt(CLASS_REVISION, "its key"));
            };
            if decode::<ClassRevisionRecord>(value, CLASS_REVISION)?.purge() != PurgeState::Complete
            {
                classes.push(class);
            }
            stored.next();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(classes)
    }

    /// How far a class is purged; `None` if no commit was applied for it.
    pub(crate) fn purge_state(&self, class: u64) -> Result<Option<PurgeState>, OdgmError> {
        let key = self.space().class_revision(class);
        let record: Option<ClassRevisionRecord> = get(&self.db, &key, CLASS_REVISION)?;
        Ok(record.map(|record| record.purge()))
    }

    /// The ids of up to `limit` objects of a class that are held by turns. The turns and the timers of these objects have up to
    /// `bytes` together, unless there is only one.
    pub(crate) fn locked_objects(
        &self,
        class: u64,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<String>, OdgmError> {
        let keys = self.keys(&self.space().class_object_locks_prefix(class), limit)?;
        let objects = keys.iter().map(|key| match StateKey::parse(key) {
            Some((_, StateKey::ObjectLock { object, .. })) => Ok(object),
            _ => Err(OdgmError::corrupt("a durable turn", "its key")),
        });
        let mut objects = objects.collect::<Result<Vec<_>, _>>()?;
        let count = count_within(&objects, bytes, |object| {
            let turn_bytes = self.holds.turn_bytes(class, object);
            let key = message_keys::timer_totals(class, object);
            let timers: Option<TimerTotals> = Messages(self).get(&key)?;
            Ok(turn_bytes + timers.unwrap_or_default().bytes as usize)
        })?;
        objects.truncate(count);
        Ok(objects)
    }

    /// Searches a page of [`Self::timer_entries`], from `from` on, for the timers that objects of `classes` have set.
    pub(crate) fn timers_of_classes(
        &self,
        classes: &BTreeSet<u64>,
        from: ReadyKey,
        items: usize,
        bytes: usize,
    ) -> Result<TimerScan, OdgmError> {
        let timers = Messages(self).timer_entries(from..ReadyKey::END, items, bytes)?;
        let mut found = BTreeMap::<u64, Vec<ReadyKey>>::new();
        for timer in timers.iter().filter(|timer| classes.contains(&timer.class)) {
            found.entry(timer.class).or_default().push(timer.key);
        }
        Ok(TimerScan {
            found,
            next: timers.last().map(|last| last.key.successor()),
        })
    }

    /// The classes with asynchronous calls that wait or are dead letters.
    pub(crate) fn classes_with_invocations(&self) -> Result<Vec<u64>, OdgmError> {
        self.classes_with(|class| message_keys::INVOCATION.number(class))
    }

    /// The classes with unfinished tasks or workflows.
    pub(crate) fn classes_with_jobs(&self) -> Result<Vec<u64>, OdgmError> {
        self.classes_with(|class| message_keys::JOB.number(class))
    }

    /// The classes whose schedules have run. A class may have no commit in the partition of its schedule.
    pub(crate) fn classes_with_schedules(&self) -> Result<Vec<u64>, OdgmError> {
        self.classes_with(|class| message_keys::SCHEDULE.number(class))
    }

    /// The classes with message records below `class_prefix`, which must end with the number of the class.
    fn classes_with(&self, class_prefix: fn(u64) -> Vec<u8>) -> Result<Vec<u64>, OdgmError> {
        let mut from = class_prefix(0);
        let prefix = from[..from.len() - size_of::<u64>()].to_vec();
        let mut classes = Vec::new();
        while let Some((key, _)) = self.scan(&from, &prefix, 1)?.pop() {
            let number = key[prefix.len()..]
                .first_chunk()
                .ok_or_else(|| OdgmError::corrupt("a message record", "its key"))?;
            let class = u64::from_be_bytes(*number);
            classes.push(class);
            let Some(next) = class.checked_add(1) else {
                break;
            };
            from = class_prefix(next);
        }
        Ok(classes)
    }

    /// A page of the dead letters of all classes.
    pub(crate) fn dead_letter_owners(
        &self,
        range: PageRange<'_>,
    ) -> Result<RecordPage<DeadLetterOwner>, OdgmError> {
        let prefix = Vec::from(message_keys::DEAD_LETTER);
        let page = self.record_page(&self.space().message_record(&prefix), range, |value| {
            let DeadLetterRecord { message, .. } = decode(value, "a dead letter")?;
            Ok((message.bound_class(), message.class))
        })?;
        let mut items = Vec::new();
        for (position, (class, name)) in page.items {
            let letter = message_keys::parse_dead_letter(&position)?;
            items.push((
                position,
                DeadLetterOwner {
                    name,
                    class,
                    letter,
                },
            ));
        }
        Ok(RecordPage {
            items,
            more: page.more,
        })
    }

    /// Dead letters among the first `limit` asynchronous calls of a class.
    pub(crate) fn dead_invocations(
        &self,
        class: u64,
        limit: usize,
    ) -> Result<Vec<DeadInvocation>, OdgmError> {
        let prefix = message_keys::INVOCATION.number(class);
        let mut dead = Vec::new();
        for (_, value) in self.scan(&prefix, &prefix, limit)? {
            let record: PendingInvocation = decode(&value, "an asynchronous call")?;
            dead.extend(record.letter.map(|letter| DeadInvocation {
                class: record.class,
                letter,
            }));
        }
        Ok(dead)
    }
}

#[cfg(test)]
#[path = "apply_tests.rs"]
mod tests;
