//! Queued messages and dead letters as items of work. They are stored by the name of their class,
//! so those of a purged class with that name are hidden.

use oprc_odgm::{DeadLetterKey, DeadLetterRecord, Message, MessageKind, PageRange};
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, ClassName, PartitionId};
use oprc_types::wire::{JobKind, Work, WorkFilter, WorkKind, WorkState};
use prost::Message as _;

use super::item::{Batch, Item, Record, Selection, batch, invalid_cursor, party};
use crate::invocations::InvocationKey;
use crate::messages::purged_receivers::is_for_purged_class;

/// Reads the messages and asynchronous calls that are not finished, ordered by delivery queue.
pub(super) fn queued(selection: &Selection<'_>, range: PageRange<'_>) -> Result<Batch, Problem> {
    let WorkFilter { class, object, .. } = selection.filter;
    let messages = selection.partition.messages();
    let page = messages.inbox_page(class, object.as_deref(), range)?;
    batch(page.items, page.more, |_, message| {
        let is_listed_as_job = selection.class != ClassId::NONE
            && message
                .job()
                .is_some_and(|job| job.class == selection.class);
        if is_listed_as_job || is_for_purged_class(selection.turns, &message) {
            return Ok(None);
        }
        queued_item(selection, message).map(Some)
    })
}

fn queued_item(selection: &Selection<'_>, message: Message) -> Result<Item, Problem> {
    let partition = &selection.partition;
    let mut work = describe(&message);
    let mut backoff = None;
    if let Some(failure) = partition.messages().backing_off(&message)? {
        work.set_state(WorkState::Retrying);
        work.attempts = failure.attempts;
        work.problem = Some(failure.problem);
        work.due_ms = Some(failure.ready.at_ms);
        backoff = Some(failure.ready);
    }
    if backoff.is_none_or(|key| key.at_ms <= partition.now_ms()) {
        selection.show_worker(&message, &mut work);
    }
    let Some(call) = message.async_invocation else {
        return Ok(Item::new(work, Record::Message { backoff }));
    };

    let key = InvocationKey {
        class: call.class,
        object: message.object,
        invocation: call.invocation,
    };
    // A cancelled call stays in its queue until the calls before it are finished.
    if key
        .pending(partition)?
        .is_some_and(|pending| pending.is_cancelled)
    {
        work.set_state(WorkState::Cancelled);
        return Ok(Item::new(work, Record::ReadOnly));
    }
    if selection.running.is_running(&key) {
        work.set_state(WorkState::Running);
        backoff = None;
    }
    let fingerprint = call.fingerprint;
    Ok(Item::new(
        work,
        Record::Call {
            backoff,
            fingerprint,
        },
    ))
}

/// A message as pending work, without its arguments.
fn describe(message: &Message) -> Work {
    let job = message.job();
    let call = message.async_invocation.as_ref();
    let kind = match job.map(|job| job.kind) {
        Some(JobKind::Task) => WorkKind::Task,
        Some(JobKind::Workflow) => WorkKind::Workflow,
        None if call.is_some() => WorkKind::Call,
        None => WorkKind::Message,
    };
    let object = job.map_or(message.object.as_str(), |job| job.object);
    let invocation = call.map_or(&message.id, |call| &call.invocation);
    // Clients and the timers of expiry are no senders.
    let has_sender = ClassName::parse(&message.from_class).is_ok();
    Work {
        id: invocation.clone(),
        kind: kind as i32,
        object: (!object.is_empty()).then(|| object.to_owned()),
        method: Some(message.method.clone()),
        invocation: invocation.clone(),
        caller: call.map(|call| call.caller.clone()).unwrap_or_default(),
        sender: has_sender.then(|| party(&message.from_class, &message.from_object)),
        triggered: message.triggered,
        since_ms: Some(message.sent_ms),
        ..Work::default()
    }
}

