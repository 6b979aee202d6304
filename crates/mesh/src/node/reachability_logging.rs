//! Logs which hosts this process reaches, and what the cluster can still lose: one line for each
//! change.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use oprc_types::catalog::Redundancy;
use oprc_types::id::NodeId;
use tokio::time::sleep;

use super::mesh_node::MeshNode;

/// Redundancy is logged when nothing has changed for this time. So a host that restarts quickly
/// causes no warning.
const STABLE: Duration = Duration::from_secs(5);

/// Runs until the process leaves the mesh.
pub(crate) async fn run(node: Weak<MeshNode>) {
    let Some(own) = node.upgrade() else { return };
    let mut nodes = own.directory.watch_live_nodes();
    let mut catalog = own.directory.watch_catalog();
    let own_id = own.id;
    drop(own);
    let mut reachable = BTreeSet::new();
    let mut logged = Vec::new();
    loop {
        let alive = nodes.borrow_and_update().clone();
        let others = alive
            .iter()
            .copied()
            .filter(|host| Some(*host) != own_id)
            .collect();
        log_hosts(&reachable, &others);
        reachable = others;
        tokio::select! {
            changed = nodes.changed() => if changed.is_err() { return },
            changed = catalog.changed() => if changed.is_err() { return },
            // It repeats, because replicas stall without a change of hosts or catalog.
            () = sleep(STABLE) => log_current_redundancy(&node, &mut logged),
        }
    }
}

fn log_current_redundancy(node: &Weak<MeshNode>, logged: &mut Vec<bool>) {
    if let Some(own) = node.upgrade() {
        log_redundancy(own.directory.redundancy(), logged);
    }
}

fn log_hosts(before: &BTreeSet<NodeId>, now: &BTreeSet<NodeId>) {
    for node in now.difference(before) {
        tracing::info!(host = %node, "a host is reachable");
    }
    for node in before.difference(now) {
        tracing::warn!(host = %node, "a host is unreachable");
    }
}

/// Logs the risks if there are others than before. Their numbers change often while partitions
/// move, and are no reason.
fn log_redundancy(redundancy: Redundancy, logged: &mut Vec<bool>) {
    let Redundancy {
        partitions,
        without_majority,
        without_spare,
        with_one_copy,
        ..
    } = redundancy;
    let risks = vec![without_majority > 0, without_spare > 0, with_one_copy > 0];
    if partitions == 0 || risks == *logged {
        return;
    }
    let had_risks = logged.contains(&true);
    *logged = risks;
    for warning in redundancy.warnings() {
        tracing::warn!("{warning}");
    }
    if had_risks && !logged.contains(&true) {
        tracing::info!("all partitions accept writes, also if a host is lost");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_kinds_of_risks_are_logged() {
        let mut logged = Vec::new();
        let mut changes = |without_spare, with_one_copy| {
            let before = logged.clone();
            let redundancy = Redundancy {
                partitions: 9,
                without_spare,
                with_one_copy,
                ..Redundancy::default()
            };
            log_redundancy(redundancy, &mut logged);
            before != logged
        };
        assert_eq!(
            [(0, 9), (0, 5), (1, 5), (0, 0), (0, 0)].map(|(a, b)| changes(a, b)),
            [true, false, true, true, false]
        );
        log_redundancy(Redundancy::default(), &mut logged);
        assert_eq!(logged, [false; 3], "there are no partitions yet");
    }
}
