//! Finds hosts that start from a rolled-back data directory, such as a restored backup.

use oprc_types::catalog::{HostStart, Node};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;

/// Distinguishes [`rollback_error`] from other conflicts. Other hosts look for this text, so it
/// must not change.
const ROLLBACK_TEXT: &str = "an old copy of its data directory";

/// Rejects a host that has started from a rolled-back data directory. `known` is its record.
///
/// Such a host has forgotten votes and entries that it had acknowledged. If it took part in Raft,
/// acknowledged writes could be lost.
pub(crate) fn check_start(known: Option<&Node>, start: Option<HostStart>) -> Result<(), Problem> {
    let (Some(node), Some(start)) = (known, start) else {
        return Ok(());
    };
    if !node.start.is_some_and(|known| start.is_outdated(&known)) {
        return Ok(());
    }
    Err(rollback_error(NodeId(node.id)))
}

/// The error for a host that has started from a rolled-back directory.
pub(crate) fn rollback_error(node: NodeId) -> Problem {
    let detail = format!(
        "host {node} has started from {ROLLBACK_TEXT}, which lacks writes that the host has \
         acknowledged since; start it with its latest directory. If that is lost, move or delete the directory and start \
         the host again: it joins as a new host, and gets its data from the others. Then run `oprc cluster drain {node}` \
         and `oprc cluster remove {node}`"
    );
    Problem::new(Code::Conflict, detail).with_execution(Execution::NotRun)
}

/// Whether `problem` is an error of [`rollback_error`].
pub(crate) fn is_rolled_back(problem: &Problem) -> bool {
    problem.detail.contains(ROLLBACK_TEXT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_conflict_is_no_rollback() {
        assert!(is_rolled_back(&rollback_error(NodeId(1))));
        let detail = "host 1 was removed from this cluster";
        assert!(!is_rolled_back(&Problem::new(Code::Conflict, detail)));
    }
}
