//! Upgrades objects without a call that writes: for read-only methods, for queries, and in the
//! background after a deployment.
//!
//! No progress is stored. The indexes of the class name the objects that are left, so any
//! leader can continue, and an object that is upgraded twice changes only once.

use std::collections::HashSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use oprc_types::catalog::{CallTarget, Class, Index};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{Consistency, Leadership};
use oprc_wasm::ClientCall;
use tokio::time::{Instant, sleep, timeout};

use super::state_upgrade::upgrade_state;
use super::turn_executor::TurnExecutor;
use crate::mailbox::{MailboxTicket, QueuedCall};
use crate::problems::{check_deadline, is_unfinished};
use crate::turn::object_location::{ObjectLocation, check_class};
use crate::turn::retry_policy::attempt_deadline;
use crate::turn::snapshot::TurnSnapshot;

/// Objects that a query, or the background work for a class, upgrades at the same time. Few, so
/// that calls keep most of the host.
pub(crate) const CONCURRENT_UPGRADES: usize = 8;
/// The pause before an object, or the index of state versions, is examined again.
pub(crate) const UPGRADE_PAUSE: Duration = Duration::from_millis(20);
/// How long an upgrade waits for a run of the earlier code before it restarts that run.
const EARLIER_RUN_WAIT: Duration = Duration::from_secs(1);
/// The pause before the background work repeats what has failed for a passing reason.
const BACKGROUND_PAUSE: Duration = Duration::from_secs(1);

/// Returns once the committed state of an object has the state version of its class, and all fields
/// whose initial values are computed.
///
/// # Errors
/// `not-leader`; `deadline`; `conflict` if the object has a higher version; and those of
/// [`upgrade_state`].
pub(crate) async fn upgrade_object(
    turns: &TurnExecutor,
    name: &ClassName,
    object: &ObjectId,
    client: Option<&Arc<ClientCall>>,
    deadline: Instant,
) -> Result<(), Problem> {
    loop {
        check_deadline(deadline)?;
        if try_upgrade(turns, name, object, client).await? {
            return Ok(());
        }
        sleep(UPGRADE_PAUSE).await;
    }
}

/// Takes the turn of an object, and upgrades the object if it is still outdated. Returns `false` if
/// another attempt is needed.
async fn try_upgrade(
    turns: &TurnExecutor,
    name: &ClassName,
    object: &ObjectId,
    client: Option<&Arc<ClientCall>>,
) -> Result<bool, Problem> {
    let class = turns
        .classes
        .resolve(name, CallTarget::Object(object))
        .await?;
    let location = turns.locator.locate_for(&class.class, name, object)?;
    let needs_upgrade =
        |snapshot: &TurnSnapshot| snapshot.needs_upgrade(&class.class, &class.computed_fields);
    let is_outdated = || {
        needs_upgrade(&*TurnSnapshot::for_turn(
            name,
            object,
            location.clone(),
            None,
        )?)
    };
    if !is_outdated()? {
        return Ok(true);
    }

    let mut ticket = turns
        .mailboxes
        .ticket(location.class, object, QueuedCall::default())?;
    take_turn(&mut ticket, &location, object, &is_outdated).await?;
    if !is_outdated()? {
        return Ok(true);
    }

    // The recovery finishes the turn that has locked the object, with the code that began it.
    let speculative = location.while_serving(ticket.pipeline().ready()).await?;
    let newest = turns.locator.locate(name, object)?;
    check_class(location.class, newest.class)?;
    if newest.revision != location.revision || newest.partition.has_lock_on(newest.class, object) {
        return Ok(false);
    }

    let snapshot = TurnSnapshot::for_turn(name, object, newest, speculative)?;
    if !needs_upgrade(&snapshot)? {
        return Ok(false); // the commit that has changed this may still be in flight
    }
    let tasks = &turns.durable.tasks;
    let rejection = upgrade_state(
        &turns.guests,
        tasks,
        class,
        snapshot,
        &mut ticket,
        client.cloned(),
    )
    .await?;
    Ok(rejection.is_none())
}

/// Waits for the turn of an object.
///
/// A method that runs on an outdated object began before the deployment, and may itself wait for
/// this upgrade, in a query or a read-only call. Unless it has locked the object, it has had no
/// effects, so it is interrupted and runs again with the new code.
async fn take_turn(
    ticket: &mut MailboxTicket,
    location: &ObjectLocation,
    object: &ObjectId,
    is_outdated: &(impl Fn() -> Result<bool, Problem> + Sync),
) -> Result<(), Problem> {
    let pipeline = Arc::clone(ticket.pipeline());
    let mut turn = pin!(ticket.take_turn());
    loop {
        if let Ok(taken) = timeout(EARLIER_RUN_WAIT, &mut turn).await {
            return taken;
        }
        if is_outdated()? && !location.partition.has_lock_on(location.class, object) {
            pipeline.calling_turn.interrupt();
        }
    }
}

