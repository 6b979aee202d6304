//! The keys of a partition's messages, and of its clock. They follow `group, generation, 0` in the state
//! database (see `storage/key_layout.rs`). They are on disks: assigned bytes never change.
//!
//! | key | value |
//! | --- | --- |
//! | `04` | the clock: the latest time that a leader has proposed, in milliseconds since the Unix epoch |
//! | `07, to group, number` | a message in the outbox |
//! | `08 00, due time, index, nth` | a timer |
//! | `08 01, class, object, name` | the key of the timer with this name |
//! | `08 02, queue` | number of timers whose messages will enter this queue |
//! | `08 03, class, object, due time, index, nth` | a timer that became due while a turn held its object |
//! | `08 04, class, object` | number and size of the object's timers |
//! | `08 05, class number, name` | the last time of a schedule that was decided |
//! | `09 00, queue, number` | a message in a delivery queue |
//! | `09 01, ready time, index, nth` | names the first message of a delivery queue |
//! | `09 02, queue` | bounds of a delivery queue that is not empty |
//! | `09 03, class number, object, invocation` | where an asynchronous call is stored |
//! | `09 04, class number, object` | number and size of the asynchronous calls that wait for the object |
//! | `09 05, class number, kind, object, name` | a task or a workflow |
//! | `09 06, workflow, position` | an entry in the journal of a workflow |
//! | `0a 00, to group` | bounds of the outbox for this group |
//! | `0a 01, from group` | high-water mark: number of the last message accepted from this group |
//! | `0b, class, index, nth` | a dead letter |
//!
//! Single bytes are hexadecimal. Other numbers are big-endian `u64`, `nth` is `u32`. A *queue* is named by
//! receiver class, receiver, sender class and sender, each as escaped text. The receiver is empty for a
//! function. The sender class is empty for an asynchronous call. For an asynchronous call of a function, the
//! sender is the invocation id, so that such calls run in parallel. The queue of a task or of a waiting workflow also has the id of
//! its message.

use oprc_types::id::ClassName;
use oprc_types::wire::JobKind;

use super::job_records::JobAddress;
use super::message::{Message, ReadyKey};
use super::records::DeadLetterKey;
use crate::storage::key_encoding::{push_text, take_text};

const CLOCK: u8 = 0x04;
const OUTBOX_MESSAGE: u8 = 0x07;
const DEAD_LETTER: u8 = 0x0b;

const TIMER: [u8; 2] = [0x08, 0x00];
const TIMER_NAME: [u8; 2] = [0x08, 0x01];
const QUEUE_TIMERS: [u8; 2] = [0x08, 0x02];
const PARKED_TIMER: [u8; 2] = [0x08, 0x03];
const TIMER_TOTALS: [u8; 2] = [0x08, 0x04];
const SCHEDULE: [u8; 2] = [0x08, 0x05];
const QUEUED_MESSAGE: [u8; 2] = [0x09, 0x00];
const READY_MESSAGE: [u8; 2] = [0x09, 0x01];
const QUEUE: [u8; 2] = [0x09, 0x02];
const INVOCATION: [u8; 2] = [0x09, 0x03];
const QUEUED_INVOCATIONS: [u8; 2] = [0x09, 0x04];
const JOB: [u8; 2] = [0x09, 0x05];
const JOURNAL: [u8; 2] = [0x09, 0x06];
const OUTBOX: [u8; 2] = [0x0a, 0x00];
const HIGH_WATER_MARK: [u8; 2] = [0x0a, 0x01];

/// The partition's clock.
pub(crate) fn clock() -> Vec<u8> {
    vec![CLOCK]
}

/// The bounds of the outbox for `to_group`.
pub(crate) fn outbox(to_group: u64) -> Vec<u8> {
    with_numbers(&OUTBOX, &[to_group])
}

/// The beginning of the keys of all outboxes.
pub(crate) fn outboxes_prefix() -> Vec<u8> {
    OUTBOX.to_vec()
}

