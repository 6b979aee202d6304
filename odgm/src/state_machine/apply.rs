//! Applies commits: decides which of them take effect, and what they write.
//!
//! A commit takes effect as a whole, or it has no effect. It must pass these fences, in this order:
//!
//! 1. **Duplicate.** A call whose outcome is stored took effect before. The reply is that outcome.
//!    This fence comes first, because nothing that has happened since can undo the call.
//! 2. **Term.** The commit was computed in the term in which its entry was appended. Otherwise its
//!    leader may have missed commits of a later leader.
//! 3. **Lock.** No other turn has locked the object or the message, and the class has capacity for
//!    another lock (see [`crate::locks`]).
//! 4. **Message.** The message that the turn has processed is still ready. Otherwise another turn
//!    has settled it.
//! 5. **Revision.** No newer revision of the class has committed. Otherwise old code would follow
//!    new code. A turn that has locked its object is finished by the code that began it.
//! 6. **Base.** The object has the version that the turn has read, and the timers that it cancels
//!    still exist.
//!
//! The order is part of the log's meaning: all versions of this program must reach the same reply.
//!
//! [`super::cross_partition`] applies commits to several objects together, if all of them pass the
//! fences.

use oprc_types::wire::Tag;

use super::entry_state::EntryState;
use super::object_size::sizes_after;
use super::state_write::StateWrite;
use crate::error::OdgmError;
use crate::events::{AppliedCommit, StoredEvent, commit_event};
use crate::idempotency::erase_outcomes;
use crate::index::lost_values::lost_values;
use crate::index::rows::{ObjectWrite, write_index_rows};
use crate::locks::{ObjectLocks, apply_lock, check_lock};
use crate::messaging;
use crate::messaging::MessageTransaction;
use crate::objects::CommittedState;
use crate::objects::apply::next_head;
use crate::records::{
    Change, Commit, CommitReply, DELETED_INCARNATION, Head, LockChange, ReadyKey, Rejection,
};

/// Applies a commit that has passed the fences. Returns the object's version after it.
/// `old_values_bytes` is the size of the old values that it may still read. `new_number` was never
/// used before in this partition; a new object takes it as its incarnation. `now_ms` is the clock
/// by which outcomes expire.
pub(super) fn apply_to<'a>(
    state: &mut EntryState<'_, 'a, impl CommittedState + ObjectLocks>,
    messages: &mut MessageTransaction<'_>,
    commit: &'a Commit,
    old_values_bytes: &mut usize,
    new_number: u64,
    now_ms: u64,
    writes: &mut Vec<StateWrite<'a>>,
) -> Result<Option<Tag>, OdgmError> {
    let class = commit.class;
    let revision = commit.revision;
    let change = commit.change();
    let before = state.head(class, &commit.object)?;
    debug_assert!(
        change == Change::Keep || commit.base == before.map_or_else(Tag::default, |head| head.tag),
        "invariant 2: a commit changes only the version that its turn has read"
    );

    if revision > state.class_revision(class)? {
        writes.push(StateWrite::SetClassRevision { class, revision });
    }

    let erases = change.ends_incarnation() && end_incarnation(messages, commit)?;
    if erases {
        let write = erase_outcomes(commit, new_number, now_ms);
        writes.push(StateWrite::Outcome(write));
    }

    let after = next_head(change, before, new_number);
    let incarnation = match change {
        Change::Delete => Some(DELETED_INCARNATION),
        _ => after.map(|head| head.tag.incarnation),
    };
    apply_messages(messages, commit, incarnation)?;
    let connections_changed = messaging::change_connections(messages, commit)?;
    writes.extend(apply_lock(state, commit, || messages.now_ms())?.map(StateWrite::Lock));

    // The size and the event read the same old values, so these count once.
    let mut left_for_size = *old_values_bytes;
    let sizes = sizes_after(state, commit, before, &mut left_for_size)?;
    let bytes = sizes.object_bytes;
    let after = after.map(|head| Head { bytes, ..head });

    // An erasure hides the earlier events of its object, and with them the values that they list.
    let lost = match before {
        Some(before) if commit.lists_lost_values && change != Change::Keep && !erases => {
            lost_values(state, ObjectWrite::of(commit), before)?
        }
        _ => Vec::new(),
    };
    let event = commit_event(
        AppliedCommit {
            commit,
            change,
            before,
            after,
            erases,
            connections_changed,
            cleared_entries: sizes.cleared_entries,
            lost_values: lost,
        },
        old_values_bytes,
        |field_generation, key| {
            let bytes = |value: Option<&[u8]>| value.map(<[u8]>::len);
            let read =
                || state.read_field(commit.class, &commit.object, field_generation, key, bytes);
            sizes.old_size(key, read)
        },
    )?;
    *old_values_bytes = left_for_size.min(*old_values_bytes);
    writes.extend(event.map(StateWrite::AppendEvent));
    for end in messages.events.drain(..) {
        writes.push(StateWrite::AppendEvent(StoredEvent::of_group_end(end)));
    }

    if change != Change::Keep {
        write_index_rows(state, commit, before, after, |row| {
            writes.push(StateWrite::IndexRow(row));
        })?;
        // Last, because all steps before read the old fields.
        let object = state.open(class, &commit.object)?;
        object.change(after, commit, sizes.collections);
    }
    Ok(after.map(|head| head.tag))
}

