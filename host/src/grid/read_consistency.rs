//! Confirms that a replica is new enough for a read, before the read takes its snapshot.

use oprc_odgm::Partition;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ObjectId};
use oprc_types::wire::Consistency;
use tokio::time::Instant;

use super::undecided_reads::wait_for_decision;

/// A replica that may be read. A snapshot that is taken now has the requested consistency.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadPermission {
    /// The term in which this host leads the partition. 0 for a stale read elsewhere.
    pub(crate) term: u64,
    /// For a stale read: for how long, in milliseconds, the replica may have missed commits. `None`
    /// if that is not known.
    pub(crate) stale_ms: Option<u64>,
}

/// Waits until the partition's replica on this host is new enough. The snapshot must be taken after
/// this: what is committed in between only makes it newer.
///
/// # Errors
/// `not-leader`, `no-quorum`, `unavailable`. Nothing has run.
pub(crate) async fn confirm_read(
    partition: &Partition,
    consistency: Consistency,
) -> Result<ReadPermission, Problem> {
    let term = partition.confirm_leadership(consistency).await?;
    let is_stale = consistency == Consistency::Stale;
    if is_stale && partition.status().applied_index == 0 {
        let detail = "this host's replica of the partition is new and empty";
        return Err(Problem::not_run(Code::Unavailable, detail));
    }
    if is_stale && partition.is_starting() {
        let detail = "this host's replica of the partition has just started and has not heard from a leader yet";
        return Err(Problem::not_run(Code::Unavailable, detail));
    }
    let stale_ms = is_stale.then(|| partition.stale_ms()).flatten();
    Ok(ReadPermission { term, stale_ms })
}

/// Like [`confirm_read`], for a snapshot of one object. A read that is not stale also waits until
/// no change of the object waits for the decision of its transaction.
///
/// # Errors
/// Those of [`confirm_read`] and [`wait_for_decision`].
pub(crate) async fn confirm_object_read(
    partition: &Partition,
    class: ClassId,
    object: &ObjectId,
    consistency: Consistency,
    deadline: Instant,
) -> Result<ReadPermission, Problem> {
    loop {
        let permission = confirm_read(partition, consistency).await?;
        // After a wait, another host may lead.
        let is_decided = consistency == Consistency::Stale
            || !wait_for_decision(partition, class, object, deadline).await?;
        if is_decided {
            return Ok(permission);
        }
    }
}
