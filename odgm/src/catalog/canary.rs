//! Commands that change canaries. A canary is another version of a class that serves a percentage of its
//! objects.
//!
//! The canary is stored as part of the current version. Each change of it is a new revision of the class, so
//! that partitions reject commits of the old one. A canary has its own version number, and keeps it when it
//! is promoted.

use oprc_types::canary::CANARY_PERCENT_MAX;
use oprc_types::catalog::{Canary, Class};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::Deployed;

use super::change_set::{Accepted, CatalogReply, ChangeSet, CommandResult};
use super::classes::{is_same, keep_grid, new_version, replace_current};
use super::compatibility;
use super::schedule_starts::schedule_starts;
use super::state::{CatalogState, ClassEntry};
use crate::storage::records::{CanaryRecord, CatalogItem, ClassRecord, PromoteRecord};

/// Deploys a canary, replaces it by another component, or changes its percentage.
pub(super) fn deploy(state: &CatalogState, record: &CanaryRecord, index: u64) -> CommandResult {
    let CanaryRecord { deploy, share } = record;
    let (entry, stable) = find(state, &deploy.class)?;
    check(stable, record)?;
    let grid = keep_grid(stable, &deploy.settings)?;
    let mut changes = ChangeSet::new(state, index);
    let same_canary = stable
        .canary
        .as_deref()
        .filter(|canary| is_same(&canary.class, deploy));
    let class = match same_canary {
        Some(canary) if canary.percent == *share => return Ok(unchanged(state, canary)),
        Some(canary) => Class {
            revision: index,
            ..canary.class.clone()
        },
        None => {
            if deploy.keep_methods {
                compatibility::check(stable, deploy)?;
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
    let replaced = stable.canary.as_ref().filter(|_| same_canary.is_none());
    let ended = replaced.map_or(0, |canary| canary.class.version);
    let canary = Some(Box::new(Canary {
        percent: *share,
        class: class.clone(),
    }));
    changes.put(CatalogItem::Version(Class {
        revision: index,
        canary,
        ..stable.clone()
    }));
    let deployed = Deployed {
        class,
        unchanged: false,
        revision: index,
        canary_percent: *share,
        ended_canary_version: ended,
    };
    Ok(changes.finish(CatalogReply::Deployed(Box::new(deployed))))
}

/// Makes the canary the current version. A rollback can restore the previous one.
pub(super) fn promote(state: &CatalogState, promote: &PromoteRecord, index: u64) -> CommandResult {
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
    replace_current(&mut changes, Some(entry), class.clone());
    let deployed = Deployed {
        class,
        revision: index,
        ..Deployed::default()
    };
    Ok(changes.finish(CatalogReply::Deployed(Box::new(deployed))))
}

/// Ends the canary of the current version, which then serves all objects again.
pub(super) fn end(state: &CatalogState, stable: &Class, index: u64) -> Accepted {
    let mut changes = ChangeSet::new(state, index);
    let class = Class {
        revision: index,
        canary: None,
        ..stable.clone()
    };
    changes.put(CatalogItem::Version(class.clone()));
    let ended = stable
        .canary
        .as_ref()
        .map_or(0, |canary| canary.class.version);
    let deployed = Deployed {
        class,
        revision: index,
        ended_canary_version: ended,
        ..Deployed::default()
    };
    changes.finish(CatalogReply::Deployed(Box::new(deployed)))
}

/// The class and its current version.
fn find<'s>(state: &'s CatalogState, name: &str) -> Result<(&'s ClassEntry, &'s Class), Problem> {
    let entry = state.classes.get(name);
    entry
        .and_then(|entry| Some((entry, entry.current()?)))
        .ok_or_else(|| {
            Problem::new(Code::NotFound, format!("there is no class {name}"))
                .hint("deploy the class without a canary first")
        })
}

fn check(stable: &Class, record: &CanaryRecord) -> Result<(), Problem> {
    let share = record.share;
    if !(1..=CANARY_PERCENT_MAX).contains(&share) {
        let detail = format!(
            "a canary of class {} for {share}% of its objects; 1 to {CANARY_PERCENT_MAX} are allowed",
            stable.name
        );
        return Err(Problem::new(Code::Invalid, detail).hint(
            "use `oprc rollback` to end a canary, and `oprc promote` to use it for all objects",
        ));
    }
    compatibility::check_canary(stable, &record.deploy)?;
    if is_same(stable, &record.deploy) {
        let detail = format!(
            "this component with this manifest is already version {} of class {}",
            stable.version, stable.name
        );
        return Err(Problem::new(Code::Conflict, detail)
            .hint("use `oprc rollback` to end the current canary"));
    }
    Ok(())
}

fn unchanged(state: &CatalogState, canary: &Canary) -> Accepted {
    let deployed = Deployed {
        class: canary.class.clone(),
        unchanged: true,
        revision: state.counters.revision,
        canary_percent: canary.percent,
        ended_canary_version: 0,
    };
    Accepted {
        writes: Vec::new(),
        reply: CatalogReply::Deployed(Box::new(deployed)),
    }
}
