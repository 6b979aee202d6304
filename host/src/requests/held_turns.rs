//! Requests of operators about held turns.

use std::sync::Arc;

use oprc_odgm::{HeldObject, HeldTurn, Partition};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{
    ChangeHeldTurn, Consistency, HeldTurnAction, HeldTurnPage, HeldTurnStatus, ListHeldTurns,
};
use tokio::time::Instant;

use super::read_object::page_limit;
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
        let found = HeldObjectRef::find(turns, name, ObjectId::parse(object)?).await?;
        return Ok(HeldTurnPage {
            items: found.held.map(|(_, status)| status).into_iter().collect(),
            more: false,
        });
    }
    let class = find_class(&turns.locator.catalog(), &name)?.id;
    let limit = page_limit(list.limit)?;
    let partition = turns.locator.partition(list.group)?;
    partition.confirm_leadership(Consistency::Lease).await?;
    let status = |HeldObject { object, held, .. }| {
        let object = ObjectId::parse(&object)?;
        operator_actions::status(
            turns,
            &LockKey {
                group: list.group,
                class,
                name: name.clone(),
                object,
            },
            &held,
        )
    };
    let (found, more) = partition.class_held_turns(class, &list.after, limit)?;
    let items = found
        .into_iter()
        .map(status)
        .collect::<Result<_, Problem>>()?;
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
    let object = ObjectId::parse(&request.object)?;
    let found = HeldObjectRef::find(turns, ClassName::parse(&request.class)?, object).await?;
    let HeldObjectRef {
        partition,
        key,
        held,
    } = found;
    let (held, status) = held.ok_or_else(|| not_held(&key))?;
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

/// An object, and the turn that holds it, if there is one.
struct HeldObjectRef {
    partition: Arc<Partition>,
    key: LockKey,
    /// The status includes the effects.
    held: Option<(HeldTurn, HeldTurnStatus)>,
}

impl HeldObjectRef {
    async fn find(
        turns: &TurnExecutor,
        name: ClassName,
        object: ObjectId,
    ) -> Result<Self, Problem> {
        let location = turns.locator.locate(&name, &object)?;
        let partition = location.partition;
        partition.confirm_leadership(Consistency::Lease).await?;
        let key = LockKey {
            group: partition.group(),
            class: location.class,
            name,
            object,
        };
        let held = match partition.held_turn(key.class, &key.object)? {
            Some(held) => {
                let status = operator_actions::status_with_effects(turns, &partition, &key, &held)?;
                Some((held, status))
            }
            None => None,
        };
        Ok(Self {
            partition,
            key,
            held,
        })
    }
}

fn not_held(key: &LockKey) -> Problem {
    Problem::new(
        Code::NotFound,
        format!("no turn holds {}/{}", key.name, key.object),
    )
    .with_execution(Execution::NotRun)
}
