//! The first steps that most requests have in common.

use std::sync::Arc;

use oprc_odgm::Partition;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, PartitionId};
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::wire::Consistency;
use tokio::time::Instant;

use crate::components::class_registry::find_class;
use crate::executor::TurnExecutor;
use crate::turn::object_location::check_class;

/// Parses the name of a class, and waits until this host knows the `revision` that the caller has
/// seen.
///
/// # Errors
/// `invalid`, `stale-class`.
pub(super) async fn known_class(
    turns: &TurnExecutor,
    class: &str,
    revision: u64,
    deadline: Instant,
) -> Result<ClassName, Problem> {
    let name = ClassName::parse(class)?;
    turns
        .classes
        .wait_for_class(&name, revision, deadline)
        .await?;
    Ok(name)
}

/// Returns the number of a deployed class.
///
/// # Errors
/// `not-found`, also if [`check_class`] rejects the `expected` number.
pub(super) fn class_number(
    turns: &TurnExecutor,
    name: &ClassName,
    expected: ClassId,
) -> Result<ClassId, Problem> {
    let found = find_class(&turns.locator.catalog(), name)?.id;
    check_class(expected, found)?;
    Ok(found)
}

/// Returns the partition with this id, after confirming that this host leads it.
///
/// # Errors
/// `not-leader`, `no-quorum`, `unavailable`.
pub(super) async fn led_partition(
    turns: &TurnExecutor,
    partition_id: PartitionId,
) -> Result<Arc<Partition>, Problem> {
    let partition = turns.locator.partition(partition_id)?;
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    Ok(partition)
}

/// Checks the size of a page.
///
/// # Errors
/// `invalid` unless it is 1 to 1,000.
pub(super) fn page_limit(limit: u32) -> Result<usize, Problem> {
    let limit = limit as usize;
    if (1..=PAGE_ITEMS_MAX).contains(&limit) {
        return Ok(limit);
    }
    let detail = format!("a page of {limit} items; it may have 1 to {PAGE_ITEMS_MAX}");
    Err(Problem::not_run(Code::Invalid, detail))
}
