//! Tries the upgrade hook of a version that is not deployed yet, on the objects of one partition.
//!
//! The hook runs on a snapshot, beside the turns of its object, and nothing of it is committed. The
//! partition only gets the index rows that the object will have after its upgrade.

use bytes::Bytes;
use futures::future::try_join_all;
use oprc_odgm::{PrepareRows, TriedUpgrade};
use oprc_types::catalog::{GivenUpFields, Index};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest, ObjectId};
use oprc_types::limits::MIB;
use oprc_types::wire::{Consistency, TryUpgrade, UpgradeTried};
use prost::Message as _;
use tokio::time::{Duration, Instant};

use crate::components::class_registry::LoadedClass;
use crate::executor::TurnExecutor;
use crate::executor::idle_upgrades::CONCURRENT_UPGRADES;
use crate::executor::state_upgrade::{explain, run_hook};
use crate::problems::is_unfinished;
use crate::turn::object_location::check_class;
use crate::turn::snapshot::TurnSnapshot;

/// The outdated objects that one request examines. Their rows are one log entry.
const OBJECTS_MAX: usize = 256;
/// A request begins no further hooks once their results have this size, or after this time.
const RESULT_BYTES_MAX: usize = MIB;
const TIME_MAX: Duration = Duration::from_secs(1);

/// Runs the hook on the next objects whose rows it has not prepared yet.
///
/// # Errors
/// `conflict` with the failure of the hook; `not-leader`, `unavailable`, `overloaded`.
pub(crate) async fn try_upgrade(
    turns: &TurnExecutor,
    request: TryUpgrade,
    deadline: Instant,
) -> Result<UpgradeTried, Problem> {
    let until = deadline.min(Instant::now() + TIME_MAX);
    let next = &request.class;
    let partition = turns.locator.partition(request.partition)?;
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    let outdated = partition
        .query_reader(next.id, &[], Consistency::Linearizable)
        .outdated_objects(&request.index, &request.after, OBJECTS_MAX)?
        .ok_or_else(|| Problem::not_run(Code::Unavailable, "the index is not built yet"))?;
    let Some(last) = outdated.last() else {
        return Ok(UpgradeTried::default());
    };
    let mut tried = UpgradeTried {
        objects: 0,
        next: Some(last.position.clone()),
    };

    // The hook can read the configuration in the settings, and its success depends on the consent.
    let given_up = next.state.as_ref().and_then(|it| it.given_up.as_ref());
    let given_up = given_up.map(GivenUpFields::encode_to_vec);
    let settings = next.settings.encode_to_vec();
    let hook = Digest::of(&[&next.digest[..], &settings, &given_up.unwrap_or_default()].concat());
    let hook = Bytes::from(hook.to_string());
    let unprepared = outdated.iter().filter(|it| it.prepared_by != hook);
    let unprepared: Vec<_> = unprepared.collect();
    let name = ClassName::parse(&next.name)?;
    let class = turns.classes.load_planned(&name, next).await?;
    let mut rows = PrepareRows {
        indexes: next.stored_indexes(),
        hook,
        upgrades: Vec::new(),
        is_serving: request.is_serving,
    };
    for objects in unprepared.chunks(CONCURRENT_UPGRADES) {
        let run = |id| try_on(turns, &class, id, &rows.indexes, request.skips_failures);
        let upgrades = try_join_all(objects.iter().map(|object| run(&object.id))).await?;
        rows.upgrades.extend(upgrades.into_iter().flatten());

        if rows.encoded_len() >= RESULT_BYTES_MAX || Instant::now() >= until {
            tried.next = objects.last().map(|last| last.position.clone());
            break;
        }
        tokio::task::yield_now().await; // a short hook waits for nothing
    }

    let known = rows.upgrades.iter().filter(|upgrade| !upgrade.is_unknown);
    tried.objects = known.count() as u64;
    if !rows.upgrades.is_empty() {
        partition.prepare_rows(next.id, rows).await?;
    }
    Ok(tried)
}

/// What the hook would do to the indexed fields of an object. `None` if it is deleted.
async fn try_on(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    indexes: &[Index],
    skips_failures: bool,
) -> Result<Option<TriedUpgrade>, Problem> {
    let snapshot = planned_snapshot(turns, class, object)?;
    if snapshot.head.is_none() {
        return Ok(None);
    }

    let unknown = TriedUpgrade {
        object: object.to_string(),
        base: snapshot.base(),
        is_unknown: true,
        ..TriedUpgrade::default()
    };
    let run = match run_hook(&turns.guests, class, snapshot, None).await {
        Ok(run) => run,
        // An import of the object has not ended.
        Err(problem) if problem.kind() == Code::Suspended => return Ok(Some(unknown)),
        Err(problem) if is_unfinished(&problem) => return Err(problem),
        Err(_) if skips_failures => return Ok(Some(unknown)),
        Err(problem) => return Err(refusal(&class.name, object, &explain(problem))),
    };
    // They can change before the upgrade, and nothing would tell this object's rows.
    if run.has_read_others {
        return Ok(Some(unknown));
    }

    let mut change = run.write_set.change;
    let fields = || indexes.iter().flat_map(Index::parsed_fields);
    change
        .writes
        .retain(|write| fields().any(|field| field.key() == write.key));
    Ok(Some(TriedUpgrade {
        change: change.change as i32,
        writes: change.writes,
        cleared: change.cleared,
        is_unknown: false,
        ..unknown
    }))
}

/// An object as a version that is not deployed yet would find it.
pub(super) fn planned_snapshot(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
) -> Result<Box<TurnSnapshot>, Problem> {
    let mut location = turns.locator.locate(&class.name, object)?;
    check_class(class.class.id, location.class)?;
    location.limits = class.class.settings.limits;
    let term = location.partition.leader_term()?;
    let reader = location.partition.object_snapshot(location.class, object)?;
    let mut snapshot = TurnSnapshot::new(&class.name, object, location, term, reader, None)?;
    snapshot.is_trial = true;
    Ok(snapshot)
}

/// The failure of a deployment whose hook has failed on an object.
fn refusal(class: &ClassName, object: &ObjectId, failure: &Problem) -> Problem {
    let detail = format!("in a dry run on {class}/{object}, {}", failure.detail);
    let remedy = "nothing was changed: correct the upgrade hook, or replace or delete the object; \
                  with --force, the calls of such objects and the queries of their class fail";
    let hints = [failure.hint.as_str(), remedy];
    let hints: Vec<_> = hints.into_iter().filter(|hint| !hint.is_empty()).collect();
    Problem {
        backtrace: failure.backtrace.clone(),
        ..Problem::not_run(Code::Conflict, detail).hint(hints.join("; "))
    }
}
