//! Tries the upgrade hook of a version that is not deployed yet, on the objects of one partition.
//!
//! The hook runs on a snapshot, beside the turns of its object, and nothing of it is committed. The
//! partition only gets the index rows that the object will have after its upgrade. See
//! [`crate::turn::dry_run`] for why the upgrade gives the same rows.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use oprc_odgm::{PrepareRows, TriedUpgrade};
use oprc_types::catalog::{Class, GivenUpFields, Index};
use oprc_types::consent::{FORCE_FLAG, accept_flags, failing_upgrade_name};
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
use crate::turn::dry_run::DryRun;
use crate::turn::object_location::check_class;
use crate::turn::snapshot::TurnSnapshot;

/// The outdated objects that one request examines. Their rows are usually one log entry.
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

    // The configuration must be at least as new as the beginning of the deployment.
    turns.classes.odgm.catalog().catch_up().await;
    let name = ClassName::parse(&next.name)?;
    let class = turns.classes.load_planned(&name, next).await?;
    let fresh = DryRun::new(&hook_digest(next, &class), partition.now_ms());
    let catalog = turns.locator.catalog();
    let serving = catalog.class(&next.name).filter(|_| request.is_serving);

    let mut unprepared = Vec::new();
    for object in &outdated {
        if DryRun::decode(&object.prepared_by).is_some_and(|it| it.hook == fresh.hook) {
            continue;
        }
        // The serving hook may remain, and then needs the clock and the random numbers of its rows.
        let earlier = serving.map(|serving| DryRun::of_object(&partition, serving, &object.id));
        let mut dry_run = earlier.transpose()?.flatten().unwrap_or(fresh);
        dry_run.hook = fresh.hook;
        unprepared.push((object, dry_run));
    }
    drop(catalog);

    let indexes = next.stored_indexes();
    let mut results: BTreeMap<DryRun, Vec<TriedUpgrade>> = BTreeMap::new();
    let mut result_bytes = 0;
    for objects in unprepared.chunks(CONCURRENT_UPGRADES) {
        let runs = objects.iter().map(|(object, dry_run)| {
            let skips_failures = request.skips_failures;
            try_on(
                turns,
                &class,
                &object.id,
                *dry_run,
                &indexes,
                skips_failures,
            )
        });
        let upgrades = try_join_all(runs).await?;
        for ((_, dry_run), upgrade) in objects.iter().zip(upgrades) {
            let Some(upgrade) = upgrade else { continue };
            result_bytes += upgrade.encoded_len();
            tried.objects += u64::from(!upgrade.is_unknown);
            results.entry(*dry_run).or_default().push(upgrade);
        }

        if result_bytes >= RESULT_BYTES_MAX || Instant::now() >= until {
            tried.next = objects.last().map(|(last, _)| last.position.clone());
            break;
        }
        tokio::task::yield_now().await; // a short hook waits for nothing
    }

    for (dry_run, upgrades) in results {
        let rows = PrepareRows {
            indexes: indexes.clone(),
            hook: dry_run.encode(),
            upgrades,
            is_serving: request.is_serving,
        };
        partition.prepare_rows(next.id, rows).await?;
    }
    Ok(tried)
}

/// The digest of the code, the settings and the configuration of the hook of `next`, and of the
/// consent on which its success depends.
fn hook_digest(next: &Class, loaded: &LoadedClass) -> Digest {
    let given_up = next.state.as_ref().and_then(|it| it.given_up.as_ref());
    let mut parts = vec![
        next.digest.to_vec(),
        next.settings.encode_length_delimited_to_vec(),
    ];
    parts.extend(given_up.map(GivenUpFields::encode_length_delimited_to_vec));
    let config = loaded.config.entries.iter();
    parts.extend(config.map(prost::Message::encode_length_delimited_to_vec));
    Digest::of(&parts.concat())
}

/// What the hook would do to the indexed fields of an object. `None` if it is deleted.
async fn try_on(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    dry_run: DryRun,
    indexes: &[Index],
    skips_failures: bool,
) -> Result<Option<TriedUpgrade>, Problem> {
    let mut snapshot = planned_snapshot(turns, class, object)?;
    snapshot.location.dry_run = Some(Box::new(dry_run));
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
        Err(problem) => return Err(refusal(turns, class, object, &explain(problem))),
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
fn refusal(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    failure: &Problem,
) -> Problem {
    let detail = format!(
        "in a dry run on {}/{object}, {}",
        class.name, failure.detail
    );
    let name = failing_upgrade_name(class.name.as_str(), class.class.state_version());
    let flags = accept_flags([name.as_str()], turns.locator.catalog().version());
    let remedy = format!(
        "nothing was changed: correct the upgrade hook, or replace or delete the object; to let \
         the calls of such objects and the queries of their class fail, add {}",
        flags.as_deref().unwrap_or(FORCE_FLAG)
    );
    let hints = [failure.hint.as_str(), remedy.as_str()];
    let hints: Vec<_> = hints.into_iter().filter(|hint| !hint.is_empty()).collect();
    Problem {
        backtrace: failure.backtrace.clone(),
        ..Problem::not_run(Code::Conflict, detail).hint(hints.join("; "))
    }
}
