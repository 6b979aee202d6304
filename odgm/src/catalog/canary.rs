//! Commands that change canaries. A canary is another version of a class that serves a percentage
//! of its objects.
//!
//! The canary is stored as part of the current version. Each change of it is a new revision of the
//! class, so that partitions reject commits of the old one. A canary has its own version number,
//! and keeps it when it is promoted.

use oprc_types::catalog::{CANARY_PERCENT_MAX, Canary, Class};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::Deployed;

use super::broken_callers::check_callers;
use super::change_set::{ChangeSet, CommandResult, deployment, unchanged};
use super::class_grid::keep_grid;
use super::classes::{is_same, new_version, replace_current};
use super::compatibility;
use super::lifetimes::with_lifetime_start;
use super::schedule_starts::schedule_starts;
use super::state::{CatalogState, ClassEntry};
use crate::catalog::records::{CanaryRecord, CatalogItem, ClassRecord, PromoteRecord};

/// Deploys a canary, replaces it by another component, or changes its percentage.
pub(crate) fn deploy(state: &CatalogState, record: &CanaryRecord, index: u64) -> CommandResult {
    let CanaryRecord { deploy, share } = record;
    let (entry, stable) = find(state, &deploy.class)?;
    check(stable, record)?;
    let grid = keep_grid(stable, &deploy.settings)?;
    let mut changes = ChangeSet::new(state, index);
    let same_canary = stable
        .canary
        .as_deref()
        .filter(|canary| is_same(&canary.class, deploy));
    let replaced = stable.canary.as_deref().filter(|_| same_canary.is_none());
    let reply = |class| Deployed {
        canary_percent: *share,
        lost_state: compatibility::lost_state(stable, deploy, state.cluster_version())
            .into_keys()
            .collect(),
        ..deployment(class, replaced)
    };
    let mut accepted = Vec::new();
    let class = match same_canary {
        Some(canary) if canary.percent == *share => {
            return Ok(unchanged(state)?.with(reply(canary.class.clone())));
        }
        Some(canary) => Class {
            revision: index,
            ..canary.class.clone()
        },
        None => {
            let mut refusals = Vec::new();
            refusals
                .extend(compatibility::check_state(stable, deploy, state.cluster_version()).err());
            match check_callers(stable, deploy, state.cluster_version()) {
                Ok(names) => accepted = names,
                Err(refusal) => refusals.push(refusal),
            }
            if let Some(refusal) = Problem::combine(&refusals) {
                return Err(refusal);
            }
            let record = ClassRecord {
                version: entry.record.version + 1,
                ..entry.record.clone()
            };
            let class = new_version(deploy, &record, grid, index);
            changes.put(CatalogItem::Class(record));
            class
        }
    };

    let canary = Some(Box::new(Canary {
        percent: *share,
        class: class.clone(),
    }));
    let with_canary = Class {
        revision: index,
        canary,
        ..stable.clone()
    };
    let with_canary = with_lifetime_start(state, Some(stable), with_canary, deploy.deployed_at_ms);
    changes.put(CatalogItem::Version(with_canary));
    changes.deployed(Deployed {
        accepted,
        ..reply(class)
    })
}

/// Makes the canary the current version. A rollback can restore the previous one.
pub(crate) fn promote(state: &CatalogState, promote: &PromoteRecord, index: u64) -> CommandResult {
    let (entry, stable) = find(state, &promote.class)?;
    let canary = stable.canary.as_deref().ok_or_else(|| {
        Problem::new(
            Code::Conflict,
            format!("class {} has no canary", stable.name),
        )
        .hint("deploy one first: oprc deploy --canary PERCENT")
    })?;
    let mut changes = ChangeSet::new(state, index);
    let class = Class {
        revision: index,
        deployed_at_ms: promote.at_ms,
        schedule_starts_ms: schedule_starts(Some(stable), &canary.class.settings, promote.at_ms),
        ..canary.class.clone()
    };
    let class = with_lifetime_start(state, Some(stable), class, promote.at_ms);
    replace_current(&mut changes, Some(entry), class.clone());
    changes.deployed(deployment(class, None))
}

/// Ends the canary of the current version, which then serves all objects again.
pub(crate) fn end(state: &CatalogState, stable: &Class, now_ms: u64, index: u64) -> CommandResult {
    let mut changes = ChangeSet::new(state, index);
    let class = Class {
        revision: index,
        canary: None,
        ..stable.clone()
    };
    let class = with_lifetime_start(state, Some(stable), class, now_ms);
    changes.put(CatalogItem::Version(class.clone()));
    changes.deployed(deployment(class, stable.canary.as_deref()))
}

/// The class and its current version.
fn find<'s>(state: &'s CatalogState, name: &str) -> Result<(&'s ClassEntry, &'s Class), Problem> {
    let hint = "deploy the class without a canary first";
    state.deployed(name).map_err(|problem| problem.hint(hint))
}

fn check(stable: &Class, record: &CanaryRecord) -> Result<(), Problem> {
    let share = record.share;
    if !(1..=CANARY_PERCENT_MAX).contains(&share) {
        let detail = format!(
            "a canary of class {} for {share}% of its objects; 1 to {CANARY_PERCENT_MAX} are allowed",
            stable.name
        );
        return Err(Problem::new(Code::Invalid, detail).hint(
            "use `oprc class rollback` to end a canary, and `oprc class promote` to use it for all objects",
        ));
    }
    compatibility::check_canary(stable, &record.deploy)?;
    if is_same(stable, &record.deploy) {
        let detail = format!(
            "this component with this manifest is already version {} of class {}",
            stable.version, stable.name
        );
        return Err(Problem::new(Code::Conflict, detail)
            .hint("use `oprc class rollback` to end the current canary"));
    }
    Ok(())
}