/// The group that an outbox is for.
pub(crate) fn parse_outbox(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(
        key.strip_prefix(&OUTBOX)?.try_into().ok()?,
    ))
}

/// A message in the outbox for `to_group`.
pub(crate) fn outbox_message(to_group: u64, number: u64) -> Vec<u8> {
    with_numbers(&[OUTBOX_MESSAGE], &[to_group, number])
}

/// The beginning of the keys of all messages in the outbox for `to_group`.
pub(crate) fn outbox_messages_prefix(to_group: u64) -> Vec<u8> {
    with_numbers(&[OUTBOX_MESSAGE], &[to_group])
}

/// The number of the last message accepted from `from_group`.
pub(crate) fn high_water_mark(from_group: u64) -> Vec<u8> {
    with_numbers(&HIGH_WATER_MARK, &[from_group])
}

/// A timer.
pub(crate) fn timer(key: ReadyKey) -> Vec<u8> {
    with_ready_key(TIMER, key)
}

/// The beginning of the keys of all timers.
pub(crate) fn timers_prefix() -> Vec<u8> {
    TIMER.to_vec()
}

/// The first possible key of a timer that is due at `from_ms` or later.
pub(crate) fn timers_from(from_ms: u64) -> Vec<u8> {
    with_numbers(&TIMER, &[from_ms])
}

/// Parses the key of a timer.
pub(crate) fn parse_timer(key: &[u8]) -> Option<ReadyKey> {
    parse_ready_key(key.strip_prefix(&TIMER)?)
}

/// The entry that finds a timer by its name.
pub(crate) fn timer_name(class: u64, object: &str, name: &str) -> Vec<u8> {
    let mut key = timer_names_prefix(class, object);
    key.extend_from_slice(name.as_bytes());
    key
}

/// The beginning of the keys that find an object's timers. The name follows.
pub(crate) fn timer_names_prefix(class: u64, object: &str) -> Vec<u8> {
    let mut key = with_numbers(&TIMER_NAME, &[class]);
    push_text(&mut key, object);
    key
}

/// A timer that became due while a turn held its object.
pub(crate) fn parked_timer(class: u64, object: &str, key: ReadyKey) -> Vec<u8> {
    let mut bytes = parked_timers_prefix(class, object);
    bytes.extend_from_slice(&key.at_ms.to_be_bytes());
    bytes.extend_from_slice(&key.index.to_be_bytes());
    bytes.extend_from_slice(&key.nth.to_be_bytes());
    bytes
}

/// The beginning of the keys of an object's parked timers.
pub(crate) fn parked_timers_prefix(class: u64, object: &str) -> Vec<u8> {
    let mut key = with_numbers(&PARKED_TIMER, &[class]);
    push_text(&mut key, object);
    key
}

/// Number and size of an object's timers.
pub(crate) fn timer_totals(class: u64, object: &str) -> Vec<u8> {
    let mut key = class_timer_totals_prefix(class);
    key.extend_from_slice(object.as_bytes());
    key
}

/// The beginning of the keys of the totals of a class's objects.
pub(crate) fn class_timer_totals_prefix(class: u64) -> Vec<u8> {
    with_numbers(&TIMER_TOTALS, &[class])
}

/// The last time of a schedule that was decided.
pub(crate) fn schedule(class: u64, name: &str) -> Vec<u8> {
    let mut key = class_schedules_prefix(class);
    key.extend_from_slice(name.as_bytes());
    key
}

/// The beginning of the keys of a class's schedules.
pub(crate) fn class_schedules_prefix(class: u64) -> Vec<u8> {
    with_numbers(&SCHEDULE, &[class])
}

/// The number of timers whose messages will enter a queue.
pub(super) fn queue_timers(queue: &[u8]) -> Vec<u8> {
    [&QUEUE_TIMERS, queue].concat()
}

/// The name of the delivery queue that a message enters. Its messages run in order.
pub(super) fn queue_of(message: &Message) -> Vec<u8> {
    let mut queue = Vec::with_capacity(64);
    for part in [
        &message.class,
        &message.object,
        &message.from_class,
        &message.from_object,
    ] {
        push_text(&mut queue, part);
    }
    if message.has_own_queue() {
        push_text(&mut queue, &message.id);
    }
    queue
}

