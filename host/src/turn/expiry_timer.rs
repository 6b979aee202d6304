//! Sets the timers that delete objects and fields: for an object of a class with `expire_after_hours` in each commit that writes
//! it, and for a field if the guest has called `fields.expire`.

use oprc_odgm::{Change, EXPIRY_TIMER, MessageEffects, OutgoingMessage, field_timer};
use oprc_types::error::{Code, Problem};

use super::snapshot::TurnSnapshot;
use super::transaction::field_expirations::FieldExpirations;
use super::transaction::write_buffer::ObjectChange;

const HOUR_MS: u64 = 3_600_000;

/// The timer that a change of the object sets. `None` if the object does not expire, or has a timer that is late enough.
pub(super) fn expiry_timer(
    snapshot: &TurnSnapshot,
    change: &ObjectChange,
) -> Option<OutgoingMessage> {
    let sets_value = change.writes.iter().any(|write| write.value.is_some());
    if !renews_timer(change.change, snapshot.head.is_some(), sets_value) {
        return None;
    }
    let hours = snapshot.location.expire_after_hours;
    if hours == 0 {
        return None;
    }
    // Without the old timer, a new one replaces it.
    let waiting_ms = snapshot.timer_due_ms(EXPIRY_TIMER).ok().flatten();
    let due_ms = next_due_ms(u64::from(hours), snapshot.now_ms(), waiting_ms)?;
    let group = snapshot.location.partition.group();
    let class = snapshot.class.as_str();
    let timer = OutgoingMessage::expiry(class, snapshot.object.as_str(), group, due_ms);
    Some(bound(snapshot, timer))
}

/// Binds a timer to the class of its object. Its message can outlast a purge, and must delete nothing in the next class.
fn bound(snapshot: &TurnSnapshot, mut timer: OutgoingMessage) -> OutgoingMessage {
    let location = &snapshot.location;
    location
        .partition
        .bind_to_class(&mut timer.message, location.class);
    timer
}

/// Sets and cancels the timers of fields. They count for the class's `write_kib`, together with the fields of `change`.
///
/// # Errors
/// `write-limit`. The database cannot be read.
pub(super) fn set_field_timers(
    snapshot: &TurnSnapshot,
    expirations: FieldExpirations,
    change: &ObjectChange,
    messages: &mut MessageEffects,
) -> Result<(), Problem> {
    let group = snapshot.location.partition.group();
    let class = snapshot.class.as_str();
    let object = snapshot.object.as_str();
    let first_timer = messages.sends.len();
    for (key, due_ms) in expirations.into_times() {
        let key = key.as_str();
        if let Some(due_ms) = due_ms {
            let timer = OutgoingMessage::field_expiry(class, object, group, key, due_ms);
            messages.sends.push(bound(snapshot, timer));
        } else if snapshot.has_timer(&field_timer(key))? {
            messages.cancels.push(field_timer(key));
        }
    }
    let write_kib = snapshot.location.limits.write_kib;
    check_size(&messages.sends[first_timer..], change, write_kib)
}

fn check_size(
    timers: &[OutgoingMessage],
    change: &ObjectChange,
    write_kib: u64,
) -> Result<(), Problem> {
    if timers.is_empty() {
        return Ok(());
    }
    let bytes = change.bytes() + timers.iter().map(OutgoingMessage::bytes).sum::<usize>();
    if bytes as u64 <= write_kib * 1024 {
        return Ok(());
    }
    let detail = format!(
        "the turn writes {bytes} bytes with the expiry of {} fields, more than write_kib = {write_kib} KiB",
        timers.len()
    );
    Err(Problem::new(Code::WriteLimit, detail)
        .hint("set fewer per call, or raise the limit in the manifest"))
}

/// Whether a change gives the object the whole time again. The deletion of fields does not, because it must work on a full
/// disk, and a timer needs space.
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

    use super::*;

    #[test]
    fn timers_of_fields_count_for_the_write_limit() {
        let timers = ["a", "b"].map(|key| OutgoingMessage::field_expiry("Class", "o", 1, key, 5));
        let check = |value_bytes| {
            let write = FieldWrite {
                key: "a".into(),
                value: Some(vec![0; value_bytes].into()),
            };
            let change = ObjectChange {
                change: Change::Merge,
                writes: vec![write],
            };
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