/// Ends the work of an object that the commit deletes. Returns whether it is erased too, on request
/// of this commit or of one whose deletion has waited for workflows.
fn end_incarnation(
    messages: &mut MessageTransaction<'_>,
    commit: &Commit,
) -> Result<bool, OdgmError> {
    let requested = messaging::requested_erasure(messages, commit.class, &commit.object)?;
    messaging::cancel_all(messages, commit.class, &commit.object)?;

    let erasure = commit.erasure.as_ref().or(requested.as_ref());
    if let Some(erasure) = erasure {
        messaging::erase_dead_letters(messages, &erasure.class, &commit.object)?;
        if commit.stores_erasure_time {
            messaging::store_erasure_time(messages, commit.class, &commit.object)?;
        }
    }
    Ok(erasure.is_some())
}

/// Checks the fences of a commit. Returns its reply if one of them stops it.
pub(super) fn check_commit(
    state: &(impl CommittedState + ObjectLocks),
    messages: &MessageTransaction<'_>,
    commit: &Commit,
    term: u64,
) -> Result<Option<CommitReply>, OdgmError> {
    let begins_lock = matches!(commit.lock_change, Some(LockChange::Begin(_)));
    if (commit.outcome.is_some() || begins_lock)
        && let Some(stored) =
            state.stored_outcome(commit.class, &commit.object, &commit.invocation)?
    {
        return Ok(Some(CommitReply::Duplicate(Box::new(stored))));
    }

    let change = Change::try_from(commit.change)
        .map_err(|unknown| OdgmError::corrupt("the change of a commit in the log", unknown))?;
    let rejected = |rejection| Ok(Some(CommitReply::Rejected(rejection)));

    if commit.term != term {
        return rejected(Rejection::Term { current: term });
    }

    if let Some(rejection) = check_lock(state, commit) {
        return rejected(rejection);
    }

    if let Some(key) = message_of(commit)
        && !messaging::is_ready(messages, key)?
    {
        return rejected(Rejection::Settled);
    }

    let revision = state.class_revision(commit.class)?;
    let continues_lock = commit.lock_change.is_some() && !begins_lock;
    if commit.revision < revision && !continues_lock {
        return rejected(Rejection::Revision { current: revision });
    }

    let head = state.head(commit.class, &commit.object)?;
    let current = head.map_or_else(Tag::default, |head| head.tag);
    let depends_on_object = change != Change::Keep || !commit.ignores_version;
    if (depends_on_object && commit.base != current) || !has_cancelled_timers(messages, commit)? {
        return rejected(Rejection::Base { current });
    }

    Ok(None)
}

/// The message that the turn was run for, if the commit settles it or locks it.
fn message_of(commit: &Commit) -> Option<ReadyKey> {
    match (&commit.settle, &commit.lock_change) {
        (Some(settle), _) => Some(settle.key),
        (None, Some(LockChange::Begin(begin))) => begin.message,
        (None, _) => None,
    }
}

/// Whether all timers exist that the commit cancels. The guest was told that it has cancelled them,
/// but one may have fired since.
fn has_cancelled_timers(
    messages: &MessageTransaction<'_>,
    commit: &Commit,
) -> Result<bool, OdgmError> {
    for name in &commit.cancels {
        if !messaging::has_timer(messages, commit.class, &commit.object, name)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn apply_messages(
    messages: &mut MessageTransaction<'_>,
    commit: &Commit,
    incarnation: Option<u64>,
) -> Result<(), OdgmError> {
    // A commit that begins a lock only checks that the timers exist. Its turn cancels them when it
    // ends.
    let begins_lock = matches!(commit.lock_change, Some(LockChange::Begin(_)));
    for name in commit.cancels.iter().filter(|_| !begins_lock) {
        messaging::cancel_timer(messages, commit.class, &commit.object, name)?;
    }

    if matches!(commit.lock_change, Some(LockChange::End(_))) {
        // A timer that the turn replaces must not fire, although it became due during the lock.
        for name in commit
            .sends
            .iter()
            .filter_map(|outgoing| outgoing.key.as_deref())
        {
            messaging::cancel_timer(messages, commit.class, &commit.object, name)?;
        }
        messaging::send_parked_timers(messages, commit.class, &commit.object)?;
    }

    messaging::send_all(
        messages,
        commit.class,
        incarnation,
        &commit.sends,
        commit.settle.as_deref(),
    )?;
    if let Some(released) = &commit.released {
        messaging::add_released(messages, released)?;
    }
    if commit.cancels_invocation {
        messaging::mark_cancelled(messages, commit.class, &commit.object, &commit.invocation)?;
    }

    match &commit.settle {
        Some(settle) => messaging::settle(messages, settle),
        None => Ok(()),
    }
}
