//! Keeps the active cluster version one that all hosts support.

use oprc_types::catalog::{Founding, Node, NodeState};
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;
use oprc_types::version::{ClusterVersion, Feature};

use super::change_set::{CommandResult, put, unchanged};
use super::state::CatalogState;
use crate::catalog::records::CatalogItem;

/// Rejects a host whose program lacks the active version.
pub(super) fn check_host(founding: Founding, node: &Node) -> Result<(), Problem> {
    if node.cluster_version >= founding.cluster_version {
        return Ok(());
    }
    let detail = format!(
        "the cluster has version {}, but host {} supports only up to {}",
        founding.cluster_version,
        NodeId(node.id),
        node.cluster_version
    );
    Err(Problem::new(Code::Conflict, detail).hint("start it with the release of the other hosts"))
}

/// Makes `version` the active one at `at_ms`. A host that is down counts too, because it may
/// return.
pub(super) fn finalize(
    state: &CatalogState,
    version: u32,
    at_ms: u64,
    index: u64,
) -> CommandResult {
    let Some(mut founding) = state.founding.filter(|it| it.cluster_version < version) else {
        return unchanged(state);
    };

    let is_behind =
        |node: &&Node| node.state() != NodeState::Removed && node.cluster_version < version;
    let behind = state.nodes.values().filter(is_behind);
    let behind: Vec<_> = behind.map(|node| NodeId(node.id).to_string()).collect();
    if !behind.is_empty() {
        let detail = format!(
            "these hosts do not support version {version}: {}",
            behind.join(", ")
        );
        let hint = "start them with the new release, or remove them with `oprc cluster remove`";
        return Err(Problem::new(Code::Conflict, detail).hint(hint));
    }

    let has_keys = |version| ClusterVersion(version).has(Feature::TimelessRequestKeys);
    if has_keys(version) && !has_keys(founding.cluster_version) {
        founding.timeless_keys_since_ms = at_ms;
    }
    founding.cluster_version = version;
    put(state, index, CatalogItem::Founding(founding))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::catalog::records::{AuditEntry, CatalogChange, CatalogCommand};
    use crate::catalog::test_catalog::{TestCatalog, node};

    fn start(id: u64, cluster_version: u32) -> CatalogCommand {
        CatalogCommand::SetNode(Node {
            cluster_version,
            ..node(id)
        })
    }

    #[test]
    fn hosts_can_go_back_until_all_have_the_version_and_it_is_finalized() {
        let mut catalog = TestCatalog::with_nodes(0);
        for command in [start(1, 40), start(2, 40), CatalogCommand::Finalize(40)] {
            catalog.run(&command).unwrap();
        }

        let finalize = CatalogCommand::Finalize(41);
        for command in [start(1, 41), start(2, 41), start(2, 40)] {
            catalog.run(&command).unwrap();
        }
        let refusal = catalog.run(&finalize).unwrap_err();
        assert!(refusal.detail.ends_with(&format!("41: {}", NodeId(2))));
        assert_eq!(catalog.view().version().0, 40);

        for command in [start(2, 42), finalize, CatalogCommand::Finalize(40)] {
            catalog.run(&command).unwrap();
        }
        assert_eq!(catalog.view().version().0, 41);
        for id in [2, 3] {
            let refusal = catalog.run(&start(id, 40)).unwrap_err();
            assert!(refusal.detail.ends_with("only up to 40"), "{refusal}");
        }
    }

    #[test]
    fn work_from_before_the_finalization_keeps_its_request_keys() {
        const HOUR_MS: u64 = 3_600_000;
        let mut catalog = TestCatalog::with_nodes(1);
        for command in [start(1, 32), CatalogCommand::Finalize(32), start(1, 34)] {
            catalog.run(&command).unwrap();
        }
        assert!(!catalog.view().has_timeless_keys(HOUR_MS));

        for (version, hour) in [(33, 2), (34, 9)] {
            let mut change = CatalogChange {
                audit: Some(AuditEntry::default()),
                ..CatalogCommand::Finalize(version).into()
            };
            change.set_time(hour * HOUR_MS);
            catalog.run_change(&change).unwrap();
            let applies = |hour| catalog.view().has_timeless_keys(hour * HOUR_MS);
            assert_eq!([1, 2, 3].map(applies), [false, false, true]);
        }
    }
}
