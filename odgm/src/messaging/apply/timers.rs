//! Messages that are not due yet. They wait in the sender's partition, so that the sender can replace or
//! cancel them in its own commit.

use prost::Message as _;

use super::commands::FireTimers;
use super::message::{Message, OutgoingMessage, ReadyKey};
use super::records::{TimerNameRecord, TimerRecord, TimerTotals};
use super::transaction::MessageTransaction;
use super::{job_index, message_keys, outbox};
use crate::error::OdgmError;

/// Size of the timers that one entry fires. A single timer may be larger.
const FIRED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A timer up to this size costs no more to read than its name.
const SMALL_TIMER_BYTES_MAX: usize = 4 * 1024;

/// Whether the sender has a timer of this name.
pub(crate) fn has_timer(
    messages: &MessageTransaction<'_>,
    class: u64,
    object: &str,
    name: &str,
) -> Result<bool, OdgmError> {
    Ok(messages
        .get::<ReadyKey>(&message_keys::timer_name(class, object, name))?
        .is_some())
}

/// Whether timers wait whose messages will enter the same delivery queue as `message`.
pub(super) fn has_earlier_timers(
    messages: &MessageTransaction<'_>,
    message: &Message,
) -> Result<bool, OdgmError> {
    Ok(
        messages.number(&message_keys::queue_timers(&message_keys::queue_of(
            message,
        )))? > 0,
    )
}

/// Stores a timer. `class` is the number of the sender's class.
pub(super) fn set(
    messages: &mut MessageTransaction<'_>,
    class: u64,
    at: ReadyKey,
    outgoing: OutgoingMessage,
) -> Result<(), OdgmError> {
    let timer = TimerRecord { outgoing, class };
    let outgoing = &timer.outgoing;
    if let Some(name) = &outgoing.key {
        let bytes = timer.encoded_len();
        // With the size in its name, the leader need not read a large timer to count a commit.
        let has_size = bytes > SMALL_TIMER_BYTES_MAX;
        messages.put(
            message_keys::timer_name(class, &outgoing.message.from_object, name),
            &TimerNameRecord {
                at_ms: at.at_ms,
                index: at.index,
                nth: at.nth,
                bytes: if has_size { bytes as u64 } else { 0 },
            },
        );
    }
    let queue_timers = message_keys::queue_timers(&message_keys::queue_of(&outgoing.message));
    let count = messages.number(&queue_timers)?;
    messages.put_number(queue_timers, count + 1);
    let key = message_keys::timer_totals(class, &outgoing.message.from_object);
    let TimerTotals { timers, bytes } = messages.get(&key)?.unwrap_or_default();
    messages.put(
        key,
        &TimerTotals {
            timers: timers + 1,
            bytes: bytes + outgoing.bytes() as u64,
        },
    );
    messages.put(message_keys::timer(at), &timer);
    messages.count_stored(&outgoing.message, 1);
    messages.wakeups.timers = true;
    Ok(())
}

/// Cancels the sender's timer of this name. Returns whether there was one.
pub(crate) fn cancel(
    messages: &mut MessageTransaction<'_>,
    class: u64,
    object: &str,
    name: &str,
) -> Result<bool, OdgmError> {
    cancel_by_key(
        messages,
        class,
        object,
        &message_keys::timer_name(class, object, name),
    )
}

/// Cancels all timers of an object, because it is deleted.
pub(crate) fn cancel_all(
    messages: &mut MessageTransaction<'_>,
    class: u64,
    object: &str,
) -> Result<(), OdgmError> {
    for key in messages.keys(&message_keys::timer_names_prefix(class, object))? {
        cancel_by_key(messages, class, object, &key)?;
    }
    Ok(())
}

/// Cancels the timer that the record under `key` names.
fn cancel_by_key(
    messages: &mut MessageTransaction<'_>,
    class: u64,
    object: &str,
    key: &[u8],
) -> Result<bool, OdgmError> {
    let Some(at) = messages.get::<ReadyKey>(key)? else {
        return Ok(false);
    };
    Ok(remove(messages, message_keys::timer(at))?
        || remove(messages, message_keys::parked_timer(class, object, at))?)
}

