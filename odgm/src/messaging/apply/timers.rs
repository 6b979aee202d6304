//! Messages that are not due yet. They wait in the sender's partition, so that the sender can
//! replace or cancel them in its own commit.

use oprc_types::id::ClassId;

use super::transaction::MessageTransaction;
use super::{job_index, outbox};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{CONNECTION_PREFIX, FireTimers, OutgoingMessage, ReadyKey, TimerRecord};
use crate::storage::scan::decode;

/// Size of the timers that one entry fires. A single timer may be larger.
const FIRED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Whether the sender has a timer of this name.
pub(crate) fn has_timer(
    messages: &MessageTransaction<'_>,
    class: ClassId,
    object: &str,
    name: &str,
) -> Result<bool, OdgmError> {
    let key = keys::timer_name(class, object, name);
    Ok(messages.get::<ReadyKey>(&key)?.is_some())
}

/// Stores a timer. `class` is the number of the sender's class.
pub(super) fn set(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    at: ReadyKey,
    outgoing: OutgoingMessage,
) -> Result<(), OdgmError> {
    if let Some(name) = &outgoing.key {
        let key = keys::timer_name(class, &outgoing.message.from_object, name);
        messages.put(key, &at);
    }
    let timer = TimerRecord { outgoing, class };
    messages.put(keys::TIMER.at(at), &timer);
    messages.wakeups.timers = true;
    count(messages, &timer, 1)
}

/// Cancels the sender's timer of this name. Returns whether there was one.
pub(crate) fn cancel(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
    name: &str,
) -> Result<bool, OdgmError> {
    let Some(at) = messages.get(&keys::timer_name(class, object, name))? else {
        return Ok(false);
    };
    let parked = keys::PARKED_TIMER.class(class).text(object).at(at);
    for key in [keys::TIMER.at(at), parked] {
        if let Some(timer) = messages.get::<TimerRecord>(&key)? {
            // A workflow may have been handed signals.
            job_index::remove(messages, &timer.outgoing.message)?;
            return remove(messages, key, &timer).map(|()| true);
        }
    }
    Ok(false)
}

/// Cancels all timers of an object, because it is deleted. Its connections remain: they get the
/// messages of its last turn.
pub(crate) fn cancel_all(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<(), OdgmError> {
    let prefix = keys::timer_name(class, object, "");
    for key in messages.keys(&prefix)? {
        let name = String::from_utf8_lossy(&key[prefix.len()..]);
        if !name.starts_with(CONNECTION_PREFIX) {
            cancel(messages, class, object, &name)?;
        }
    }
    Ok(())
}

/// Deletes those of the timers that objects of `class` have set.
pub(crate) fn purge(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    timers: &[ReadyKey],
) -> Result<(), OdgmError> {
    for at in timers {
        let key = keys::TIMER.at(*at);
        if let Some(timer) = messages.get::<TimerRecord>(&key)?
            && timer.class == class
        {
            job_index::remove(messages, &timer.outgoing.message)?;
            remove(messages, key, &timer)?;
        }
    }
    Ok(())
}

/// Removes the timer with this key, and everything that refers to it.
fn remove(
    messages: &mut MessageTransaction<'_>,
    key: Vec<u8>,
    timer: &TimerRecord,
) -> Result<(), OdgmError> {
    messages.delete(key);
    if let Some(name) = &timer.outgoing.key {
        let object = &timer.outgoing.message.from_object;
        messages.delete(keys::timer_name(timer.class, object, name));
    }
    count(messages, timer, -1)
}

/// Counts a timer that is stored (1) or removed (-1): for its class, for its delivery queue and for
/// its object. A connection counts only for its class.
fn count(
    messages: &mut MessageTransaction<'_>,
    timer: &TimerRecord,
    change: i64,
) -> Result<(), OdgmError> {
    let message = &timer.outgoing.message;
    messages.count_stored(message, change);
    if message.connection.is_some() {
        return Ok(());
    }
    messages.count_in(keys::QUEUE_TIMERS.raw(keys::queue_of(message)), 0, change)?;
    let totals = keys::timer_totals(timer.class, &message.from_object);
    messages.count_in(totals, timer.outgoing.bytes(), change)
}

/// Sends the messages of due timers, ordered by due time and then by commit, up to the limits of
/// one entry. Timers of objects that a turn has locked are parked until the lock ends. Returns
/// their number.
pub(super) fn fire(
    messages: &mut MessageTransaction<'_>,
    fire: FireTimers,
) -> Result<u64, OdgmError> {
    let now_ms = messages.now_ms()?;
    let end = keys::TIMER.number(now_ms.saturating_add(1));
    let mut from = keys::TIMER.number(fire.from_ms);

    let mut fired = 0;
    let mut bytes = 0;
    // One at a time, because they can be large.
    while fired < fire.limit
        && let Some((key, record)) = messages.first(&from[..]..&end[..])?
    {
        bytes += record.len();
        if bytes > FIRED_BYTES_MAX && fired > 0 {
            break;
        }

        let timer: TimerRecord = decode(&record)?;
        from = key.clone().raw([0]); // the next key
        let object = &*timer.outgoing.message.from_object;
        if messages.store.is_object_locked(timer.class, object)? {
            // The turn was told that the timer exists, and may still cancel or replace it.
            let parked = keys::PARKED_TIMER.class(timer.class).text(object);
            messages.put(parked.at(keys::parse_at(&key)?), &timer);
            messages.delete(key);
        } else {
            remove(messages, key, &timer)?;
            outbox::route(
                messages,
                &timer.outgoing.message,
                timer.outgoing.to_partition,
            )?;
        }
        fired += 1;
    }
    Ok(u64::from(fired))
}

/// Sends the messages of an object's timers that became due while a turn had locked the object.
pub(crate) fn send_parked(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<(), OdgmError> {
    for key in messages.keys(&keys::PARKED_TIMER.class(class).text(object))? {
        if let Some(timer) = messages.get::<TimerRecord>(&key)? {
            remove(messages, key, &timer)?;
            outbox::route(
                messages,
                &timer.outgoing.message,
                timer.outgoing.to_partition,
            )?;
        }
    }
    Ok(())
}