/// Reads dead letters, oldest first. Those that the filter names are looked up one at a time.
pub(super) fn dead_letters(
    selection: &Selection<'_>,
    range: PageRange<'_>,
) -> Result<Batch, Problem> {
    let WorkFilter { class, ids, .. } = selection.filter;
    let partition = selection.partition.id();
    let messages = selection.partition.messages();
    let after = (!range.after.is_empty()).then(|| DeadLetterKey::decode(range.after));
    let after = after.transpose().map_err(|_| invalid_cursor())?;
    let item = |key, letter: DeadLetterRecord| {
        let is_hidden = is_for_purged_class(selection.turns, &letter.message);
        (!is_hidden).then(|| dead_letter(DeadLetterId { partition, key }, letter))
    };

    if ids.is_empty() {
        let (letters, more) = messages.dead_letters(class, after, range.items, range.bytes)?;
        let items = letters
            .into_iter()
            .map(|(key, letter)| (key.encode_to_vec(), item(key, letter)))
            .collect();
        return Ok(Batch { items, more });
    }

    let named = ids.iter().filter_map(|id| DeadLetterId::parse(id));
    let remaining = named.filter(|id| id.partition == partition && Some(id.key) > after);
    let next = remaining.map(|id| id.key).min();
    let found = next.map(|key| (key.encode_to_vec(), key));
    batch(found, next.is_some(), |_, key| {
        let letter = messages.dead_letter(class, key)?;
        Ok(letter.and_then(|letter| item(key, letter)))
    })
}

fn dead_letter(id: DeadLetterId, letter: DeadLetterRecord) -> Item {
    let mut work = Work {
        id: id.text(),
        state: WorkState::DeadLetter as i32,
        attempts: letter.attempts,
        problem: Some(letter.problem),
        ended_ms: Some(letter.failed_at_ms),
        payload: Some(letter.message.payload.clone()),
        effects: letter.effects,
        ..describe(&letter.message)
    };
    if letter.is_synchronous {
        work.set_kind(WorkKind::Call);
    }
    let record = Record::DeadLetter {
        key: id.key,
        is_synchronous: letter.is_synchronous,
        is_signal: letter.message.kind() == MessageKind::Signal,
    };
    Item::new(work, record)
}

/// Whether a filter for a whole class has ids, and all are those of dead letters.
pub(super) fn names_only_dead_letters(filter: &WorkFilter) -> bool {
    let WorkFilter { object, ids, .. } = filter;
    object.is_none() && !ids.is_empty() && ids.iter().all(|id| DeadLetterId::parse(id).is_some())
}

/// The id of a dead letter: `dead-PARTITION-INDEX-NTH`, in hexadecimal. A message that is given up
/// again gets another one, so a repeated request does not retry it twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct DeadLetterId {
    partition: PartitionId,
    key: DeadLetterKey,
}

impl DeadLetterId {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix("dead-")?.split('-');
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        let partition = PartitionId(number()?);
        let index = number()?;
        let nth = number()?.try_into().ok()?;
        let key = DeadLetterKey { index, nth };
        // No log entry with the index 0 makes a dead letter, and its position could be empty.
        Some(Self { partition, key }).filter(|id| index > 0 && id.text() == text)
    }

    fn text(self) -> String {
        let DeadLetterKey { index, nth } = self.key;
        format!("dead-{:x}-{index:x}-{nth:x}", self.partition.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_canonical_form_of_an_id_is_accepted() {
        let id = DeadLetterId {
            partition: PartitionId(17),
            key: DeadLetterKey {
                index: u64::MAX,
                nth: 255,
            },
        };
        assert_eq!(id.text(), "dead-11-ffffffffffffffff-ff");
        assert_eq!(DeadLetterId::parse(&id.text()), Some(id));
        for invalid in [
            "",
            "1",
            "1-2",
            "1-0-0",
            "1-2-3-4",
            "1-2-x",
            "01-2-3",
            "1-2-100000000",
            "1-+2-3",
            "1-2-3 ",
        ] {
            assert_eq!(
                DeadLetterId::parse(&format!("dead-{invalid}")),
                None,
                "{invalid}"
            );
        }
    }
}
