//! Keeps the active cluster version one that all hosts support.

use oprc_types::catalog::{Founding, Node, NodeState};
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;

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

/// Makes `version` the active one. A host that is down counts too, because it may return.
pub(super) fn finalize(state: &CatalogState, version: u32, index: u64) -> CommandResult {
    let Some(founding) = state.founding.filter(|it| it.cluster_version < version) else {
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

    let founding = Founding {
        cluster_version: version,
        ..founding
    };
    put(state, index, CatalogItem::Founding(founding))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::catalog::records::CatalogCommand;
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
}
