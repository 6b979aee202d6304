//! Decides which space a commit needs on the disk. Pure.
//!
//! A commit needs space unless it is one of these. Each of them ends something that needed space,
//! so it cannot fill the disk.
//!
//! | exempt commit | what it may add |
//! | --- | --- |
//! | deletes fields, timers, connections or an object, cancels jobs, or settles a message | a problem of [`SMALL_PROBLEM_BYTES_MAX`] |
//! | deletes an object, or consumes a message | also an outcome with a result of [`SMALL_RESULT_BYTES_MAX`] |
//! | cancels an asynchronous call | an outcome with a result of [`CANCELLATION_BYTES_MAX`] |
//! | ends a durable turn | [`LOCK_END_BYTES_MAX`], and a dead letter of [`RELEASE_BYTES_MAX`] |
//!
//! The end of a prepared transaction is not checked at all, because its changes were checked and
//! stored before.

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{
    KIB, LISTED_EFFECT_TEXT_BYTES_MAX, LISTED_EFFECTS_MAX, RELEASED_ARGUMENTS_BYTES_MAX,
};
use oprc_types::wire::{Emitted, NoticeKind};
use prost::Message;

use crate::records::{Change, Commit, LockChange, SettleAction, StoredResult};

/// Size of a commit that only deletes. A larger one needs space for its log entry.
const DELETION_BYTES_MAX: usize = 64 * KIB;
/// Size of the values, messages, events, result and problem that the end of a durable turn adds
/// without space.
const LOCK_END_BYTES_MAX: usize = 4 * KIB;
/// Size of the call and the effects in the dead letter of a released turn. The lock has stored them
/// before.
const RELEASE_BYTES_MAX: usize = 136 * KIB;
/// Size of the failure that a cancellation stores. The host writes it, and not a guest.
const CANCELLATION_BYTES_MAX: usize = KIB;
/// A result up to this size takes about as much as the id of its call.
const SMALL_RESULT_BYTES_MAX: usize = 256;
/// A problem up to this size takes less than the records of its message.
const SMALL_PROBLEM_BYTES_MAX: usize = 64;
/// Replaces the texts of a problem.
const OMITTED_DETAIL: &str = "details omitted for lack of disk space";

// The rest is for names and ids.
const _: () = assert!(
    RELEASED_ARGUMENTS_BYTES_MAX + LISTED_EFFECTS_MAX * 2 * LISTED_EFFECT_TEXT_BYTES_MAX + 8 * KIB
        <= RELEASE_BYTES_MAX
);

/// Why an operation needs space. A host refuses later variants first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Growth {
    /// A deletion stores its outcome, or the messages of its triggers. Refused in the last quarter
    /// of the disk's reserve.
    Deletion,
    /// It stores new data. Refused in the reserve.
    Data,
}

/// Why a commit needs space. `None` if it is exempt.
pub(crate) fn growth(commit: &Commit) -> Option<Growth> {
    match commit.lock_change {
        // The usual commit needs no closer look.
        None if commit.writes.iter().any(|write| write.value.is_some()) => Some(Growth::Data),
        None => growth_without_lock(commit),
        // A small end is exempt. Otherwise objects would remain locked on a full disk.
        Some(LockChange::End(_)) => {
            let added = data_bytes(commit) + message_bytes(commit) + large_result_bytes(commit);
            let is_large =
                added > LOCK_END_BYTES_MAX || release_bytes(commit) > Some(RELEASE_BYTES_MAX);
            is_large.then_some(Growth::Data)
        }
        Some(_) => Some(Growth::Data),
    }
}

fn growth_without_lock(commit: &Commit) -> Option<Growth> {
    let existed = commit.base.version > 0;
    let sends = message_bytes(commit) > 0;
    let creates_object = !existed && !matches!(commit.change(), Change::Keep | Change::Delete);
    // The triggers of an object may send messages when it is deleted.
    let adds_data = creates_object
        || data_bytes(commit) > 0
        || release_bytes(commit).is_some()
        || (sends && !deletes_object(commit));
    if adds_data || commit.bytes() > DELETION_BYTES_MAX {
        return Some(Growth::Data);
    }
    let is_outcome_exempt = commit.outcome.is_none()
        || cancels_call(commit)
        || (ends_record(commit) && large_result_bytes(commit) == 0);
    if is_outcome_exempt && !sends {
        return None;
    }
    let deletes_fields = match commit.change() {
        Change::Delete | Change::Replace | Change::Recreate => existed,
        Change::Merge => !commit.writes.is_empty() || !commit.cleared.is_empty(),
        Change::Keep => false,
    };
    let marks_object = commit.sends.iter().any(|sent| sent.message.is_deletion());
    if deletes_fields || marks_object || !commit.cancels.is_empty() {
        Some(Growth::Deletion)
    } else {
        Some(Growth::Data)
    }
}

