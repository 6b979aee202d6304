//! The keys of a partition's messages, and of its clock. They follow `partition, generation, 0` in
//! the state database (see `storage/key_layout.rs`). They are on disks: assigned bytes never
//! change.
//!
//! | key | value |
//! | --- | --- |
//! | `04` | the clock: the latest time that a leader has proposed, in milliseconds since the Unix epoch |
//! | `07, to partition, number` | a message in the outbox |
//! | `08 00, due time, index, nth` | a timer, or a connection |
//! | `08 01, class, object, name` | the key of the timer with this name |
//! | `08 02, queue` | number of timers whose messages will enter this queue |
//! | `08 03, class, object, due time, index, nth` | a timer that became due while a turn had locked its object |
//! | `08 04, class, object` | number and size of the object's timers |
//! | `08 05, class number, name` | the last time of a schedule that was decided |
//! | `09 00, queue, number` | a message in a delivery queue |
//! | `09 01, ready time, index, nth` | names the first message of a delivery queue |
//! | `09 02, queue` | bounds of a delivery queue that is not empty |
//! | `09 03, class number, object, invocation` | where an asynchronous call is stored |
//! | `09 04, class number, object` | number and size of the asynchronous calls that wait for the object |
//! | `09 05, class number, kind, object, name` | a task or a workflow |
//! | `09 06, workflow, position` | an entry in the journal of a workflow |
//! | `09 07, workflow` | the positions of these entries |
//! | `09 08, workflow` | nothing: the workflow is paused |
//! | `09 09, workflow, step` | names the child workflow that this step has started |
//! | `09 0a, class number, state, object, workflow` | a workflow that has ended |
//! | `09 0b, time, index, nth` | names an ended workflow that is deleted at this time |
//! | `09 0c, message` | why the message waits for another attempt |
//! | `09 10, group` | a group with unfinished tasks |
//! | `09 11, class, object` | number of the object's dead letters, and which are erased |
//! | `09 12, class number, state, object, workflow` | an ended workflow of a deleted object, until it expires |
//! | `09 18, class number, digest of an object id` | when the object was last erased |
//! | `0a 00, to partition` | bounds of the outbox for this partition |
//! | `0a 01, from partition` | high-water mark: number of the last message accepted from this partition |
//! | `0b, class, index, nth` | a dead letter |
//!
//! Single bytes are hexadecimal. Other numbers are big-endian `u64`, `nth` is `u32`. A *queue* is
//! named by receiver class, receiver, sender class and sender, each as escaped text. The receiver
//! is empty for a function. The sender class is empty for an asynchronous call. For an asynchronous
//! call of a function, the sender is the invocation id, so that such calls run in parallel. The
//! queue of a task or of a waiting workflow also has the id of its message.

use oprc_types::id::{ClassId, ClassName, PartitionId};
use oprc_types::wire::JobKind;
use sha2::{Digest as _, Sha256};

use crate::error::OdgmError;
use crate::records::{DeadLetterKey, EndState, JobAddress, Message, ReadyKey};
use crate::storage::key_encoding::{push_text, take_text};

pub(super) const CLOCK: Kind = Kind(&[0x04]);
pub(super) const OUTBOX_MESSAGE: Kind = Kind(&[0x07]);
pub(crate) const DEAD_LETTER: Kind = Kind(&[0x0b]);

pub(crate) const TIMER: Kind = Kind(&[0x08, 0x00]);
pub(super) const TIMER_NAME: Kind = Kind(&[0x08, 0x01]);
pub(super) const QUEUE_TIMERS: Kind = Kind(&[0x08, 0x02]);
pub(crate) const PARKED_TIMER: Kind = Kind(&[0x08, 0x03]);
pub(super) const TIMER_TOTALS: Kind = Kind(&[0x08, 0x04]);
pub(crate) const SCHEDULE: Kind = Kind(&[0x08, 0x05]);
pub(super) const QUEUED_MESSAGE: Kind = Kind(&[0x09, 0x00]);
pub(super) const READY_MESSAGE: Kind = Kind(&[0x09, 0x01]);
pub(super) const QUEUE: Kind = Kind(&[0x09, 0x02]);
pub(crate) const INVOCATION: Kind = Kind(&[0x09, 0x03]);
pub(super) const QUEUED_INVOCATIONS: Kind = Kind(&[0x09, 0x04]);
pub(crate) const JOB: Kind = Kind(&[0x09, 0x05]);
pub(super) const JOURNAL: Kind = Kind(&[0x09, 0x06]);
pub(super) const JOURNAL_INDEX: Kind = Kind(&[0x09, 0x07]);
pub(super) const PAUSED_WORKFLOW: Kind = Kind(&[0x09, 0x08]);
pub(super) const CHILD_WORKFLOW: Kind = Kind(&[0x09, 0x09]);
pub(crate) const ENDED_WORKFLOW: Kind = Kind(&[0x09, 0x0a]);
pub(super) const WORKFLOW_EXPIRY: Kind = Kind(&[0x09, 0x0b]);
pub(super) const FAILURE: Kind = Kind(&[0x09, 0x0c]);
pub(crate) const TASK_GROUP: Kind = Kind(&[0x09, 0x10]);
const OBJECT_LETTERS: Kind = Kind(&[0x09, 0x11]);
pub(super) const HIDDEN_WORKFLOW: Kind = Kind(&[0x09, 0x12]);
/// Written only with `Feature::ErasureTimes`.
pub(crate) const ERASURE_TIME: Kind = Kind(&[0x09, 0x18]);
pub(super) const OUTBOX: Kind = Kind(&[0x0a, 0x00]);
pub(crate) const HIGH_WATER_MARK: Kind = Kind(&[0x0a, 0x01]);

