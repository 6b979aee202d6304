//! The turns of objects as items of work: locks, mailboxes and stored outcomes.

use oprc_odgm::{ListedOutcome, PageRange, StoredResult};
use oprc_types::error::Problem;
use oprc_types::id::ObjectId;
use oprc_types::wire::{Work, WorkKind, WorkState};

use super::item::{Batch, Item, Record, Selection, batch, invalid_cursor};
use crate::durable::registry::LockKey;
use crate::recovery::{StoredTurn, operator_actions};

/// Reads the turns that have locked objects, ordered by object.
pub(super) fn locks(selection: &Selection<'_>, range: PageRange<'_>) -> Result<Batch, Problem> {
    let Selection {
        turns, partition, ..
    } = selection;
    let after = str::from_utf8(range.after).map_err(|_| invalid_cursor())?;
    if let Some(object) = &selection.filter.object {
        let key = selection.lock_key(object)?;
        let turn = StoredTurn::read(turns, partition, &key)?.filter(|_| after.is_empty());
        let found = turn.map(|turn| (object.clone().into_bytes(), turn));
        return batch(found, false, |_, turn| {
            Ok(Some(Item::new(turn.status()?, Record::Lock)))
        });
    }

    let (found, more) = partition.class_object_locks(selection.class, after, range.items)?;
    let found = found
        .into_iter()
        .map(|locked| (locked.object.clone().into_bytes(), locked));
    batch(found, more, |_, locked| {
        let key = selection.lock_key(&locked.object)?;
        let work = operator_actions::status(turns, &key, &locked.lock)?;
        Ok(Some(Item::new(work, Record::Lock)))
    })
}

/// Reads the turn of a listed lock. `None` if it has ended, even if another one has the lock now.
pub(super) fn stored_turn<'a>(
    selection: &'a Selection<'_>,
    key: &'a LockKey,
    lock: &Work,
) -> Result<Option<StoredTurn<'a>>, Problem> {
    let turn = StoredTurn::read(selection.turns, &selection.partition, key)?;
    Ok(turn.filter(|turn| turn.is_of_call(&lock.invocation)))
}

/// Reads the turns that run on an object or wait for it, in order of arrival.
pub(super) fn mailbox(
    selection: &Selection<'_>,
    object: &ObjectId,
    range: PageRange<'_>,
) -> Result<Batch, Problem> {
    let after = match range.after {
        [] => 0,
        bytes => u64::from_be_bytes(bytes.try_into().map_err(|_| invalid_cursor())?),
    };
    let mailboxes = &selection.turns.mailboxes;
    // One more than requested: only then it is known whether others follow.
    let calls = mailboxes.calls(selection.class, object, after, range.items + 1);
    let found = calls
        .iter()
        .take(range.items)
        .map(|(number, call)| (number.to_be_bytes().to_vec(), call));
    batch(found, calls.len() > range.items, |_, call| {
        let work = Work {
            object: Some(object.to_string()),
            ..call.listed()
        };
        Ok(Some(Item::new(work, Record::ReadOnly)))
    })
}

/// Reads the stored outcomes of an object, ordered by invocation id. A result belongs to its
/// caller, so an item has at most its error code.
pub(super) async fn outcomes(
    selection: &Selection<'_>,
    object: &ObjectId,
    range: PageRange<'_>,
) -> Result<Batch, Problem> {
    let page = selection
        .partition
        .outcome_page(selection.class, object, range)
        .await?;
    batch(page.items, page.more, |position, listed| {
        let ListedOutcome { stored, stored_ms } = listed;
        let invocation = String::from_utf8_lossy(position).into_owned();
        let mut work = Work {
            id: invocation.clone(),
            invocation,
            kind: WorkKind::Call as i32,
            state: WorkState::Done as i32,
            object: Some(object.to_string()),
            ended_ms: Some(stored_ms),
            expires_ms: Some(stored_ms.saturating_add(stored.outcome.retention_ms)),
            version: stored.tag.map(|tag| tag.version),
            ..Work::default()
        };
        if let Some(StoredResult::Failed(problem)) = &stored.outcome.result {
            work.set_state(WorkState::Failed);
            work.problem = Some(Problem::new(
                problem.kind(),
                "only the caller can read the error",
            ));
        }
        Ok(Some(Item::new(work, Record::ReadOnly)))
    })
}