/// Upgrades objects at the same time. Returns those that have failed, each with its problem.
pub(crate) async fn upgrade_objects(
    turns: &TurnExecutor,
    name: &ClassName,
    objects: Vec<ObjectId>,
    deadline: Instant,
) -> Vec<(ObjectId, Problem)> {
    let mut upgrades = Vec::new();
    for id in objects {
        let upgrade = async move {
            let problem = upgrade_object(turns, name, &id, None, deadline)
                .await
                .err()?;
            Some((id, problem))
        };
        upgrades.push(upgrade.boxed());
    }
    join_all(upgrades).await.into_iter().flatten().collect()
}

/// Upgrades all objects of the partitions that this host leads, until the future is dropped. Each
/// revision of a class gets one pass, and another one when the leaderships change.
pub(crate) async fn upgrade_in_background(turns: Arc<TurnExecutor>) {
    let odgm = &turns.classes.odgm;
    let mut views = odgm.catalog().watch();
    let mut leaderships = odgm.leadership();
    let mut passes = FuturesUnordered::new();
    let mut begun = HashSet::new();
    loop {
        let view = views.borrow_and_update().clone();
        let before = std::mem::take(&mut begun);
        for class in view.classes.iter() {
            let key = (class.id, class.revision);
            if !class.upgrade_indexes().is_empty() && begun.insert(key) && !before.contains(&key) {
                passes.push(upgrade_class(&turns, class.clone()).boxed());
            }
        }
        drop(view);

        tokio::select! {
            Some(()) = passes.next() => {}
            Ok(()) = views.changed() => {}
            Ok(()) = leaderships.changed() => {
                passes.clear();
                begun.clear();
            }
            else => return,
        }
    }
}

/// Upgrades the objects of a class that this host leads. Ends early if the class is replaced.
async fn upgrade_class(turns: &TurnExecutor, class: Arc<Class>) {
    let led: Vec<Leadership> = turns.classes.odgm.leadership().borrow().clone();
    let indexes = class.upgrade_indexes();
    let mut left = Vec::new();
    for index in &indexes {
        left.extend(led.iter().map(|leadership| (index, *leadership)));
    }
    while !left.is_empty() {
        for (index, leadership) in std::mem::take(&mut left) {
            if upgrade_partition(turns, &class, index, leadership).await != Ok(true) {
                left.push((index, leadership));
            }
        }
        sleep(BACKGROUND_PAUSE).await;
    }
}

/// Makes one pass over the objects of a partition that are outdated in `index`. Returns `false` if
/// another pass can upgrade more of them.
async fn upgrade_partition(
    turns: &TurnExecutor,
    class: &Class,
    index: &Index,
    Leadership { partition, .. }: Leadership,
) -> Result<bool, Problem> {
    let name = ClassName::parse(&class.name)?;
    let mut after = Bytes::new();
    let mut is_done = true;
    loop {
        let catalog = turns.locator.catalog();
        let revision = catalog.class(&class.name).map(|class| class.revision);
        let grid = catalog.grid_of(partition).map(|grid| &grid.name);
        if revision != Some(class.revision) || grid != Some(&class.grid) {
            return Ok(true);
        }
        drop(catalog);

        let outdated = turns
            .locator
            .partition(partition)?
            .query_reader(class.id, &[], Consistency::Stale)
            .outdated_objects(index, &after, CONCURRENT_UPGRADES)?;
        let Some(outdated) = outdated else {
            return Ok(false);
        };
        let Some(last) = outdated.last() else {
            return Ok(is_done);
        };
        after = last.position.clone();

        let deadline = attempt_deadline(&class.settings.limits);
        let outdated = outdated.into_iter().map(|object| object.id).collect();
        for (object, problem) in upgrade_objects(turns, &name, outdated, deadline).await {
            match problem.kind() {
                Code::DiskFull | Code::NotLeader => return Err(problem),
                Code::Suspended => {
                    // An unfinished import holds up only its object.
                    turns.locator.catalog().check_writable(&name)?;
                    is_done = false;
                }
                _ if is_unfinished(&problem) => is_done = false,
                _ => tracing::warn!(class = %name, %object, %problem, "an object is not upgraded"),
            }
        }
    }
}