/// The class that the messages of a queue are for.
pub(crate) fn receiver_class(queue: &[u8]) -> Option<ClassName> {
    let mut rest = queue;
    ClassName::parse(&take_text(&mut rest)?).ok()
}

/// The beginning of the keys of an object's delivery queues that are not empty.
pub(crate) fn object_queues_prefix(class: &str, object: &str) -> Vec<u8> {
    let mut key = QUEUE.to_vec();
    push_text(&mut key, class);
    push_text(&mut key, object);
    key
}

/// The bounds of a delivery queue.
pub(crate) fn queue(queue: &[u8]) -> Vec<u8> {
    [&QUEUE, queue].concat()
}

/// A message in a delivery queue.
pub(crate) fn queued_message(queue: &[u8], number: u64) -> Vec<u8> {
    with_numbers(&[&QUEUED_MESSAGE, queue].concat(), &[number])
}

/// The beginning of the keys of the messages in all delivery queues.
pub(crate) fn queued_messages_prefix() -> Vec<u8> {
    QUEUED_MESSAGE.to_vec()
}

/// The beginning of the keys of the messages in the delivery queues of a class, or of one of its objects.
pub(crate) fn receiver_messages_prefix(class: &str, object: Option<&str>) -> Vec<u8> {
    let mut key = queued_messages_prefix();
    push_text(&mut key, class);
    if let Some(object) = object {
        push_text(&mut key, object);
    }
    key
}

/// The entry of a queue's first message.
pub(crate) fn ready_message(key: ReadyKey) -> Vec<u8> {
    with_ready_key(READY_MESSAGE, key)
}

/// The beginning of the keys of all ready messages.
pub(crate) fn ready_messages_prefix() -> Vec<u8> {
    READY_MESSAGE.to_vec()
}

/// Parses the key of a ready message.
pub(crate) fn parse_ready_message(key: &[u8]) -> Option<ReadyKey> {
    parse_ready_key(key.strip_prefix(&READY_MESSAGE)?)
}

/// The beginning of the keys of a class's asynchronous calls.
pub(crate) fn class_invocations_prefix(class: u64) -> Vec<u8> {
    with_numbers(&INVOCATION, &[class])
}

/// The entry that finds an asynchronous call by its invocation id.
pub(crate) fn invocation(class: u64, object: &str, invocation: &str) -> Vec<u8> {
    let mut key = class_invocations_prefix(class);
    push_text(&mut key, object);
    key.extend_from_slice(invocation.as_bytes());
    key
}

/// Number and size of the asynchronous calls that wait for an object.
pub(super) fn queued_invocations(class: u64, object: &str) -> Vec<u8> {
    let mut key = with_numbers(&QUEUED_INVOCATIONS, &[class]);
    key.extend_from_slice(object.as_bytes());
    key
}

/// The beginning of the keys of a class's jobs.
pub(crate) fn class_jobs_prefix(class: u64) -> Vec<u8> {
    with_numbers(&JOB, &[class])
}

/// The beginning of the keys of the tasks or workflows of a class, or of one of its objects.
pub(crate) fn jobs_prefix(class: u64, kind: JobKind, object: Option<&str>) -> Vec<u8> {
    let mut key = class_jobs_prefix(class);
    key.push(kind as u8);
    if let Some(object) = object {
        push_text(&mut key, object);
    }
    key
}

/// A task or a workflow.
pub(crate) fn job(job: JobAddress<'_>) -> Vec<u8> {
    let mut key = jobs_prefix(job.class, job.kind, Some(job.object));
    key.extend_from_slice(job.name.as_bytes());
    key
}

/// The beginning of the keys of a workflow's journal.
pub(crate) fn journal_prefix(workflow: &str) -> Vec<u8> {
    let mut key = JOURNAL.to_vec();
    push_text(&mut key, workflow);
    key
}

