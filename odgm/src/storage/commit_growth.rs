//! Decides which space a commit needs on the disk. Pure.
//!
//! [`Contents::of`] names every field of a commit, so a new field does not compile until it is classified. A commit needs
//! space unless it is one of these. Each of them ends something that needed space, so it cannot fill the disk.
//!
//! | exempt commit | what it may add |
//! | --- | --- |
//! | deletes fields, timers or an object, cancels jobs, or settles a message | a problem of [`SMALL_PROBLEM_BYTES_MAX`] |
//! | deletes an object, or consumes a message | also an outcome with a result of [`SMALL_RESULT_BYTES_MAX`] |
//! | cancels an asynchronous call | an outcome with a result of [`CANCELLATION_BYTES_MAX`] |
//! | ends a durable turn | [`LOCK_END_BYTES_MAX`], and a dead letter of [`RELEASE_BYTES_MAX`] |
//!
//! The end of a prepared transaction is not checked at all, because its changes were checked and stored before.

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{
    KIB, LISTED_EFFECT_TEXT_BYTES_MAX, LISTED_EFFECTS_MAX, RELEASED_ARGUMENTS_BYTES_MAX,
};
use prost::Message;

use super::records::CommitRecord;
use crate::commit::{Change, CommitOutcome, StoredResult};
use crate::locks::apply::LockChange;
use crate::messaging::apply::{ReleasedCall, SettleAction, SettleMessage};

/// Size of a commit that only deletes. A larger one needs space for its log entry.
const DELETION_BYTES_MAX: usize = 64 * KIB;
/// Size of the values, messages, events, result and problem that the end of a durable turn adds without space.
const LOCK_END_BYTES_MAX: usize = 4 * KIB;
/// Size of the call and the effects in the dead letter of a released turn. The lock has stored them before.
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
    /// A deletion stores its outcome, or the messages of its triggers. Refused in the last quarter of the disk's reserve.
    Deletion,
    /// It stores new data. Refused in the reserve.
    Data,
}

/// What a commit deletes of its object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Deleted {
    Nothing,
    FieldsOrTimers,
    Object,
}

/// What a commit does to the stored data. Sizes are encoded lengths.
struct Contents<'c> {
    hold: Option<&'c LockChange>,
    creates_object: bool,
    deleted: Deleted,
    consumes_message: bool,
    /// Fields with values, and events.
    value_bytes: usize,
    message_bytes: usize,
    /// `None` without an outcome.
    result_bytes: Option<usize>,
    /// Whether the commit cancels an asynchronous call, which lets the partition delete it. The cancellation of a nested call
    /// deletes nothing, and a guest can repeat it.
    cancels_call: bool,
    /// The problem that is stored with a dead letter or a waiting call.
    problem_bytes: usize,
    /// The rest of the dead letter, if the commit releases a durable turn.
    release_bytes: Option<usize>,
}

/// Why a commit needs space. `None` if it is exempt.
pub(crate) fn growth(commit: &CommitRecord) -> Option<Growth> {
    // The usual commit needs no closer look.
    if commit.hold.is_none() && commit.writes.iter().any(|write| write.value.is_some()) {
        return Some(Growth::Data);
    }
    let contents = Contents::of(commit);
    match contents.hold {
        None => contents.growth(commit.bytes()),
        Some(LockChange::Begin(_) | LockChange::AddInputs(_) | LockChange::Replace(_)) => {
            Some(Growth::Data)
        }
        Some(LockChange::End(_)) => (!contents.is_small_end()).then_some(Growth::Data),
    }
}

/// Removes what a commit can do without, so that messages drain and durable turns end without space. Returns whether the commit
/// has changed.
pub(crate) fn omit_details(commit: &mut CommitRecord) -> bool {
    let bytes = commit.bytes();
    let contents = Contents::of(commit);
    let omits_result = contents.ends_record() && contents.large_result_bytes() > 0;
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
    // Only triggers have sent them. They must not keep the object held.
    if is_release(commit) && growth(commit).is_some() {
        commit.sends.clear();
    }
    commit.bytes() != bytes
}

/// Whether the commit fails a durable turn by releasing it. A dead letter with `denied` only reports refused messages, and its
/// turn may have succeeded.
fn is_release(commit: &CommitRecord) -> bool {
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
        ..Problem::default()
    }
}

