//! Requests of operators about durable turns.

use std::sync::Arc;

use oprc_odgm::{LockedObject, Partition};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{
    ChangeObjectLock, Consistency, ListObjectLocks, ObjectLockAction, ObjectLockPage,
    ObjectLockStatus,
};
use tokio::time::Instant;

use super::checks::{led_partition, page_limit};
use crate::components::class_registry::find_class;
use crate::turn::TurnExecutor;
use crate::turn::durable::operator_actions;
use crate::turn::durable::registry::LockKey;

/// Lists the turns that hold objects of a class in one partition, or the one that holds the given object.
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
        let held = partition.object_lock(key.class, &key.object)?;
        let status = |held| operator_actions::status_with_effects(turns, &partition, &key, held);
        let items = held.iter().map(status).collect::<Result<_, _>>()?;
        return Ok(ObjectLockPage { items, more: false });
    }
    let class = find_class(&turns.locator.catalog(), &name)?.id;
    let limit = page_limit(list.limit)?;
    let partition = led_partition(turns, list.group).await?;
    let status = |LockedObject { object, held, .. }| {
        let key = LockKey {
            group: list.group,
            class,
            name: name.clone(),
            object: ObjectId::parse(&object)?,
        };
        operator_actions::status(turns, &key, &held)
    };
    let (found, more) = partition.class_object_locks(class, &list.after, limit)?;
    let items = found.into_iter().map(status).collect::<Result<_, _>>()?;
    Ok(ObjectLockPage { items, more })
}

/// Retries or releases the turn that holds an object. Returns the turn as it was before.
///
/// # Errors
/// `not-found` if the object is not held; `conflict` if the turn cannot be changed in this way; `not-leader`, `no-quorum`,
/// `unavailable`, `overloaded`.
pub(crate) async fn change(
    turns: &TurnExecutor,
    request: &ChangeObjectLock,
    deadline: Instant,
) -> Result<ObjectLockStatus, Problem> {
    let name = ClassName::parse(&request.class)?;
    let (partition, key) = locate(turns, name, &request.object).await?;
    let held = partition.object_lock(key.class, &key.object)?;
    let held = held.ok_or_else(|| not_held(&key))?;
    let status = operator_actions::status_with_effects(turns, &partition, &key, &held)?;
    let repeats_calls = request.repeats_calls;
    match request.action() {
        ObjectLockAction::Retry => {
            operator_actions::retry(turns, &partition, key, &held, repeats_calls)?;
        }
        ObjectLockAction::RetryLatest => {
            operator_actions::retry_latest(turns, &partition, key, &held, repeats_calls, deadline)
                .await?;
        }
        ObjectLockAction::Release => {
            operator_actions::release(turns, &partition, key, &held, deadline).await?;
        }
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
    let partition = location.partition;
    partition.confirm_leadership(Consistency::Lease).await?;
    let key = LockKey {
        group: partition.group(),
        class: location.class,
        name,
        object,
    };
    Ok((partition, key))
}

fn not_held(key: &LockKey) -> Problem {
    Problem::new(
        Code::NotFound,
        format!("no turn holds {}/{}", key.name, key.object),
    )
    .with_execution(Execution::NotRun)
}
