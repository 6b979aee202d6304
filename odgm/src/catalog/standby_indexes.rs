//! The indexes that a class has around a change of its version, so that no query finds its index
//! missing.
//!
//! ```text
//! absent -> standby   a deployment prepares it, and renews it while partitions build it
//! standby -> in use   the version that declares it takes effect
//! in use -> standby   a version without it takes effect
//! standby -> absent   its time ends, which needs no command
//! ```

use oprc_types::catalog::{Class, Index, StandbyIndex};
use oprc_types::limits::CLASS_INDEXES_MAX;
use oprc_types::wire::DeploymentStart;

use super::change_set::{CommandResult, put};
use super::class_config::with_revision;
use super::state::CatalogState;
use crate::catalog::records::{CatalogItem, PrepareIndexes};

/// How long a prepared index stays unless it is renewed. A deployment that is repeated within this
/// time continues the build.
pub(crate) const PREPARED_MS: u64 = 5 * 60_000;
/// How long an index stays for queries that were planned with the previous version.
const RETIRED_MS: u64 = 30_000;
/// Enough for the previous and the next version. Beyond it, the oldest ones are dropped.
const STANDBY_MAX: usize = 2 * (CLASS_INDEXES_MAX + 1);

/// Adds standby indexes to the current version of a class.
pub(super) fn prepare(state: &CatalogState, record: &PrepareIndexes, index: u64) -> CommandResult {
    let current = state.newest_version(record.class);
    let mut class = with_revision(current.ok_or_else(DeploymentStart::replaced)?, index);
    add(&mut class, &record.indexes, record.at_ms, Standby::Prepared);
    put(state, index, CatalogItem::Version(class))
}

/// Passes the indexes that the version `next` does not declare on to it, as standby indexes.
pub(super) fn inherit(next: &mut Class, before: &Class) {
    next.standby_indexes.clone_from(&before.standby_indexes);
    for standby in &mut next.standby_indexes {
        standby.is_enforced = false; // its deployment has taken effect, or has been overtaken
    }
    let mut retired = before.stored_indexes();
    // Queries read only the indexes of the current state version.
    retired.retain(|index| *index == next.stored_index(index.clone()));
    add(next, &retired, next.deployed_at_ms, Standby::Retired);
}

/// Why a class has a standby index.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standby {
    Prepared,
    Retired,
}

fn add(class: &mut Class, indexes: &[Index], now_ms: u64, kind: Standby) {
    let duration_ms = match kind {
        Standby::Prepared => PREPARED_MS,
        Standby::Retired => RETIRED_MS,
    };
    let in_use = class.stored_indexes();
    let standby = &mut class.standby_indexes;
    standby.retain(|it| it.until_ms > now_ms && !indexes.contains(&it.index));
    standby.extend(indexes.iter().map(|index| StandbyIndex {
        index: index.clone(),
        until_ms: now_ms.saturating_add(duration_ms),
        is_enforced: index.is_unique && kind == Standby::Prepared,
    }));
    standby.retain(|it| !in_use.contains(&it.index));
    standby.drain(..standby.len().saturating_sub(STANDBY_MAX));
}
