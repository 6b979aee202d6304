//! Confirms that a replica is new enough for a read, before the read takes its snapshot.

use oprc_odgm::Partition;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::Consistency;
use tokio::time::Instant;

use super::atomic::undecided_reads::{StoredObject, wait_for_decision};

/// A replica that may be read. A snapshot that is taken now has the requested consistency.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadPermission {
    /// The term in which this host leads the partition. 0 for a stale read elsewhere.
    pub(crate) term: u64,
    /// For a stale read: for how long, in milliseconds, the replica may have missed commits. `None` if that is not known.
    pub(crate) stale_ms: Option<u64>,
}

/// Waits until the partition's replica on this host is new enough. The snapshot must be taken after this: what is committed
/// in between only makes it newer.
///
/// # Errors
/// `not-leader`, `no-quorum`, `unavailable`. Nothing has run.
pub(crate) async fn confirm_read(
    partition: &Partition,
    consistency: Consistency,
) -> Result<ReadPermission, Problem> {
    let term = partition.confirm_leadership(consistency).await?;
    if consistency != Consistency::Stale {
        return Ok(ReadPermission {
            term,
            stale_ms: None,
        });
    }
    if partition.status().applied_index == 0 {
        return Err(unavailable(
            "this host's replica of the partition is new and empty",
        ));
    }
    if partition.is_starting() {
        let detail = "this host's replica of the partition has just started and has not heard from a leader yet";
        return Err(unavailable(detail));
    }
    Ok(ReadPermission {
        term,
        stale_ms: partition.stale_ms(),
    })
}

/// Like [`confirm_read`], for a snapshot of one object. A read that is not stale also waits until no change of the object
/// waits for the decision of its transaction.
///
/// # Errors
/// Those of [`confirm_read`] and [`wait_for_decision`].
pub(crate) async fn confirm_object_read(
    object: StoredObject<'_>,
    consistency: Consistency,
    deadline: Instant,
) -> Result<ReadPermission, Problem> {
    loop {
        let permission = confirm_read(object.partition, consistency).await?;
        // After a wait, another host may lead.
        let is_decided =
            consistency == Consistency::Stale || !wait_for_decision(object, deadline).await?;
        if is_decided {
            return Ok(permission);
        }
    }
}

fn unavailable(detail: &str) -> Problem {
    Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun)
}