/// Removes what a commit can do without, so that messages drain and durable turns end without
/// space. Returns whether the commit has changed.
pub(crate) fn omit_details(commit: &mut Commit) -> bool {
    let bytes = commit.bytes();
    let omits_result = ends_record(commit) && large_result_bytes(commit) > 0;
    let of_message = commit
        .settle
        .iter_mut()
        .flat_map(|settle| &mut settle.problem);
    let of_call = commit.released.iter_mut().map(|call| &mut call.problem);
    for problem in of_message.chain(of_call) {
        if problem.encoded_len() > SMALL_PROBLEM_BYTES_MAX {
            *problem = without_texts(problem);
        }
    }
    // A calling turn must get the same result if it runs again.
    if let Some(outcome) = &mut commit.outcome
        && omits_result
        && !outcome.is_nested
    {
        match &mut outcome.result {
            Some(StoredResult::Failed(problem)) => *problem = without_texts(problem),
            Some(StoredResult::Invoked(invoked)) => {
                let bytes = invoked.payload.as_ref().map_or(0, Bytes::len);
                outcome.result = Some(StoredResult::Dropped(bytes as u64));
            }
            _ => {}
        }
    }
    // Only triggers have sent them. They must not keep the object locked.
    if is_release(commit) && growth(commit).is_some() {
        commit.sends.clear();
    }
    commit.bytes() != bytes
}

/// Whether the commit fails a durable turn by releasing it. A dead letter with `denied` only
/// reports refused messages, and its turn may have succeeded.
fn is_release(commit: &Commit) -> bool {
    let settle = commit.settle.as_ref();
    let call = commit.released.as_ref();
    settle.is_some_and(|settle| settle.effects.is_some())
        || call.is_some_and(|call| call.problem.kind() != Code::Denied)
}

fn without_texts(problem: &Problem) -> Problem {
    // Clients parse the error of a function as JSON.
    let error = if problem.error.is_empty() { "" } else { "null" };
    Problem {
        code: problem.code,
        execution: problem.execution,
        detail: OMITTED_DETAIL.to_owned(),
        error: error.to_owned(),
        is_passed_on: problem.is_passed_on,
        ..Problem::default()
    }
}

fn deletes_object(commit: &Commit) -> bool {
    commit.change() == Change::Delete && commit.base.version > 0
}

/// Whether the commit deletes an object, a message or a lock. That can happen only once.
fn ends_record(commit: &Commit) -> bool {
    deletes_object(commit)
        || matches!(&commit.settle, Some(settle) if settle.action() == SettleAction::Consumed)
        || matches!(commit.lock_change, Some(LockChange::End(_)))
}

/// Whether the commit cancels an asynchronous call, which lets the partition delete it. The
/// cancellation of a nested call deletes nothing, and a guest can repeat it.
fn cancels_call(commit: &Commit) -> bool {
    commit.ignores_version
        && matches!(result(commit), Some(StoredResult::Failed(why)) if why.kind() == Code::Conflict)
        && large_result_bytes(commit) <= CANCELLATION_BYTES_MAX
}

fn result(commit: &Commit) -> Option<&StoredResult> {
    commit.outcome.as_ref()?.result.as_ref()
}

/// The size of the result; 0 if it is small.
fn large_result_bytes(commit: &Commit) -> usize {
    let bytes = result(commit).map_or(0, StoredResult::encoded_len);
    if_above(SMALL_RESULT_BYTES_MAX, bytes)
}

/// The size of values, events, a workflow's progress, and problems unless they are small. A settled
/// message only moves, or its reply or the end of its workflow takes its place.
fn data_bytes(commit: &Commit) -> usize {
    let settle = commit.settle.as_ref();
    let progress = settle.and_then(|settle| settle.progress.as_ref());
    let problem_bytes = optional_bytes(settle.and_then(|settle| settle.problem.as_ref()))
        + optional_bytes(commit.released.as_ref().map(|call| &call.problem));
    list_bytes(commit.writes.iter().filter(|write| write.value.is_some()))
        + list_bytes(commit.emitted.iter().filter(|item| !is_removal(item)))
        + optional_bytes(progress.filter(|progress| progress.end.is_none()))
        + if_above(SMALL_PROBLEM_BYTES_MAX, problem_bytes)
}

/// Whether it is the notice with which a commit removes a connection.
fn is_removal(emitted: &Emitted) -> bool {
    let kind = emitted.notice.map(|notice| notice.kind());
    kind == Some(NoticeKind::Removed)
}

fn message_bytes(commit: &Commit) -> usize {
    // A commit that deletes due fields replaces its own message by the timer for the next ones.
    let sends = commit
        .sends
        .iter()
        .filter(|sent| !sent.message.is_deletion() && sent.message.due_fields_from().is_none());
    list_bytes(sends.filter(|sent| !sent.message.kind().is_cancellation()))
}

/// The size of the dead letter without its problem, if the commit releases a durable turn.
fn release_bytes(commit: &Commit) -> Option<usize> {
    let of_message = commit.settle.iter().flat_map(|settle| &settle.effects);
    let calls = commit.released.iter();
    let of_call = calls.map(|call| call.call.encoded_len() + call.effects.encoded_len());
    let sizes = of_message.map(Message::encoded_len).chain(of_call);
    sizes.reduce(usize::saturating_add)
}

fn if_above(small_max: usize, bytes: usize) -> usize {
    if bytes > small_max { bytes } else { 0 }
}

fn optional_bytes(field: Option<&impl Message>) -> usize {
    field.map_or(0, Message::encoded_len)
}

/// The encoded length of a repeated field. Empty items count too.
fn list_bytes<'i, M: Message + 'i>(items: impl IntoIterator<Item = &'i M>) -> usize {
    let item_bytes = |item: &M| {
        let bytes = item.encoded_len();
        1 + prost::length_delimiter_len(bytes) + bytes
    };
    items.into_iter().map(item_bytes).sum()
}

#[cfg(test)]
#[path = "commit_growth_tests.rs"]
mod tests;
