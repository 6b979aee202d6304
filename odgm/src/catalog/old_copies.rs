//! Finds hosts that start from an old copy of their data directory, such as a restored backup.

use oprc_types::catalog::{HostStart, Node};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;

/// Distinguishes [`old_copy`] from other conflicts. Other hosts look for this text, so it must not change.
const OLD_COPY: &str = "an old copy of its data directory";

/// Rejects a host that has started from an old copy of its data directory. `known` is its record.
///
/// Such a host has forgotten votes and entries that it had acknowledged. If it took part in Raft, acknowledged
/// writes could be lost.
pub(crate) fn check_start(known: Option<&Node>, start: Option<HostStart>) -> Result<(), Problem> {
    let (Some(node), Some(start)) = (known, start) else {
        return Ok(());
    };
    if !node.start.is_some_and(|known| start.is_outdated(&known)) {
        return Ok(());
    }
    Err(old_copy(NodeId(node.id)))
}

/// The error for a host that has started from an old copy.
pub(crate) fn old_copy(node: NodeId) -> Problem {
    let detail = format!(
        "host {node} has started from {OLD_COPY}, which lacks writes that the host has \
         acknowledged since; start it with its latest directory. If that is lost, move or delete the directory and start \
         the host again: it joins as a new host, and gets its data from the others. Then run `oprc cluster drain {node}` \
         and `oprc cluster remove {node}`"
    );
    Problem::new(Code::Conflict, detail).with_execution(Execution::NotRun)
}

/// Whether `problem` is an error of [`old_copy`].
pub(crate) fn is_rolled_back(problem: &Problem) -> bool {
    problem.detail.contains(OLD_COPY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_conflict_is_no_old_copy() {
        assert!(is_rolled_back(&old_copy(NodeId(1))));
        let detail = "host 1 was removed from this cluster";
        assert!(!is_rolled_back(&Problem::new(Code::Conflict, detail)));
    }
}