/// Deletes those of the timers that objects of `class` have set.
pub(crate) fn purge(
    messages: &mut MessageTransaction<'_>,
    class: u64,
    timers: &[ReadyKey],
) -> Result<(), OdgmError> {
    for at in timers {
        let key = message_keys::timer(*at);
        if let Some(timer) = messages.get::<TimerRecord>(&key)?
            && timer.class == class
        {
            job_index::remove(messages, &timer.outgoing.message)?;
            remove(messages, key)?;
        }
    }
    Ok(())
}

/// Removes the timer with this key, and everything that refers to it. Returns whether there was one.
fn remove(messages: &mut MessageTransaction<'_>, key: Vec<u8>) -> Result<bool, OdgmError> {
    let Some(TimerRecord { outgoing, class }) = messages.get(&key)? else {
        return Ok(false);
    };
    messages.delete(key);
    messages.count_stored(&outgoing.message, -1);
    if let Some(name) = &outgoing.key {
        messages.delete(message_keys::timer_name(
            class,
            &outgoing.message.from_object,
            name,
        ));
    }
    let queue_timers = message_keys::queue_timers(&message_keys::queue_of(&outgoing.message));
    match messages.number(&queue_timers)? {
        0 | 1 => messages.delete(queue_timers),
        count => messages.put_number(queue_timers, count - 1),
    }
    let key = message_keys::timer_totals(class, &outgoing.message.from_object);
    match messages.get(&key)? {
        None | Some(TimerTotals { timers: 0 | 1, .. }) => messages.delete(key),
        Some(TimerTotals { timers, bytes }) => {
            let bytes = bytes.saturating_sub(outgoing.bytes() as u64);
            messages.put(
                key,
                &TimerTotals {
                    timers: timers - 1,
                    bytes,
                },
            );
        }
    }
    Ok(true)
}

/// Sends the messages of due timers, ordered by due time and then by commit, up to the limits of one entry.
/// Timers of objects that a turn holds are parked until the lock ends.
/// Returns their number.
pub(super) fn fire(
    messages: &mut MessageTransaction<'_>,
    fire: FireTimers,
) -> Result<u64, OdgmError> {
    let now_ms = messages.now_ms()?;
    let end = message_keys::timers_from(now_ms.saturating_add(1));
    let mut from = message_keys::timers_from(fire.from_ms);
    let mut fired = 0;
    let mut bytes = 0;
    // One at a time, because they can be large.
    while fired < fire.limit
        && let Some((key, record)) = messages.first_stored(&from[..]..&end[..])?
    {
        let at = message_keys::parse_timer(&key)
            .ok_or_else(|| OdgmError::corrupt("a timer", "its key"))?;
        bytes += record.len();
        if bytes > FIRED_BYTES_MAX && fired > 0 {
            break;
        }
        let timer =
            TimerRecord::decode(&*record).map_err(|error| OdgmError::corrupt("a timer", error))?;
        from.clone_from(&key);
        from.push(0); // the next key
        fire_one(messages, key, at, &timer)?;
        fired += 1;
    }
    Ok(u64::from(fired))
}

/// Sends the message of a due timer, or parks it.
fn fire_one(
    messages: &mut MessageTransaction<'_>,
    key: Vec<u8>,
    at: ReadyKey,
    timer: &TimerRecord,
) -> Result<(), OdgmError> {
    let object = &timer.outgoing.message.from_object;
    if messages.is_object_locked(timer.class, object)? {
        // The turn was told that the timer exists, and may still cancel or replace it.
        messages.put(message_keys::parked_timer(timer.class, object, at), timer);
        messages.delete(key);
        return Ok(());
    }
    remove(messages, key)?;
    outbox::route(messages, &timer.outgoing.message, timer.outgoing.to_group)
}

/// Sends the messages of an object's timers that became due while a turn held the object.
pub(crate) fn send_parked(
    messages: &mut MessageTransaction<'_>,
    class: u64,
    object: &str,
) -> Result<(), OdgmError> {
    let prefix = message_keys::parked_timers_prefix(class, object);
    for (key, record) in messages.scan_stored(&prefix)? {
        let timer =
            TimerRecord::decode(&*record).map_err(|error| OdgmError::corrupt("a timer", error))?;
        remove(messages, key)?;
        outbox::route(messages, &timer.outgoing.message, timer.outgoing.to_group)?;
    }
    Ok(())
}