/// A delayed message that an object sends to itself without a name gets a name with this prefix.
pub(crate) const UNNAMED_TIMER_PREFIX: &str = "\0own/";

/// Builds a key from its kind, part by part. A key that lacks its last parts is the prefix of all
/// keys that have the others.
pub(crate) trait KeyParts: Into<Vec<u8>> {
    /// Appends bytes as they are.
    fn raw(self, bytes: impl AsRef<[u8]>) -> Vec<u8> {
        let mut key: Vec<u8> = self.into();
        key.extend_from_slice(bytes.as_ref());
        key
    }

    /// Appends a number, so that keys sort by it.
    fn number(self, number: u64) -> Vec<u8> {
        self.raw(number.to_be_bytes())
    }

    /// Appends the id of a class.
    fn class(self, class: ClassId) -> Vec<u8> {
        self.number(class.0)
    }

    /// Appends the id of a partition.
    fn partition(self, partition: PartitionId) -> Vec<u8> {
        self.number(partition.0)
    }

    /// Appends a text that other parts can follow; nothing for `None`.
    fn text<'t>(self, text: impl Into<Option<&'t str>>) -> Vec<u8> {
        let mut key = self.into();
        if let Some(text) = text.into() {
            push_text(&mut key, text);
        }
        key
    }

    /// Appends a time and a log position.
    fn at(self, at: ReadyKey) -> Vec<u8> {
        self.number(at.at_ms)
            .number(at.index)
            .raw(at.nth.to_be_bytes())
    }
}

impl KeyParts for Kind {}
impl KeyParts for Vec<u8> {}

