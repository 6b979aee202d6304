//! Decides which host can serve an operation: a pure function of what the directory knows.
//!
//! The path is class, grid, partition, leader. Each step may be out of date; the host that receives
//! the operation decides whether it can serve it.

use std::collections::BTreeSet;

use oprc_types::catalog::{CATALOG_PARTITION, CatalogView, PartitionInfo};
use oprc_types::id::{ClassName, NodeId, ObjectId, PartitionId};
use oprc_types::wire::Consistency;

/// What an operation is for. This determines which hosts can serve it.
#[derive(Debug, Clone, Copy)]
pub enum Target<'a> {
    /// An object: the leader of its partition.
    Object(&'a ClassName, &'a ObjectId),
    /// A partition of the class's grid: the leader.
    ClassPartition(&'a ClassName, PartitionId),
    /// Any partition: the leader.
    Partition(PartitionId),
    /// An asynchronous call of an object or a function, by its id: the leader of the partition that
    /// stores it.
    Invocation(&'a ClassName, Option<&'a ObjectId>, &'a str),
    /// A stale read of an object: any replica of its partition.
    ObjectReplica(&'a ClassName, &'a ObjectId),
    /// A stale read of a partition of the class's grid: any replica.
    PartitionReplica(&'a ClassName, PartitionId),
    /// A function of the class: any host of its grid.
    Function(&'a ClassName),
    /// The catalog: its leader, or any host while the leader is not known.
    Catalog,
    /// This host only.
    Node(NodeId),
}

impl<'a> Target<'a> {
    /// The target of a read of an object.
    pub fn object_read(
        class: &'a ClassName,
        object: &'a ObjectId,
        consistency: Consistency,
    ) -> Self {
        match consistency {
            Consistency::Stale => Self::ObjectReplica(class, object),
            Consistency::Lease | Consistency::Linearizable => Self::Object(class, object),
        }
    }

    /// The target of a read of a partition.
    pub fn partition_read(
        class: &'a ClassName,
        partition: PartitionId,
        consistency: Consistency,
    ) -> Self {
        match consistency {
            Consistency::Stale => Self::PartitionReplica(class, partition),
            Consistency::Lease | Consistency::Linearizable => {
                Self::ClassPartition(class, partition)
            }
        }
    }

    /// The class that the operation belongs to, if any.
    pub fn class(self) -> Option<&'a ClassName> {
        match self {
            Self::Object(class, _)
            | Self::Invocation(class, ..)
            | Self::ClassPartition(class, _)
            | Self::ObjectReplica(class, _)
            | Self::PartitionReplica(class, _)
            | Self::Function(class) => Some(class),
            Self::Catalog | Self::Node(_) | Self::Partition(_) => None,
        }
    }

    /// Whether several hosts can serve the operation equally well, so that the client distributes
    /// it over them.
    pub(super) fn has_many_hosts(self) -> bool {
        match self {
            Self::ObjectReplica(..)
            | Self::PartitionReplica(..)
            | Self::Function(_)
            | Self::Catalog => true,
            Self::Object(..)
            | Self::Invocation(..)
            | Self::ClassPartition(..)
            | Self::Partition(_)
            | Self::Node(_) => false,
        }
    }
}

/// Where to send an operation.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    Host {
        node: NodeId,
        /// The partition that the host should lead; `None` if any replica or host can serve the
        /// operation.
        partition: Option<PartitionId>,
    },
    /// No host that can serve it is alive.
    NoHost,
    /// The catalog does not contain the class.
    UnknownClass,
}

/// Chooses the host for `target`. `leader` returns the known leader of a partition. `choose`
/// returns one of the [`candidates`], if the target needs no leader or that is not known.
pub(super) fn route(
    target: Target<'_>,
    catalog: &CatalogView,
    leader: impl Fn(PartitionId) -> Option<NodeId>,
    choose: impl FnOnce() -> Option<NodeId>,
) -> Route {
    let partition = find_partition(target, catalog);
    if partition.is_none()
        && target
            .class()
            .is_some_and(|name| catalog.class(name.as_str()).is_none())
    {
        return Route::UnknownClass;
    }
    let to_leader = |partition_id| {
        leader(partition_id).map(|node| Route::Host {
            node,
            partition: Some(partition_id),
        })
    };
    let to_any = |partition| choose().map_or(Route::NoHost, |node| Route::Host { node, partition });
    match (target, partition) {
        (Target::Node(node), _) => Route::Host {
            node,
            partition: None,
        },
        (Target::Function(_) | Target::ObjectReplica(..) | Target::PartitionReplica(..), _) => {
            to_any(None)
        }
        (Target::Catalog, _) => to_leader(CATALOG_PARTITION).unwrap_or_else(|| to_any(None)),
        (_, None) => Route::NoHost,
        // without a known leader any replica will do: one that does not lead names the leader
        (_, Some(partition)) => {
            to_leader(partition.id).unwrap_or_else(|| to_any(Some(partition.id)))
        }
    }
}