impl<'c> Contents<'c> {
    fn of(commit: &'c CommitRecord) -> Self {
        let CommitRecord {
            // Numbers and ids of a limited size.
            term: _,
            class: _,
            revision: _,
            object: _,
            invocation: _,
            cancels_invocation: _,
            base,
            change: _,
            ignores_version,
            writes,
            emitted,
            sends,
            cancels,
            outcome,
            settle,
            released,
            hold,
        } = commit;
        let existed = base.version > 0;
        let deletes_fields = writes.iter().any(|write| write.value.is_none());
        let deleted = match commit.change() {
            Change::Delete if existed => Deleted::Object,
            Change::Replace | Change::Recreate if existed => Deleted::FieldsOrTimers,
            Change::Merge if existed && deletes_fields => Deleted::FieldsOrTimers,
            _ if !cancels.is_empty() => Deleted::FieldsOrTimers,
            _ => Deleted::Nothing,
        };
        let values = writes.iter().filter(|write| write.value.is_some());
        let mut contents = Self {
            hold: hold.as_ref(),
            creates_object: !existed && !matches!(commit.change(), Change::Keep | Change::Delete),
            deleted,
            consumes_message: false,
            value_bytes: list_bytes(values) + list_bytes(emitted),
            message_bytes: list_bytes(
                sends
                    .iter()
                    .filter(|sent| !sent.message.kind().is_cancellation()),
            ),
            result_bytes: None,
            cancels_call: false,
            problem_bytes: 0,
            release_bytes: None,
        };
        if let Some(outcome) = outcome {
            contents.add_outcome(outcome, *ignores_version);
        }
        if let Some(settle) = settle {
            contents.add_settlement(settle);
        }
        if let Some(released) = released {
            contents.add_release(released);
        }
        contents
    }

    fn add_outcome(&mut self, outcome: &CommitOutcome, ignores_version: bool) {
        let CommitOutcome {
            fingerprint: _,
            retention_ms: _,
            is_nested: _,
            result,
        } = outcome;
        let bytes = result.as_ref().map_or(0, StoredResult::encoded_len);
        self.result_bytes = Some(bytes);
        if let Some(StoredResult::Failed(problem)) = result {
            self.cancels_call = ignores_version
                && problem.kind() == Code::Conflict
                && bytes <= CANCELLATION_BYTES_MAX;
        }
    }

    /// The message itself only moves, whatever the action.
    fn add_settlement(&mut self, settle: &SettleMessage) {
        let SettleMessage {
            key: _,
            action: _,
            retry_at_ms: _,
            waiting_since_ms: _,
            lost_runs: _,
            to_group: _,
            task: _,
            outcome: _, // the reply takes the place of the message
            suspension,
            problem,
            effects,
        } = settle;
        self.value_bytes += suspension.as_ref().map_or(0, Message::encoded_len);
        self.consumes_message = settle.action() == SettleAction::Consumed;
        self.problem_bytes += problem.as_ref().map_or(0, Message::encoded_len);
        self.release_bytes = effects.as_ref().map(Message::encoded_len);
    }

    fn add_release(&mut self, released: &ReleasedCall) {
        let ReleasedCall {
            call,
            problem,
            effects,
        } = released;
        self.problem_bytes += problem.encoded_len();
        *self.release_bytes.get_or_insert(0) += call.encoded_len() + effects.encoded_len();
    }

    /// The growth of a commit of this size that changes no lock.
    fn growth(&self, commit_bytes: usize) -> Option<Growth> {
        let sends = self.message_bytes > 0;
        // The triggers of an object may send messages when it is deleted.
        let adds_data = self.creates_object
            || self.value_bytes > 0
            || self.large_problem_bytes() > 0
            || self.release_bytes.is_some()
            || (sends && self.deleted != Deleted::Object);
        if adds_data || commit_bytes > DELETION_BYTES_MAX {
            return Some(Growth::Data);
        }
        let is_outcome_exempt = self.result_bytes.is_none()
            || self.cancels_call
            || (self.ends_record() && self.large_result_bytes() == 0);
        if is_outcome_exempt && !sends {
            return None;
        }
        Some(match self.deleted {
            Deleted::Nothing => Growth::Data,
            Deleted::FieldsOrTimers | Deleted::Object => Growth::Deletion,
        })
    }

    /// Whether the end of a durable turn is exempt. Otherwise objects would remain held on a full disk.
    fn is_small_end(&self) -> bool {
        let added_bytes = self.value_bytes
            + self.message_bytes
            + self.large_result_bytes()
            + self.large_problem_bytes();
        added_bytes <= LOCK_END_BYTES_MAX && self.release_bytes.unwrap_or(0) <= RELEASE_BYTES_MAX
    }

    /// Whether the commit deletes an object, a message or a lock. That can happen only once.
    fn ends_record(&self) -> bool {
        self.deleted == Deleted::Object
            || self.consumes_message
            || matches!(self.hold, Some(LockChange::End(_)))
    }

    /// The size of the result; 0 if it is small.
    fn large_result_bytes(&self) -> usize {
        let large = self
            .result_bytes
            .filter(|bytes| *bytes > SMALL_RESULT_BYTES_MAX);
        large.unwrap_or(0)
    }

    /// The size of the problem; 0 if it is small.
    fn large_problem_bytes(&self) -> usize {
        if self.problem_bytes > SMALL_PROBLEM_BYTES_MAX {
            self.problem_bytes
        } else {
            0
        }
    }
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