/// An entry of a workflow's journal.
pub(super) fn journal_entry(workflow: &str, position: u64) -> Vec<u8> {
    with_numbers(&journal_prefix(workflow), &[position])
}

/// A dead letter.
pub(crate) fn dead_letter(class: &str, key: DeadLetterKey) -> Vec<u8> {
    let mut bytes = class_dead_letters_prefix(class);
    bytes.extend_from_slice(&key.index.to_be_bytes());
    bytes.extend_from_slice(&key.nth.to_be_bytes());
    bytes
}

/// The beginning of the keys of a class's dead letters.
pub(crate) fn class_dead_letters_prefix(class: &str) -> Vec<u8> {
    let mut key = dead_letters_prefix();
    push_text(&mut key, class);
    key
}

/// The beginning of the keys of all dead letters.
pub(crate) fn dead_letters_prefix() -> Vec<u8> {
    vec![DEAD_LETTER]
}

/// Parses the key of a dead letter.
pub(crate) fn parse_dead_letter(key: &[u8]) -> Option<DeadLetterKey> {
    let mut rest = key.strip_prefix(&[DEAD_LETTER])?;
    take_text(&mut rest)?;
    let (index, nth) = rest.split_first_chunk::<8>()?;
    Some(DeadLetterKey {
        index: u64::from_be_bytes(*index),
        nth: u32::from_be_bytes(nth.try_into().ok()?),
    })
}

fn with_numbers(prefix: &[u8], numbers: &[u64]) -> Vec<u8> {
    let mut key = Vec::with_capacity(prefix.len() + 8 * numbers.len() + 4);
    key.extend_from_slice(prefix);
    for number in numbers {
        key.extend_from_slice(&number.to_be_bytes());
    }
    key
}

fn with_ready_key(prefix: [u8; 2], key: ReadyKey) -> Vec<u8> {
    let mut bytes = with_numbers(&prefix, &[key.at_ms, key.index]);
    bytes.extend_from_slice(&key.nth.to_be_bytes());
    bytes
}

fn parse_ready_key(rest: &[u8]) -> Option<ReadyKey> {
    let (at_ms, rest) = rest.split_first_chunk::<8>()?;
    let (index, nth) = rest.split_first_chunk::<8>()?;
    Some(ReadyKey {
        at_ms: u64::from_be_bytes(*at_ms),
        index: u64::from_be_bytes(*index),
        nth: u32::from_be_bytes(nth.try_into().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_parsed_back() {
        let key = ReadyKey {
            at_ms: 3,
            index: u64::MAX,
            nth: 7,
        };
        assert_eq!(parse_ready_message(&ready_message(key)), Some(key));
        assert_eq!(parse_timer(&timer(key)), Some(key));
        let dead = DeadLetterKey {
            index: 5,
            nth: u32::MAX,
        };
        assert_eq!(parse_dead_letter(&dead_letter("C", dead)), Some(dead));
        assert_eq!(parse_outbox(&outbox(77)), Some(77));
        assert_eq!(parse_ready_message(&timer(key)), None);
        let queue = queue_of(&Message {
            class: "R".into(),
            from_class: "S".into(),
            ..Message::default()
        });
        assert_eq!(receiver_class(&queue), ClassName::parse("R").ok());
    }

    #[test]
    fn assigned_bytes_never_change() {
        assert_eq!(clock(), [4]);
        assert_eq!(
            outbox_message(1, 2),
            [7, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2]
        );
        assert_eq!(&timer_name(1, "o", "k")[..2], [8, 1]);
        assert_eq!(timers_prefix(), [8, 0]);
        assert_eq!(schedule(1, "s"), [8, 5, 0, 0, 0, 0, 0, 0, 0, 1, b's']);
        assert_eq!(ready_messages_prefix(), [9, 1]);
        assert_eq!(outboxes_prefix(), [10, 0]);
        assert_eq!(class_dead_letters_prefix("C"), [11, b'C', 0, 0]);
    }
}
