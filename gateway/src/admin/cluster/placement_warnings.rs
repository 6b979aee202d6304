//! Warnings about a cluster whose hosts do not suffice to keep its grids apart and replicated.

use std::collections::BTreeSet;

use oprc_types::catalog::{CatalogView, Class, DEFAULT_GRID, Grid, Node, NodeState};

use super::grids::GridDocument;

/// One sentence for each risk, with what to do. `voters` are those of the catalog.
pub(super) fn describe(view: &CatalogView, grids: &[GridDocument], voters: &[u64]) -> Vec<String> {
    let of_grids = grids.iter().filter_map(too_few_hosts);
    let classes = view.classes.iter();
    let of_classes = classes.filter_map(|class| left_in_default_grid(class, &view.grids));
    of_grids
        .chain(of_classes)
        .chain(reserved_majority(view, voters))
        .collect()
}

/// A class keeps its grid, so a grid that is created for it later does not get its objects.
fn left_in_default_grid(class: &Class, grids: &[Grid]) -> Option<String> {
    if class.grid != DEFAULT_GRID || class.settings.grid.is_some() {
        return None;
    }
    let name = &class.name;
    let grid = &grids.iter().find(|grid| grid.is_meant_for(name))?.name;
    Some(format!(
        "grid {grid} lists class {name}, whose objects are still in the grid {DEFAULT_GRID}: export \
         and purge it, deploy it to {grid} and import it, or set `grid = \"{DEFAULT_GRID}\"` in its \
         manifest"
    ))
}

/// A grid without a selector adapts to the size of the cluster, so one host is enough for it.
fn too_few_hosts(grid: &GridDocument) -> Option<String> {
    let name = &grid.name;
    let found = grid.hosts.len();
    if grid.selector.is_empty() {
        return (found == 0).then(|| {
            format!("grid {name} has no host in service: start hosts without --reserved-for")
        });
    }

    let needed = grid.replicas as usize;
    let selector = grid.selector.join(",");
    (found < needed).then(|| {
        format!(
            "grid {name} has too few hosts in service with {selector} ({found} of {needed}), so its \
             replicas can neither move nor be repaired: start more of them, or see \
             `oprc cluster grid update`"
        )
    })
}

/// Warns if the catalog has no majority without the hosts of one reservation. That harms no other
/// tenant if the cluster has only these hosts.
fn reserved_majority(view: &CatalogView, voters: &[u64]) -> Option<String> {
    let is_member = |node: &&Node| node.state() != NodeState::Removed;
    let members = view.nodes.iter().filter(is_member);
    let reservations: BTreeSet<_> = members.map(|node| node.reserved_for.as_ref()).collect();
    if reservations.len() < 2 || voters.is_empty() {
        return None;
    }

    let all = voters.len();
    reservations.into_iter().flatten().find_map(|label| {
        let voting = view.nodes.iter().filter(|node| voters.contains(&node.id));
        let reserved = voting.filter(|node| node.reserved_for.as_ref() == Some(label));
        let count = reserved.count();
        (2 * count >= all).then(|| {
            format!(
                "the hosts reserved for {label} have {count} of the catalog's {all} votes, so their \
                 loss stops deployments and repairs in all grids: add a host without --reserved-for"
            )
        })
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    /// The hosts have ids from 1. An empty text stands for an unreserved one.
    fn view(reservations: &[&str]) -> CatalogView {
        let node = |(id, label): (u64, &&str)| Node {
            id,
            labels: label.parse().unwrap(),
            reserved_for: (!label.is_empty()).then(|| (*label).to_owned()),
            ..Node::default()
        };
        CatalogView {
            nodes: (1..).zip(reservations).map(node).collect(),
            ..CatalogView::default()
        }
    }

    #[test]
    fn majority_on_the_hosts_of_one_tenant_is_reported() {
        let shared = view(&["t=a", "t=a", "t=a", "t=b", "t=b", "t=b", ""]);
        let warning = reserved_majority(&shared, &[1, 2, 4, 5, 6]).unwrap();
        assert!(warning.contains("t=b have 3 of the catalog's 5 votes"));

        assert_eq!(reserved_majority(&shared, &[1, 2, 4, 5, 7]), None);
        assert_eq!(reserved_majority(&shared, &[]), None);
        assert_eq!(reserved_majority(&view(&["t=a"; 3]), &[1, 2, 3]), None);
    }

    #[test]
    fn class_that_is_older_than_its_grid_is_reported() {
        let is_reported = |pattern: &str, in_manifest: Option<&str>| {
            let mut grid = Grid::default();
            grid.classes.patterns.push(pattern.to_owned());
            let mut class = Class {
                name: "AcmeOrder".into(),
                grid: DEFAULT_GRID.into(),
                ..Class::default()
            };
            class.settings.grid = in_manifest.map(str::to_owned);
            let view = CatalogView {
                grids: vec![grid],
                classes: [class].into(),
                ..view(&[""])
            };
            !describe(&view, &GridDocument::all(&view), &[]).is_empty()
        };
        assert!(is_reported("Acme*", None));
        assert!(!is_reported("Acme*", Some(DEFAULT_GRID)));
        assert!(!is_reported("Shop*", None));
        assert!(!is_reported("*", None));
    }

    #[test]
    fn host_that_is_down_does_not_count_for_its_grid() {
        let mut view = view(&["t=a", "t=a", "t=a", ""]);
        for selector in ["t=a", ""] {
            view.grids.push(Grid {
                replicas: 3,
                selector: selector.parse().unwrap(),
                ..Grid::default()
            });
        }
        let warnings = |view: &CatalogView| describe(view, &GridDocument::all(view), &[]).concat();
        assert_eq!(warnings(&view), "");

        view.nodes[0].state = NodeState::Down as i32;
        assert!(warnings(&view).contains("with t=a (2 of 3)"));

        view.nodes[3].state = NodeState::Down as i32;
        assert!(warnings(&view).contains("has no host in service"));
    }
}
