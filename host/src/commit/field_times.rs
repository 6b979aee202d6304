//! Stores when the fields of an object expire.
//!
//! Each expiring field has two hidden records: its time, which reads check, and its entry in the
//! object's list of [`DueField`]s. One timer deletes the fields of that list. Its message has the
//! position at which the search begins, so that no search steps over the entries that earlier
//! commits have deleted.
//!
//! Invariant: for each entry, the timer or a waiting message of it has a position that is not
//! behind the entry. [`due_fields_timer`] keeps it.
//!
//! Before cluster version 33, each field has a timer of its own instead of an entry. Such a timer
//! stays until it fires, or its field gets another time.

use std::collections::{BTreeMap, BTreeSet};

use oprc_odgm::{
    Change, DUE_FIELDS_TIMER, DueField, MessageEffects, OutgoingMessage, field_timer, time_record,
};
use oprc_types::error::Problem;
use oprc_types::id::FieldKey;
use oprc_types::key_range::collection_of;
use oprc_types::wire::FieldWrite;

use super::expiry_timer::bound;
use crate::changes::buffered_changes::FieldExpirations;
use crate::changes::write_buffer::{ObjectChange, writes_bytes};
use crate::problems::check_limit;
use crate::turn::snapshot::TurnSnapshot;

/// The times of fields that a turn sets or removes, in milliseconds since the Unix epoch.
pub(super) struct FieldTimes(BTreeMap<String, Option<u64>>);

impl FieldTimes {
    /// Takes the times that a turn has set, and settles the expired fields that it touches.
    ///
    /// The turn has not seen these fields, but their deletion may still be on the way. So a new
    /// value loses the old time, which would delete it; and a new time deletes the old value, which
    /// would return.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(super) fn new(
        snapshot: &TurnSnapshot,
        expirations: FieldExpirations,
        change: &mut ObjectChange,
    ) -> Result<Self, Problem> {
        let times = expirations
            .into_times()
            .map(|(key, at_ms)| (key.as_str().to_owned(), at_ms));
        let mut times: BTreeMap<_, _> = times.collect();
        let has_value_expiry = snapshot.location.has_value_expiry;

        match change.change {
            Change::Delete => times.clear(),
            // Before cluster version 33, a time belongs to its key.
            Change::Replace if !has_value_expiry => {
                for (key, at_ms) in snapshot.field_times("")? {
                    times
                        .entry(key)
                        .or_insert(Some(at_ms).filter(|at_ms| *at_ms > snapshot.start_ms));
                }
            }
            Change::Recreate | Change::Replace => {}
            Change::Keep | Change::Merge => {
                let mut unwritten: BTreeSet<_> = times.keys().cloned().collect();
                for FieldWrite { key, .. } in &change.writes {
                    if !unwritten.remove(key) && snapshot.is_expired(key)? {
                        times.insert(key.clone(), None);
                    }
                }
                for key in unwritten {
                    if snapshot.is_expired(&key)? {
                        change.writes.push(FieldWrite { key, value: None });
                        change.change = Change::Merge;
                    }
                }
            }
        }

        let mut times = Self(times);
        if has_value_expiry && times.sets_any() {
            times.remove_from_absent_fields(snapshot, change)?;
        }
        Ok(times)
    }

    fn sets_any(&self) -> bool {
        self.0.values().any(Option::is_some)
    }

    /// A field that does not exist after the turn has no time, so its next value gets none.
    fn remove_from_absent_fields(
        &mut self,
        snapshot: &TurnSnapshot,
        change: &ObjectChange,
    ) -> Result<(), Problem> {
        let writes = change.writes.iter();
        let written: BTreeMap<_, _> = writes.map(|it| (&it.key, it.value.is_some())).collect();
        let is_kept = |key: &str| {
            let is_entry = |name: &String| collection_of(key) == Some(name.as_str());
            keeps_fields(change) && !change.cleared.iter().any(is_entry)
        };

        for (key, at_ms) in self.0.iter_mut().filter(|(_, at_ms)| at_ms.is_some()) {
            let exists = match written.get(key) {
                Some(has_value) => *has_value,
                None => is_kept(key) && snapshot.field(&FieldKey::parse(key)?)?.is_some(),
            };
            *at_ms = at_ms.filter(|_| exists);
        }
        Ok(())
    }

    /// Adds the records of the times to `change`, and their timer to `messages`. Both count for the
    /// class's `write_kib`.
    ///
    /// # Errors
    /// `write-limit`. The database cannot be read.
    pub(super) fn add_to(
        self,
        snapshot: &TurnSnapshot,
        change: &mut ObjectChange,
        messages: &mut MessageEffects,
    ) -> Result<(), Problem> {
        let first_timer = messages.sends.len();
        let expiring = self.0.values().flatten().count();
        if snapshot.location.has_value_expiry {
            self.add_entries(snapshot, change, messages)?;
        } else {
            self.add_own_timers(snapshot, change, messages)?;
        }

        let write_kib = snapshot.location.limits.write_kib;
        check_size(expiring, &messages.sends[first_timer..], change, write_kib)
    }

    fn add_entries(
        self,
        snapshot: &TurnSnapshot,
        change: &mut ObjectChange,
        messages: &mut MessageEffects,
    ) -> Result<(), Problem> {
        let mut first: Option<DueField> = None;
        for (key, new_ms) in self.0 {
            let old_ms = if keeps_fields(change) {
                snapshot.field_time(&key)?
            } else {
                None
            };
            if old_ms == new_ms {
                continue;
            }

            if change.change == Change::Keep {
                change.change = Change::Merge;
            }
            change.writes.push(time_record(&key, new_ms));
            if let Some(at_ms) = old_ms {
                let own_timer = field_timer(&key);
                if snapshot.has_timer(&own_timer)? {
                    messages.cancels.push(own_timer);
                }
                let key = key.clone();
                change.writes.push(DueField { at_ms, key }.removal());
            }
            if let Some(at_ms) = new_ms {
                let entry = DueField { at_ms, key };
                change.writes.push(entry.insertion());
                // The keys are in order, so this is also the first entry of its time.
                first = first.filter(|first| first.at_ms <= at_ms).or(Some(entry));
            }
        }

        if let Some(first) = first {
            messages.sends.extend(timer_for(snapshot, change, &first)?);
        }
        Ok(())
    }

    fn add_own_timers(
        self,
        snapshot: &TurnSnapshot,
        change: &mut ObjectChange,
        messages: &mut MessageEffects,
    ) -> Result<(), Problem> {
        let partition = snapshot.location.partition.id();
        let class = snapshot.class.as_str();
        let object = snapshot.object.as_str();

        for (key, at_ms) in self.0 {
            if let Some(at_ms) = at_ms {
                let timer = OutgoingMessage::field_expiry(class, object, partition, &key, at_ms);
                messages.sends.push(bound(snapshot, timer));
            } else if snapshot.has_timer(&field_timer(&key))? {
                messages.cancels.push(field_timer(&key));
            }
            if change.change == Change::Keep
                && (at_ms.is_some() || snapshot.field_time(&key)?.is_some())
            {
                change.change = Change::Merge;
            }
            if at_ms.is_some() || change.change == Change::Merge {
                change.writes.push(time_record(&key, at_ms));
            }
        }
        Ok(())
    }
}

