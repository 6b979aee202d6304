//! Finds what is left of purged classes in a partition.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::id::ClassId;

use crate::error::OdgmError;
use crate::messaging::{Messages, keys};
use crate::records::{
    ClassRevisionRecord, DeadLetterKey, DeadLetterRecord, PurgeState, ReadyKey, TimerTotals,
};
use crate::storage::ReplicaState;
use crate::storage::key_encoding::{last_number, take_text};
use crate::storage::scan::decode;

/// A part of a partition's timers.
pub(crate) struct TimerScan {
    /// The timers of the searched classes, by class.
    pub(crate) found: BTreeMap<ClassId, Vec<ReadyKey>>,
    /// Where to continue; `None` at the end.
    pub(crate) next: Option<ReadyKey>,
}

/// A dead letter without its content.
pub(crate) struct DeadLetterOwner {
    /// Its key in the state.
    pub(crate) key: Vec<u8>,
    /// The name of its class.
    pub(crate) name: String,
    /// The number of its class, if it is bound to one.
    pub(crate) class: Option<ClassId>,
    pub(crate) letter: DeadLetterKey,
}

/// The classes with commits or schedules here, whose data no purge has deleted completely.
pub(crate) fn unpurged_classes(state: &ReplicaState) -> Result<Vec<ClassId>, OdgmError> {
    // A class may have no commit in the partition of its schedule.
    let mut classes = classes_with(state, keys::SCHEDULE)?;
    let prefix = state.space().class_revisions_prefix();
    let mut revisions = state.db.newest().prefix(prefix);
    while let Some((key, value)) = revisions.next_record()? {
        if decode::<ClassRevisionRecord>(value)?.purge() != PurgeState::Complete {
            classes.push(ClassId(last_number(key)?));
        }
    }
    Ok(classes)
}

/// The classes with message records of a kind whose keys continue with the number of the class.
pub(crate) fn classes_with(
    state: &ReplicaState,
    kind: keys::Kind,
) -> Result<Vec<ClassId>, OdgmError> {
    let prefix = state.space().message_record(kind.0);
    let numbers = state.db.newest().numbers_after(&prefix)?;
    Ok(numbers.into_iter().map(ClassId).collect())
}

/// The ids of up to `limit` objects of a class that are locked by turns. The turns and the timers
/// of these objects have up to `bytes_max` together, unless there is only one.
pub(crate) fn locked_objects(
    state: &ReplicaState,
    class: ClassId,
    limit: usize,
    bytes_max: usize,
) -> Result<Vec<String>, OdgmError> {
    let space = state.space();
    let prefix = space.class_object_locks_prefix(class);
    let mut objects = Vec::new();
    let mut bytes = 0;
    for key in state.keys(&prefix, limit)? {
        let object = take_text(&mut &key[prefix.len()..])
            .ok_or_else(|| OdgmError::corrupt("a durable turn", "its key"))?;
        let totals = space.message_record(&keys::timer_totals(class, &object));
        let timers: TimerTotals = state.db.newest().get(&totals)?.unwrap_or_default();
        bytes += state.locks.turn_bytes(class, &object) + timers.bytes as usize;
        if bytes > bytes_max && !objects.is_empty() {
            break;
        }
        objects.push(object);
    }
    Ok(objects)
}

/// Searches a page of timers, from `from` on, for those that objects of `classes` have set.
pub(crate) fn timers_of_classes(
    state: &ReplicaState,
    classes: &BTreeSet<ClassId>,
    from: ReadyKey,
    items: usize,
    bytes: usize,
) -> Result<TimerScan, OdgmError> {
    let timers = Messages(state).timer_entries(from..ReadyKey::END, items, bytes)?;
    let mut found = BTreeMap::<ClassId, Vec<ReadyKey>>::new();
    for timer in timers.iter().filter(|timer| classes.contains(&timer.class)) {
        found.entry(timer.class).or_default().push(timer.key);
    }
    let next = timers.last().map(|last| last.key.successor());
    Ok(TimerScan { found, next })
}

/// A page of the dead letters of all classes after a key, and whether more follow.
pub(crate) fn dead_letter_owners(
    state: &ReplicaState,
    after: &[u8],
    items: usize,
    bytes: usize,
) -> Result<(Vec<DeadLetterOwner>, bool), OdgmError> {
    let space = state.space();
    let prefix = space.message_record(keys::DEAD_LETTER.0);
    let letters = state.db.newest().prefix(prefix).after(after).uncached();
    letters.page(items, bytes, |key, value| {
        let DeadLetterRecord { message, .. } = decode(value)?;
        Ok(DeadLetterOwner {
            key: key.to_vec(),
            class: message.bound_class(),
            name: message.class,
            letter: keys::parse_dead_letter(key)?,
        })
    })
}