/// The first bytes of a key.
#[derive(Clone, Copy)]
pub(crate) struct Kind(pub(crate) &'static [u8]);

impl From<Kind> for Vec<u8> {
    fn from(kind: Kind) -> Self {
        // Most keys fit, so they need one allocation.
        Self::with_capacity(96).raw(kind.0)
    }
}

/// A message in the outbox for `to_partition`.
pub(super) fn outbox_message(to_partition: PartitionId, number: u64) -> Vec<u8> {
    OUTBOX_MESSAGE.partition(to_partition).number(number)
}

/// The entry that finds a timer by its name.
pub(crate) fn timer_name(class: ClassId, object: &str, name: &str) -> Vec<u8> {
    TIMER_NAME.class(class).text(object).raw(name)
}

/// Number and size of an object's timers.
pub(crate) fn timer_totals(class: ClassId, object: &str) -> Vec<u8> {
    TIMER_TOTALS.class(class).raw(object)
}

/// The name of the delivery queue that a message enters. Its messages run in order.
pub(super) fn queue_of(message: &Message) -> Vec<u8> {
    let receiver = Kind(&[]).text(&*message.class).text(&*message.object);
    receiver
        .text(&*message.from_class)
        .text(&*message.from_object)
        .text(message.has_own_queue().then_some(&*message.id))
}

/// The class that the messages of a queue are for.
pub(super) fn receiver_class(mut queue: &[u8]) -> Option<ClassName> {
    ClassName::parse(&take_text(&mut queue)?).ok()
}

/// The object that the messages of a queue are for. `None` if they call functions.
pub(super) fn receiver_object(mut queue: &[u8]) -> Option<String> {
    take_text(&mut queue)?;
    take_text(&mut queue).filter(|object| !object.is_empty())
}

/// A message in a delivery queue.
pub(super) fn queued_message(queue: &[u8], number: u64) -> Vec<u8> {
    QUEUED_MESSAGE.raw(queue).number(number)
}

/// The entry that finds an asynchronous call by its invocation id.
pub(crate) fn invocation(class: ClassId, object: &str, invocation: &str) -> Vec<u8> {
    INVOCATION.class(class).text(object).raw(invocation)
}

/// The prefix of the tasks or workflows of a class.
pub(crate) fn jobs(class: ClassId, kind: JobKind) -> Vec<u8> {
    JOB.class(class).raw([kind as u8])
}

/// A task or a workflow.
pub(crate) fn job(job: JobAddress<'_>) -> Vec<u8> {
    jobs(job.class, job.kind).text(job.object).raw(job.name)
}

/// The entry that marks a workflow as paused. `job` is its key, or a prefix of such keys, so the
/// paused workflows have the order of all workflows.
pub(super) fn paused_workflow(job: &[u8]) -> Vec<u8> {
    PAUSED_WORKFLOW.raw(&job[JOB.0.len()..])
}

/// An entry in the journal of a workflow.
pub(super) fn journal_entry(workflow: &str, position: u64) -> Vec<u8> {
    JOURNAL.text(workflow).number(position)
}

/// The prefix of the workflows of a class that have ended in this state.
pub(super) fn ended_workflows(class: ClassId, state: EndState) -> Vec<u8> {
    ENDED_WORKFLOW.class(class).raw([state as u8])
}

/// A workflow that has ended.
pub(super) fn ended_workflow(job: JobAddress<'_>, state: EndState) -> Vec<u8> {
    ended_workflows(job.class, state)
        .text(job.object)
        .raw(job.name)
}

/// A dead letter.
pub(crate) fn dead_letter(class: &str, key: DeadLetterKey) -> Vec<u8> {
    DEAD_LETTER
        .text(class)
        .number(key.index)
        .raw(key.nth.to_be_bytes())
}

/// The record about the dead letters of an object.
pub(super) fn object_letters(class: &str, object: &str) -> Vec<u8> {
    OBJECT_LETTERS.text(class).raw(object)
}

/// The time of the last erasure of an object. A timer can wait for years, so this record stays
/// until its class is purged. An id can be personal data, so the key has only its digest.
pub(super) fn erasure_time(class: ClassId, object: &str) -> Vec<u8> {
    ERASURE_TIME.class(class).raw(&Sha256::digest(object)[..16])
}

/// Takes the last bytes off a key. Keys are parsed from their end, so they may still have the
/// prefix of their partition.
pub(super) fn take_last<const N: usize>(key: &mut &[u8]) -> Result<[u8; N], OdgmError> {
    let short = || OdgmError::corrupt("a record of messages", "its key is too short");
    let (rest, last) = key.split_last_chunk().ok_or_else(short)?;
    *key = rest;
    Ok(*last)
}

/// Parses the key of a dead letter.
pub(crate) fn parse_dead_letter(mut key: &[u8]) -> Result<DeadLetterKey, OdgmError> {
    let nth = u32::from_be_bytes(take_last(&mut key)?);
    let index = u64::from_be_bytes(take_last(&mut key)?);
    Ok(DeadLetterKey { index, nth })
}

/// Parses the key of a timer or of a ready message.
pub(crate) fn parse_at(mut key: &[u8]) -> Result<ReadyKey, OdgmError> {
    let DeadLetterKey { index, nth } = parse_dead_letter(&take_last::<12>(&mut key)?)?;
    let at_ms = u64::from_be_bytes(take_last(&mut key)?);
    Ok(ReadyKey { at_ms, index, nth })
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
        assert_eq!(parse_at(&TIMER.at(key)).ok(), Some(key));
        let dead = DeadLetterKey {
            index: 5,
            nth: u32::MAX,
        };
        assert_eq!(parse_dead_letter(&dead_letter("C", dead)).ok(), Some(dead));
        assert!(parse_at(TIMER.0).is_err());
        let queue = queue_of(&Message {
            class: "R".into(),
            from_class: "S".into(),
            ..Message::default()
        });
        assert_eq!(receiver_class(&queue), ClassName::parse("R").ok());
    }

    #[test]
    fn assigned_bytes_never_change() {
        assert_eq!(CLOCK.0, [4]);
        assert_eq!(
            outbox_message(PartitionId(1), 2),
            [7, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2]
        );
        assert_eq!(&timer_name(ClassId(1), "o", "k")[..2], [8, 1]);
        assert_eq!(TIMER.0, [8, 0]);
        assert_eq!(
            SCHEDULE.class(ClassId(1)).raw("s"),
            [8, 5, 0, 0, 0, 0, 0, 0, 0, 1, b's']
        );
        assert_eq!(READY_MESSAGE.0, [9, 1]);
        assert_eq!(OUTBOX.0, [10, 0]);
        let digest = 0xba78_16bf_8f01_cfea_4141_40de_5dae_2223_u128.to_be_bytes();
        assert_eq!(
            erasure_time(ClassId(1), "abc"),
            [&[9, 0x18, 0, 0, 0, 0, 0, 0, 0, 1], &digest[..]].concat()
        );
        assert_eq!(DEAD_LETTER.text("C"), [11, b'C', 0, 0]);
    }
}
