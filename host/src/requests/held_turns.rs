//! Requests of operators about held turns.

use std::sync::Arc;

use oprc_odgm::{HeldObject, Partition};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{
    ChangeHeldTurn, Consistency, HeldTurnAction, HeldTurnPage, HeldTurnStatus, ListHeldTurns,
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
    list: &ListHeldTurns,
) -> Result<HeldTurnPage, Problem> {
    let name = ClassName::parse(&list.class)?;
    if let Some(object) = &list.object {
        let (partition, key) = locate(turns, name, object).await?;
        let held = partition.held_turn(key.class, &key.object)?;
        let status = |held| operator_actions::status_with_effects(turns, &partition, &key, held);
        let items = held.iter().map(status).collect::<Result<_, _>>()?;
        return Ok(HeldTurnPage { items, more: false });
    }
    let class = find_class(&turns.locator.catalog(), &name)?.id;
    let limit = page_limit(list.limit)?;
    let partition = led_partition(turns, list.group).await?;
    let status = |HeldObject { object, held, .. }| {
        let key = LockKey {
            group: list.group,
            class,
            name: name.clone(),
            object: ObjectId::parse(&object)?,
        };
        operator_actions::status(turns, &key, &held)
    };
    let (found, more) = partition.class_held_turns(class, &list.after, limit)?;
    let items = found.into_iter().map(status).collect::<Result<_, _>>()?;
    Ok(HeldTurnPage { items, more })
}

/// Retries or releases the turn that holds an object. Returns the turn as it was before.
///
/// # Errors
/// `not-found` if the object is not held; `conflict` if the turn cannot be changed in this way; `not-leader`, `no-quorum`,
/// `unavailable`, `overloaded`.
pub(crate) async fn change(
    turns: &TurnExecutor,
    request: &ChangeHeldTurn,
    deadline: Instant,
) -> Result<HeldTurnStatus, Problem> {
    let name = ClassName::parse(&request.class)?;
    let (partition, key) = locate(turns, name, &request.object).await?;
    let held = partition.held_turn(key.class, &key.object)?;
    let held = held.ok_or_else(|| not_held(&key))?;
    let status = operator_actions::status_with_effects(turns, &partition, &key, &held)?;
    let repeats_calls = request.repeats_calls;
    match request.action() {
        HeldTurnAction::Retry => {
            operator_actions::retry(turns, &partition, key, &held, repeats_calls)?;
        }
        HeldTurnAction::RetryLatest => {
            operator_actions::retry_latest(turns, &partition, key, &held, repeats_calls, deadline)
                .await?;
        }
        HeldTurnAction::Release => {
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