fn keeps_fields(change: &ObjectChange) -> bool {
    matches!(change.change, Change::Keep | Change::Merge)
}

/// The timer that a change needs whose earliest new entry is `first`.
fn timer_for(
    snapshot: &TurnSnapshot,
    change: &ObjectChange,
    first: &DueField,
) -> Result<Option<OutgoingMessage>, Problem> {
    // A deletion cancels the old timer.
    let waiting = snapshot.timer(DUE_FIELDS_TIMER)?;
    let waiting = waiting.filter(|_| !change.change.ends_incarnation());
    let messages = snapshot.location.partition.messages();
    let is_listed = waiting.is_some()
        || messages.has_due_fields_message(snapshot.class.as_str(), snapshot.object.as_str())?;

    // An operator may have purged the last message. A search from the start finds what it has left.
    let from = if is_listed {
        first.position()
    } else {
        String::new()
    };
    let timer = due_fields_timer(snapshot, waiting.as_ref(), &from, first.at_ms);
    Ok(timer)
}

/// The timer that searches from the position `from` or an earlier one, at `due_ms` or earlier.
/// `None` if the `waiting` timer does that.
pub(super) fn due_fields_timer(
    snapshot: &TurnSnapshot,
    waiting: Option<&OutgoingMessage>,
    from: &str,
    due_ms: u64,
) -> Option<OutgoingMessage> {
    let waiting = waiting.and_then(|it| Some((it.message.due_fields_from()?, it.due_ms)));
    let needed = waiting.map_or((from, due_ms), |(waiting_from, waiting_ms)| {
        (waiting_from.min(from), waiting_ms.min(due_ms))
    });
    if waiting == Some(needed) {
        return None;
    }

    let partition = snapshot.location.partition.id();
    let (class, object) = (snapshot.class.as_str(), snapshot.object.as_str());
    let timer = OutgoingMessage::due_fields(class, object, partition, needed.0, needed.1);
    Some(bound(snapshot, timer))
}

/// Checks the size of a change that gives a time to this number of `fields`.
fn check_size(
    fields: usize,
    timers: &[OutgoingMessage],
    change: &ObjectChange,
    write_kib: u64,
) -> Result<(), Problem> {
    if fields == 0 {
        return Ok(());
    }
    let bytes =
        writes_bytes(&change.writes) + timers.iter().map(OutgoingMessage::bytes).sum::<usize>();
    let excess = |max| {
        format!(
            "the turn writes {bytes} bytes with the expiry of {fields} fields, more than write_kib = {max} KiB"
        )
    };
    check_limit(bytes.div_ceil(1024), write_kib, excess, "set fewer")
}

#[cfg(test)]
mod tests {
    use oprc_types::error::Code;
    use oprc_types::id::PartitionId;

    use super::*;

    #[test]
    fn timers_of_fields_count_for_the_write_limit() {
        let timers = ["a", "b"]
            .map(|key| OutgoingMessage::field_expiry("Class", "o", PartitionId(1), key, 5));
        let check = |value_bytes| {
            let write = FieldWrite {
                key: "a".into(),
                value: Some(vec![0; value_bytes].into()),
            };
            let change = ObjectChange::new(Change::Merge, vec![write]);
            check_size(2, &timers, &change, 1).map_err(|problem| problem.kind())
        };
        let free = 1024 - 2 * timers[0].bytes() - "a".len();
        assert_eq!(check(free), Ok(()));
        assert_eq!(check(free + 1), Err(Code::WriteLimit));
    }
}
