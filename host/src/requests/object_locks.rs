//! Requests of operators about durable turns.

use std::sync::Arc;

use oprc_odgm::{LockedObject, Partition};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{
    ChangeObjectLock, Consistency, ListObjectLocks, ObjectLockAction, ObjectLockPage,
    ObjectLockStatus,
};
use tokio::time::Instant;

use super::checks::{led_partition, page_limit};
use crate::components::class_registry::find_class;
use crate::durable::registry::LockKey;
use crate::executor::TurnExecutor;
use crate::recovery::StoredTurn;
use crate::recovery::operator_actions;

/// Lists the turns that have locked objects of a class in one partition, or the one that has locked
/// the given object.
///
/// # Errors
/// `invalid` for a name or page size; `not-found` for the class; `not-leader`, `no-quorum`.
pub(crate) async fn list(
    turns: &TurnExecutor,
    list: &ListObjectLocks,
) -> Result<ObjectLockPage, Problem> {
    let name = ClassName::parse(&list.class)?;
    if let Some(object) = &list.object {
        let (partition, key) = locate(turns, name, object).await?;
        let turn = StoredTurn::read(turns, &partition, &key)?;
        let items = Vec::from_iter(turn.map(|turn| turn.status_with_effects()).transpose()?);
        return Ok(ObjectLockPage { items, more: false });
    }
    let class = find_class(&turns.locator.catalog(), &name)?.id;
    let limit = page_limit(list.limit)?;
    let partition = led_partition(turns, list.partition).await?;
    let status = |LockedObject { object, lock, .. }| {
        let key = LockKey {
            partition: list.partition,
            class,
            name: name.clone(),
            object: ObjectId::parse(&object)?,
        };
        operator_actions::status(turns, &key, &lock)
    };
    let (found, more) = partition.class_object_locks(class, &list.after, limit)?;
    let items = found.into_iter().map(status).collect::<Result<_, _>>()?;
    Ok(ObjectLockPage { items, more })
}

/// Retries or releases the turn that has locked an object. Returns the turn as it was before.
///
/// # Errors
/// `not-found` if the object is not locked; `conflict` if the turn cannot be changed in this way;
/// `not-leader`, `no-quorum`, `unavailable`, `overloaded`.
pub(crate) async fn change(
    turns: &TurnExecutor,
    request: &ChangeObjectLock,
    deadline: Instant,
) -> Result<ObjectLockStatus, Problem> {
    let name = ClassName::parse(&request.class)?;
    let (partition, key) = locate(turns, name, &request.object).await?;
    let turn = StoredTurn::read(turns, &partition, &key)?.ok_or_else(|| not_locked(&key))?;
    let status = turn.status_with_effects()?;
    match request.action() {
        ObjectLockAction::Retry => turn.retry(request.repeats_calls)?,
        ObjectLockAction::RetryLatest => turn.retry_latest(request.repeats_calls, deadline).await?,
        ObjectLockAction::Release => turn.release(deadline).await?,
    }
    Ok(status)
}

/// Finds an object in a partition that this host leads.
async fn locate(
    turns: &TurnExecutor,
    name: ClassName,
    object: &str,
) -> Result<(Arc<Partition>, LockKey), Problem> {
    let object = ObjectId::parse(object)?;
    let location = turns.locator.locate(&name, &object)?;
    let key = LockKey::at(&location, &name, &object);
    let partition = location.partition;
    partition.confirm_leadership(Consistency::Lease).await?;
    Ok((partition, key))
}

fn not_locked(key: &LockKey) -> Problem {
    Problem::not_run(
        Code::NotFound,
        format!("no turn holds {}/{}", key.name, key.object),
    )
}
