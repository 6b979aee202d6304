//! Sets the timer that deletes an object of a class with `expire_after_hours`. The times come from
//! [`Lifetime`].

use oprc_odgm::{Change, EXPIRY_TIMER, IdleTime, OutgoingMessage, Reader};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use prost::Message as _;

use crate::changes::write_buffer::ObjectChange;
use crate::turn::lifetime::Lifetime;
use crate::turn::object_location::ObjectLocation;
use crate::turn::snapshot::TurnSnapshot;

/// The timer that a turn with this change sets. `None` if the object does not expire, the turn does
/// not renew its lifetime, or its timer is late enough.
///
/// # Errors
/// The database cannot be read.
pub(super) fn renewed_timer(
    snapshot: &TurnSnapshot,
    change: &ObjectChange,
    has_writing_call: bool,
) -> Result<Option<OutgoingMessage>, Problem> {
    let location = &snapshot.location;
    let Some(lifetime) = Lifetime::of(location) else {
        return Ok(None);
    };
    let exists = snapshot.head.is_some();
    let sets_value = change.writes.iter().any(|write| write.value.is_some());
    // A call that stores nothing must work on a full disk, and a timer needs space.
    let is_renewed_by_call = || {
        has_writing_call
            && location.has_value_expiry
            && exists
            && change.change != Change::Delete
            && location.partition.check_class_space(location.class).is_ok()
    };
    if !renews_timer(change.change, exists, sets_value) && !is_renewed_by_call() {
        return Ok(None);
    }

    // A deletion cancels the old timer.
    let now_ms = snapshot.now_ms();
    if !change.change.ends_incarnation()
        && let Some(waiting) = snapshot.timer(EXPIRY_TIMER)?
        && lifetime.of_timer(&waiting.message, waiting.due_ms).since_ms >= now_ms
    {
        return Ok(None);
    }
    let idle = lifetime.after_call(now_ms);
    Ok(Some(object_timer(snapshot, lifetime, idle)))
}

/// The timer for the time at which a write from outside wants its object to expire.
///
/// # Errors
/// `conflict` if the objects of the class do not expire, so that the timer would delete nothing.
pub(super) fn requested_timer(
    snapshot: &TurnSnapshot,
    at_ms: u64,
) -> Result<OutgoingMessage, Problem> {
    let Some(lifetime) = Lifetime::of(&snapshot.location) else {
        let detail = "the object has an expiry time, but the objects of the class do not expire";
        let hint = "set expire_after_hours in the manifest, or leave out object_expires_at_ms";
        return Err(Problem::new(Code::Conflict, detail).hint(hint));
    };
    let idle = lifetime.ending_at(at_ms.max(snapshot.now_ms()));
    Ok(object_timer(snapshot, lifetime, idle))
}

/// The idle time for a new timer of an existing object, if its timer is missing, would fire later
/// than the deployed lifetime ends, or does not record its idle time. A timer that fires too early
/// needs no change, because its message sets the next one.
///
/// # Errors
/// The database cannot be read.
pub(crate) fn adjusted_idle_time(
    location: &ObjectLocation,
    reader: &Reader,
    class: &ClassName,
    object: &ObjectId,
) -> Result<Option<IdleTime>, Problem> {
    let Some(lifetime) = Lifetime::of(location) else {
        return Ok(None);
    };
    if let Some(waiting) = reader.timer(location.class, object, EXPIRY_TIMER)? {
        let idle = lifetime.of_timer(&waiting.message, waiting.due_ms);
        let is_recorded = waiting.message.idle_time().is_some();
        let fits = is_recorded && waiting.due_ms <= lifetime.due_ms(idle);
        return Ok((!fits).then_some(idle));
    }

    // After the timer: one that fires in between is seen as a message.
    let partition = &location.partition;
    let messages = partition.messages();
    let has_fired = messages.has_expiry_message(class.as_str(), object.as_str())?;
    Ok((!has_fired).then(|| lifetime.without_timer(partition.now_ms())))
}

/// The timer that deletes the object when it has been idle for its lifetime.
pub(super) fn object_timer(
    snapshot: &TurnSnapshot,
    lifetime: Lifetime,
    idle: IdleTime,
) -> OutgoingMessage {
    let partition = snapshot.location.partition.id();
    let (class, object) = (snapshot.class.as_str(), snapshot.object.as_str());
    let mut timer = OutgoingMessage::expiry(class, object, partition, lifetime.due_ms(idle));
    if snapshot.location.has_value_expiry {
        timer.message.payload = idle.encode_to_vec().into();
    }
    bound(snapshot, timer)
}

/// Binds a timer to the class of its object. Its message can outlast a purge, and must delete
/// nothing in the next class.
pub(super) fn bound(snapshot: &TurnSnapshot, mut timer: OutgoingMessage) -> OutgoingMessage {
    timer.message.class_number = Some(snapshot.location.class);
    timer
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

#[cfg(test)]
mod tests {
    use super::*;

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
