//! The errors that callers of a partition get. Each of them tells whether the call may have taken
//! effect, which decides whether a retry is safe.

use oprc_types::error::{Code, Execution, Problem};

use crate::raft::ProposalError;
use crate::storage::failure_latch::Poison;

/// The entry was not committed, as far as Raft knows, or the leadership was not confirmed.
pub(crate) fn proposal_failed(error: ProposalError, poison: &Poison) -> Problem {
    match error {
        ProposalError::NotLeader { leader } => not_leader(leader),
        ProposalError::Discarded { leader } => {
            let lost = Problem::new(
                Code::NoQuorum,
                "the host lost its leadership before the commit was confirmed",
            );
            with_leader(lost.with_execution(Execution::Unknown), leader)
        }
        ProposalError::NoQuorum => no_quorum(),
        ProposalError::Stopped => stopped(poison, Execution::NotRun),
    }
}

/// The group stopped while the entry was pending. It may be committed by another leader.
pub(crate) fn stopped_while_pending(poison: &Poison) -> Problem {
    stopped(poison, Execution::Unknown)
}

/// The leader has had no contact to a majority for some time, so it accepts nothing.
pub(crate) fn no_quorum() -> Problem {
    Problem::new(
        Code::NoQuorum,
        "the leader has no contact to a majority of the partition's replicas",
    )
    .with_execution(Execution::NotRun)
}

/// The leader has disk space for new data, but not enough other hosts have.
pub(super) fn majority_is_full() -> Problem {
    let detail =
        "most hosts of this partition have almost full disks, so it accepts only deletions";
    Problem::new(Code::DiskFull, detail).with_execution(Execution::NotRun)
}

/// No majority has confirmed the entry in time. It may still be committed.
pub(crate) fn unconfirmed() -> Problem {
    let detail = "no majority of the partition's replicas has confirmed the commit in time; it may still take effect";
    Problem::new(Code::NoQuorum, detail).with_execution(Execution::Unknown)
}

/// This host does not lead the partition. `leader` is the node id of the leader, if it is known.
pub(crate) fn not_leader(leader: Option<u64>) -> Problem {
    let problem = Problem::new(Code::NotLeader, "this host does not lead the partition")
        .with_execution(Execution::NotRun);
    with_leader(problem, leader)
}

fn with_leader(mut problem: Problem, leader: Option<u64>) -> Problem {
    problem.leader = leader.unwrap_or(0);
    problem
}

fn stopped(poison: &Poison, execution: Execution) -> Problem {
    let problem = match poison.check() {
        Err(error) => Problem::from(error),
        Ok(()) => Problem::new(Code::Unavailable, "the partition is stopping on this host"),
    };
    problem.with_execution(execution)
}
