//! Sets the timers that delete objects and fields: for an object of a class with
//! `expire_after_hours` in each commit that writes it, and for a field if the guest has called
//! `fields.expire`.

use std::collections::{BTreeMap, BTreeSet};

use oprc_odgm::{Change, EXPIRY_TIMER, MessageEffects, OutgoingMessage, field_timer, time_record};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::FieldWrite;

use crate::changes::buffered_changes::FieldExpirations;
use crate::changes::write_buffer::{ObjectChange, writes_bytes};
use crate::problems::check_limit;
use crate::turn::snapshot::TurnSnapshot;

const HOUR_MS: u64 = 3_600_000;

/// The timer that a change of the object sets. `None` if the object does not expire, has a timer
/// that is late enough, or gets a [`requested_timer`] by `messages`.
pub(super) fn expiry_timer(
    snapshot: &TurnSnapshot,
    change: &ObjectChange,
    messages: &MessageEffects,
) -> Option<OutgoingMessage> {
    let sets_value = change.writes.iter().any(|write| write.value.is_some());
    if !renews_timer(change.change, snapshot.head.is_some(), sets_value) {
        return None;
    }
    let hours = snapshot.location.expire_after_hours;
    if hours == 0 || messages.sends.iter().any(|sent| sent.message.is_expiry()) {
        return None;
    }

    // Without the old timer, a new one replaces it. A deletion cancels the old one.
    let waiting_ms = snapshot.timer_due_ms(EXPIRY_TIMER).ok().flatten();
    let waiting_ms = waiting_ms.filter(|_| !change.change.ends_incarnation());
    let due_ms = next_due_ms(u64::from(hours), snapshot.now_ms(), waiting_ms)?;
    Some(object_timer(snapshot, due_ms))
}

/// The timer for the time at which a write from outside wants its object to expire.
///
/// # Errors
/// `conflict` if the objects of the class do not expire, so that the timer would delete nothing.
pub(super) fn requested_timer(
    snapshot: &TurnSnapshot,
    at_ms: u64,
) -> Result<OutgoingMessage, Problem> {
    if snapshot.location.expire_after_hours == 0 {
        let detail = "the object has an expiry time, but the objects of the class do not expire";
        let hint = "set expire_after_hours in the manifest, or leave out object_expires_at_ms";
        return Err(Problem::new(Code::Conflict, detail).hint(hint));
    }
    Ok(object_timer(snapshot, at_ms.max(snapshot.now_ms())))
}

fn object_timer(snapshot: &TurnSnapshot, due_ms: u64) -> OutgoingMessage {
    let partition = snapshot.location.partition.id();
    let class = snapshot.class.as_str();
    let timer = OutgoingMessage::expiry(class, snapshot.object.as_str(), partition, due_ms);
    bound(snapshot, timer)
}

/// Binds a timer to the class of its object. Its message can outlast a purge, and must delete
/// nothing in the next class.
fn bound(snapshot: &TurnSnapshot, mut timer: OutgoingMessage) -> OutgoingMessage {
    timer.message.class_number = Some(snapshot.location.class);
    timer
}

/// The times of fields that a turn sets or removes, in milliseconds since the Unix epoch.
pub(super) struct FieldTimes(BTreeMap<String, Option<u64>>);

impl FieldTimes {
    /// Takes the times that a turn has set, and settles the expired fields that it touches.
    ///
    /// The turn has not seen these fields, but their timers may still be on the way. So a new value
    /// loses the old time, which would delete it; and a new time deletes the old value, which would
    /// return.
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

        match change.change {
            Change::Delete => times.clear(),
            Change::Recreate => {}
            // All records of the object are replaced, but a time belongs to its key.
            Change::Replace => {
                for (key, at_ms) in snapshot.field_times("")? {
                    times
                        .entry(key)
                        .or_insert(Some(at_ms).filter(|at_ms| *at_ms > snapshot.start_ms));
                }
            }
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
        Ok(Self(times))
    }

    /// Adds the records of the times to `change`, and their timers to `messages`. Both count for
    /// the class's `write_kib`.
    ///
    /// # Errors
    /// `write-limit`. The database cannot be read.
    pub(super) fn add_to(
        self,
        snapshot: &TurnSnapshot,
        change: &mut ObjectChange,
        messages: &mut MessageEffects,
    ) -> Result<(), Problem> {
        let partition = snapshot.location.partition.id();
        let class = snapshot.class.as_str();
        let object = snapshot.object.as_str();
        let first_timer = messages.sends.len();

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

        let write_kib = snapshot.location.limits.write_kib;
        check_size(&messages.sends[first_timer..], change, write_kib)
    }
}

fn check_size(
    timers: &[OutgoingMessage],
    change: &ObjectChange,
    write_kib: u64,
) -> Result<(), Problem> {
    if timers.is_empty() {
        return Ok(());
    }
    let bytes =
        writes_bytes(&change.writes) + timers.iter().map(OutgoingMessage::bytes).sum::<usize>();
    let fields = timers.len();
    let excess = |max| {
        format!(
            "the turn writes {bytes} bytes with the expiry of {fields} fields, more than write_kib = {max} KiB"
        )
    };
    check_limit(bytes.div_ceil(1024), write_kib, excess, "set fewer")
}

/// Whether a change gives the object the whole time again. The deletion of fields does not, because
/// it must work on a full disk, and a timer needs space.
fn renews_timer(change: Change, exists: bool, sets_value: bool) -> bool {
    match change {
        Change::Keep | Change::Delete => false,
        Change::Merge | Change::Replace => sets_value || !exists,
        Change::Recreate => true,
    }
}

/// When the new timer is due: up to an hour later than necessary, so that most writes need none.
fn next_due_ms(hours: u64, now_ms: u64, waiting_ms: Option<u64>) -> Option<u64> {
    let earliest_ms = now_ms + hours * HOUR_MS;
    let is_late_enough = waiting_ms.is_some_and(|due_ms| due_ms >= earliest_ms);
    (!is_late_enough).then_some(earliest_ms + HOUR_MS)
}

#[cfg(test)]
mod tests {
    use oprc_types::wire::FieldWrite;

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
            check_size(&timers, &change, 1).map_err(|problem| problem.kind())
        };
        let free = 1024 - 2 * timers[0].bytes() - "a".len();
        assert_eq!(check(free), Ok(()));
        assert_eq!(check(free + 1), Err(Code::WriteLimit));
    }

    #[test]
    fn timer_is_set_again_if_it_would_be_too_early() {
        let now = 1_000;
        let first = next_due_ms(2, now, None);
        assert_eq!(first, Some(now + 3 * HOUR_MS));
        assert_eq!(
            next_due_ms(2, now + HOUR_MS, first),
            None,
            "two hours are left"
        );
        assert_eq!(
            next_due_ms(2, now + HOUR_MS + 1, first),
            Some(now + 4 * HOUR_MS + 1)
        );
    }

    /// Also if the object has none, because it is older than the key in the manifest.
    #[test]
    fn deletion_of_fields_needs_no_timer() {
        for change in [Change::Merge, Change::Replace] {
            assert!(!renews_timer(change, true, false));
            assert!(renews_timer(change, true, true));
            assert!(
                renews_timer(change, false, false),
                "a new object without fields"
            );
        }
        assert!(renews_timer(Change::Recreate, true, false));
        assert!(
            !renews_timer(Change::Delete, true, false) && !renews_timer(Change::Keep, true, true)
        );
    }
}