/// The hosts that can serve `target`, or name its leader.
pub(super) fn candidates(
    target: Target<'_>,
    catalog: &CatalogView,
    alive: &BTreeSet<NodeId>,
) -> Vec<NodeId> {
    match target {
        Target::Node(node) => vec![node],
        Target::Catalog => alive.iter().copied().collect(),
        Target::Function(class) => alive
            .iter()
            .copied()
            .filter(|node| catalog.serves_class(*node, class.as_str()))
            .collect(),
        _ => find_partition(target, catalog)
            .into_iter()
            .flat_map(PartitionInfo::replica_hosts)
            .filter(|node| alive.contains(node))
            .collect(),
    }
}

/// The partition that `target` is in; `None` if it has none, or the catalog does not contain it.
fn find_partition<'a>(target: Target<'_>, catalog: &'a CatalogView) -> Option<&'a PartitionInfo> {
    match target {
        Target::Object(name, object) | Target::ObjectReplica(name, object) => {
            catalog.locate(catalog.class(name.as_str())?, name, object)
        }
        Target::Invocation(name, object, id) => {
            catalog.locate_call(catalog.class(name.as_str())?, name, object, id)
        }
        Target::ClassPartition(name, partition_id)
        | Target::PartitionReplica(name, partition_id) => {
            let grid = catalog.grid(&catalog.class(name.as_str())?.grid)?;
            grid.partitions
                .iter()
                .find(|partition| partition.id == partition_id)
        }
        Target::Partition(partition_id) => catalog.partition(partition_id),
        Target::Function(_) | Target::Catalog | Target::Node(_) => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::catalog::{Class, Grid, Node};

    fn host(node: u64, partition: Option<PartitionId>) -> Route {
        Route::Host {
            node: NodeId(node),
            partition,
        }
    }

    /// The route of a request that asks the candidates in turn.
    fn nth_route(
        target: Target<'_>,
        catalog: &CatalogView,
        alive: &BTreeSet<NodeId>,
        leader: impl Fn(PartitionId) -> Option<NodeId>,
        attempt: usize,
    ) -> Route {
        let hosts = candidates(target, catalog, alive);
        route(target, catalog, leader, || {
            hosts.into_iter().cycle().nth(attempt)
        })
    }

    fn catalog() -> CatalogView {
        let partition = |id, slot_first, slot_last, nodes: &[u64]| PartitionInfo {
            id: PartitionId(id),
            slot_first,
            slot_last,
            desired_nodes: nodes.to_vec(),
            current_nodes: nodes.to_vec(),
            ..PartitionInfo::default()
        };
        let partitions = vec![
            partition(1, 0, 2_047, &[1, 2]),
            partition(2, 2_048, 4_095, &[2, 3]),
        ];
        CatalogView {
            revision: 1,
            grids: vec![Grid {
                name: "default".into(),
                replicas: 2,
                partitions,
                ..Grid::default()
            }],
            classes: [Class {
                name: "Counter".into(),
                grid: "default".into(),
                ..Class::default()
            }]
            .into(),
            ..CatalogView::default()
        }
    }

    #[test]
    fn operation_on_object_goes_to_its_partitions_leader() {
        let class = ClassName::parse("Counter").unwrap();
        let object = ObjectId::parse("alice").unwrap(); // slot 2906: partition 2
        let alive = BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]);
        let target = Target::Object(&class, &object);
        let routed = |leader: Option<u64>, alive: &BTreeSet<NodeId>, attempt| {
            nth_route(
                target,
                &catalog(),
                alive,
                |partition| leader.filter(|_| partition == PartitionId(2)).map(NodeId),
                attempt,
            )
        };
        assert_eq!(routed(Some(3), &alive, 0), host(3, Some(PartitionId(2))));
        // without a known leader, the attempts go to the live replicas in turn
        assert_eq!(routed(None, &alive, 0), host(2, Some(PartitionId(2))));
        assert_eq!(routed(None, &alive, 1), host(3, Some(PartitionId(2))));
        assert_eq!(
            routed(None, &BTreeSet::from([NodeId(3)]), 0),
            host(3, Some(PartitionId(2)))
        );
        assert_eq!(routed(None, &BTreeSet::from([NodeId(1)]), 0), Route::NoHost);
    }

    #[test]
    fn stale_reads_are_distributed_over_live_replicas() {
        let class = ClassName::parse("Counter").unwrap();
        let object = ObjectId::parse("alice").unwrap(); // slot 2906: partition 2, replicas on 2 and 3
        let alive = BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]);
        let routed = |target, alive: &BTreeSet<NodeId>, attempt| {
            nth_route(target, &catalog(), alive, |_| Some(NodeId(3)), attempt)
        };
        for target in [
            Target::object_read(&class, &object, Consistency::Stale),
            Target::partition_read(&class, PartitionId(2), Consistency::Stale),
        ] {
            assert!(target.has_many_hosts());
            let hosts: Vec<_> = (0..3)
                .map(|attempt| routed(target, &alive, attempt))
                .collect();
            assert_eq!(hosts, [2, 3, 2].map(|node| host(node, None)));
            assert_eq!(
                routed(target, &BTreeSet::from([NodeId(1)]), 0),
                Route::NoHost
            );
        }
        for consistency in [Consistency::Lease, Consistency::Linearizable] {
            let target = Target::object_read(&class, &object, consistency);
            assert_eq!(routed(target, &alive, 0), host(3, Some(PartitionId(2))));
        }
    }

    #[test]
    fn function_runs_where_its_grid_is_admitted_or_still_has_a_replica() {
        let class = ClassName::parse("Counter").unwrap();
        let node = |id, reserved_for: Option<&str>| Node {
            id,
            reserved_for: reserved_for.map(str::to_owned),
            ..Node::default()
        };
        let mut catalog = catalog();
        catalog.nodes = vec![node(3, Some("a=b")), node(4, Some("a=b")), node(5, None)];

        // Host 3 has a replica, and host 6 has not reported its labels yet.
        let alive = BTreeSet::from([3, 4, 5, 6].map(NodeId));
        let hosts = candidates(Target::Function(&class), &catalog, &alive);
        assert_eq!(hosts, [3, 5].map(NodeId));
    }

    #[test]
    fn functions_are_distributed_and_catalog_operations_go_to_the_leader() {
        let class = ClassName::parse("Counter").unwrap();
        let other = ClassName::parse("Other").unwrap();
        let object = ObjectId::parse("alice").unwrap();
        let alive = BTreeSet::from([NodeId(1), NodeId(2)]);
        let routed = |target, attempt| {
            nth_route(
                target,
                &catalog(),
                &alive,
                |partition| (partition == CATALOG_PARTITION).then_some(NodeId(2)),
                attempt,
            )
        };
        assert_eq!(routed(Target::Function(&class), 0), host(1, None));
        assert_eq!(routed(Target::Function(&class), 1), host(2, None));
        assert_eq!(routed(Target::Catalog, 0), host(2, Some(CATALOG_PARTITION)));
        assert_eq!(routed(Target::Node(NodeId(9)), 0), host(9, None));
        assert_eq!(
            routed(Target::ClassPartition(&class, PartitionId(1)), 1),
            host(2, Some(PartitionId(1)))
        );
        assert_eq!(
            routed(Target::ClassPartition(&class, PartitionId(9)), 0),
            Route::NoHost
        );
        assert_eq!(
            routed(Target::Partition(PartitionId(1)), 1),
            host(2, Some(PartitionId(1)))
        );
        assert_eq!(routed(Target::Partition(PartitionId(9)), 0), Route::NoHost);
        for target in [
            Target::Function(&other),
            Target::Object(&other, &object),
            Target::ClassPartition(&other, PartitionId(1)),
        ] {
            assert_eq!(routed(target, 0), Route::UnknownClass);
        }
        assert_eq!(
            nth_route(Target::Catalog, &catalog(), &BTreeSet::new(), |_| None, 0),
            Route::NoHost
        );
    }
}
