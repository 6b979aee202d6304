//! Simulates a cluster in one thread: the catalog's commands, the plan, and the membership steps of
//! each group. Hosts join, die, return and are drained at random. A small model with the members
//! and log positions of each group replaces Raft.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oprc_types::catalog::{CATALOG_GROUP, CatalogView, Founding, Node, NodeState, OwnGrid};
use oprc_types::id::{GroupId, NodeId};
use oprc_types::wire::{GridChange, UpdateGrid};
use proptest::prelude::*;
use tokio::time::Instant;

use super::membership_steps::{
    DesiredState, MembershipStep, ObservedState, RecordedMembers, next_step,
};
use super::node_liveness::NodeLiveness;
use super::placement_plan::{PlanConfig, plan};
use crate::catalog::records::{CatalogCommand, DeployRecord, MembersReport, NodeStateChange};
use crate::catalog::test_catalog::{TestCatalog, reserved_node, tenant_grid};
use crate::cluster::placement::catalog_members;
use crate::raft::Members;

const CONFIG: PlanConfig = PlanConfig {
    replace_after: Duration::from_mins(5),
    moves_max: 2,
};
const LAST_INDEX: u64 = 100_000;

/// One Raft group.
#[derive(Debug, Clone, Default)]
struct GroupModel {
    voters: BTreeSet<u64>,
    learners: BTreeSet<u64>,
    leader: Option<u64>,
    /// The last log index of each member.
    progress: BTreeMap<u64, u64>,
}

struct World {
    catalog: TestCatalog,
    groups: BTreeMap<GroupId, GroupModel>,
    alive: BTreeSet<u64>,
    liveness: NodeLiveness,
    now: Instant,
}

impl World {
    fn new(hosts: u64) -> Self {
        let mut catalog = TestCatalog::without_store();
        let founding = Founding {
            cluster: 7,
            expect: hosts as u32,
            replicas: 3,
            groups: 16,
            partitions: 16,
            cluster_version: 0,
            timeless_keys_since_ms: 0,
            is_recovered: false,
            first_issuer: None,
            backups: None,
        };
        catalog.run(&CatalogCommand::Found(founding)).unwrap();
        let group = GroupModel {
            voters: [1].into(),
            leader: Some(1),
            ..GroupModel::default()
        };
        let now = Instant::now();
        let mut world = Self {
            catalog,
            groups: BTreeMap::from([(CATALOG_GROUP, group)]),
            alive: BTreeSet::new(),
            liveness: NodeLiveness::new(now),
            now,
        };
        (1..=hosts).for_each(|id| world.join(id));
        world
    }

    fn view(&self) -> CatalogView {
        self.catalog.view()
    }

    fn join(&mut self, id: u64) {
        self.alive.insert(id);
        let _ = self.catalog.run(&CatalogCommand::SetNode(Node {
            id,
            ..Node::default()
        }));
    }

    fn set_state(&mut self, node: u64, state: NodeState) {
        let change = NodeStateChange {
            node,
            state: state as i32,
            from: None,
        };
        // The catalog may reject it.
        let _ = self.catalog.run(&CatalogCommand::SetNodeState(change));
    }

    fn state(&self, id: u64) -> NodeState {
        self.view()
            .nodes
            .iter()
            .find(|node| node.id == id)
            .unwrap()
            .state()
    }

    fn has_quorum(&self, voters: &BTreeSet<u64>) -> bool {
        voters.intersection(&self.alive).count() * 2 > voters.len()
    }

    /// Founds groups, elects leaders and replicates logs.
    fn run_raft(&mut self) {
        for info in self.view().partitions() {
            if !info.founded
                && !self.groups.contains_key(&info.group)
                && self.alive.contains(&info.founder)
            {
                let voters = info.desired_nodes.iter().copied().collect();
                self.groups.insert(
                    info.group,
                    GroupModel {
                        voters,
                        ..GroupModel::default()
                    },
                );
            }
        }
        let view = self.view();
        self.groups
            .retain(|id, _| *id == CATALOG_GROUP || view.group(*id).is_some());
        let alive = self.alive.clone();
        for (id, group) in &mut self.groups {
            let can_lead = |id: &u64| alive.contains(id) && group.voters.contains(id);
            let quorum = group.voters.intersection(&alive).count() * 2 > group.voters.len();
            group.leader = group.leader.filter(can_lead);
            if !quorum {
                group.leader = None;
            } else if group.leader.is_none() {
                group.leader = group.voters.intersection(&alive).next().copied();
            }
            let members = group
                .voters
                .union(&group.learners)
                .copied()
                .collect::<BTreeSet<_>>();
            group.progress.retain(|id, _| members.contains(id));
            let runs = |host: &u64| {
                alive.contains(host)
                    && (*id == CATALOG_GROUP
                        || view
                            .group(*id)
                            .is_some_and(|info| info.current_nodes.contains(host)))
            };
            if group.leader.is_some() {
                for host in members.into_iter().filter(runs) {
                    let index = group.progress.entry(host).or_insert(0);
                    *index = (*index + LAST_INDEX / 2).min(LAST_INDEX);
                }
            }
        }
    }

    /// One round of the leaders of the catalog and of all groups.
    fn round(&mut self) {
        self.liveness.update(&self.alive, self.now);
        self.run_raft();
        let Some(leader) = self.groups[&CATALOG_GROUP].leader else {
            return;
        };
        for command in plan(&self.view(), leader, &self.liveness, CONFIG, self.now) {
            self.check_assignment(&command);
            // The state may have changed since the decision.
            let _ = self.catalog.run(&command);
        }
        self.check_held();
        let ids: Vec<GroupId> = self.groups.keys().copied().collect();
        for id in ids {
            self.step(id);
            self.check_held();
        }
    }

    fn step(&mut self, id: GroupId) {
        let view = self.view();
        let group = self.groups[&id].clone();
        let Some(me) = group.leader else { return };
        let desired = if id == CATALOG_GROUP {
            let members = catalog_members(&view.nodes, &group.voters);
            DesiredState {
                voters: members.voters,
                learners: members.learners,
                record: None,
            }
        } else {
            let info = view.group(id).unwrap();
            let record = RecordedMembers {
                held: info.current_nodes.iter().copied().collect(),
                founded: info.founded,
            };
            let voters = info.desired_nodes.iter().copied().collect();
            DesiredState {
                voters,
                learners: BTreeSet::new(),
                record: Some(record),
            }
        };
        let members = Members {
            voters: group.voters.clone(),
            learners: group.learners.clone(),
            joint: false,
            committed: true,
        };
        let observed = ObservedState {
            me,
            members,
            last_index: LAST_INDEX,
            progress: group.progress.clone(),
            alive: self.alive.clone(),
        };
        let Some(step) = next_step(&desired, &observed) else {
            return;
        };
        let placed = view.group(id).map_or(0, |info| info.placement_version);
        self.apply(id, step, placed);
    }

    fn apply(&mut self, id: GroupId, step: MembershipStep, placed: u64) {
        let alive = self.alive.clone();
        let view = self.view();
        let group = self.groups.get_mut(&id).unwrap();
        match step {
            MembershipStep::AddLearner(host) => {
                assert!(group.learners.insert(host) && !group.voters.contains(&host));
            }
            MembershipStep::DropLearners(hosts) => {
                group.learners.retain(|host| !hosts.contains(host));
            }
            MembershipStep::Transfer(to) => {
                assert!(group.voters.contains(&to) && alive.contains(&to));
                group.leader = Some(to);
            }
            MembershipStep::ChangeVoters(voters) => {
                let is_member = |id: &u64| group.voters.contains(id) || group.learners.contains(id);
                assert!(
                    voters.iter().all(is_member),
                    "openraft accepts only members as voters"
                );
                assert!(voters.iter().filter(|id| alive.contains(id)).count() * 2 > voters.len());
                let fewest = if let Some(info) = view.group(id) {
                    // `check_assignment` checks that the placement has enough hosts.
                    info.desired_nodes.len()
                } else {
                    // The catalog prefers an odd number of voters.
                    let lost =
                        leaving(&view, group.voters.iter()) + usize::from(voters.len() % 2 == 1);
                    let remaining = group.voters.len().saturating_sub(lost);
                    // It prefers three voters to five with a majority of one tenant.
                    if view.nodes.iter().any(|node| node.reserved_for.is_some()) {
                        remaining.min(3)
                    } else {
                        remaining
                    }
                };
                assert!(voters.len() >= fewest, "{:?} -> {voters:?}", group.voters);
                for id in &voters {
                    assert!(group.voters.contains(id) || group.progress[id] == LAST_INDEX);
                }
                group.learners.retain(|id| !voters.contains(id));
                group.voters = voters;
            }
            MembershipStep::ReportMembers(members) => {
                let members = members.into_iter().collect();
                self.catalog
                    .run(&CatalogCommand::ReportMembers(MembersReport {
                        group: id,
                        members,
                        placed,
                    }))
                    .unwrap();
            }
        }
    }

    /// A placement drops only replicas of hosts that leave the cluster, and surplus ones. It adds
    /// only hosts that the grid admits.
    fn check_assignment(&self, command: &CatalogCommand) {
        let CatalogCommand::AssignPartition(place) = command else {
            return;
        };
        let view = self.view();
        let info = view.group(place.group).unwrap();
        let grid = view.grid_of(info.id).unwrap();
        let before = &info.desired_nodes;
        for new in place.nodes.iter().filter(|id| !before.contains(id)) {
            assert!(grid.admits(view.node(NodeId(*new)).unwrap()), "{place:?}");
        }

        let leaving = leaving(&view, before.iter());
        assert!(
            place.nodes.len() + leaving >= before.len().min(grid.replicas as usize),
            "{before:?} -> {:?}",
            place.nodes
        );
    }

    /// The catalog must assign a group to all its members. Otherwise their hosts would stop it.
    fn check_held(&self) {
        let view = self.view();
        for (id, group) in self.groups.iter().filter(|(id, _)| **id != CATALOG_GROUP) {
            let Some(info) = view.group(*id) else {
                continue;
            };
            for host in group.voters.union(&group.learners) {
                assert!(
                    info.current_nodes.contains(host),
                    "group {id}: {host} is a member and {:?} hold it",
                    info.current_nodes
                );
            }
        }
    }

    fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.now += Duration::from_secs(10);
            self.round();
        }
    }

    /// Checks that all partitions are where they should be.
    fn check_settled(&self) {
        let view = self.view();
        let live: BTreeSet<u64> = view
            .nodes
            .iter()
            .filter(|node| node.state() == NodeState::Live)
            .map(|node| node.id)
            .collect();
        let mut copies: BTreeMap<u64, usize> = live.iter().map(|id| (*id, 0)).collect();
        for info in view.groups().into_values() {
            let group = &self.groups[&info.group];
            assert!(info.is_settled(), "{info:?} {group:?} {:?}", view.nodes);
            assert_eq!(group.voters, info.desired_nodes.iter().copied().collect());
            assert!(group.learners.is_empty() && self.has_quorum(&group.voters));
            info.desired_nodes
                .iter()
                .for_each(|id| *copies.entry(*id).or_default() += 1);
        }
        if live.len() >= 3 && copies.keys().all(|id| live.contains(id)) {
            let range = copies.values().max().unwrap() - copies.values().min().unwrap();
            assert!(range <= 1, "{copies:?}");
        }
        let catalog = &self.groups[&CATALOG_GROUP];
        assert!(self.has_quorum(&catalog.voters), "{catalog:?}");
        assert!(catalog.voters.union(&catalog.learners).count() >= live.len());
    }
}

/// How many of these hosts leave the cluster.
fn leaving<'a>(view: &CatalogView, hosts: impl Iterator<Item = &'a u64>) -> usize {
    let state = |id: &u64| {
        view.nodes
            .iter()
            .find(|node| node.id == *id)
            .unwrap()
            .state()
    };
    hosts
        .filter(|id| !matches!(state(id), NodeState::Live | NodeState::Down))
        .count()
}

fn deploy_grid(world: &mut World, partitions: u32) {
    let mut deploy = DeployRecord {
        class: "A".into(),
        ..DeployRecord::default()
    };
    deploy.settings.own_grid = Some(OwnGrid {
        partitions,
        replicas: 3,
    });
    world.catalog.run(&CatalogCommand::Deploy(deploy)).unwrap();
}

#[test]
#[ignore = "slow"]
fn cluster_grows_to_five_hosts_and_shrinks_to_three() {
    let mut world = World::new(1);
    world.run(30);
    world.check_settled();
    for id in 2..=5 {
        world.join(id);
        world.run(400);
        world.check_settled();
    }
    assert_eq!(world.groups[&CATALOG_GROUP].voters.len(), 5);
    deploy_grid(&mut world, 7);
    world.run(100);
    world.check_settled();
    // One host is drained and removed, and another one dies.
    world.set_state(1, NodeState::Draining);
    world.run(400);
    world.check_settled();
    assert!(
        world
            .view()
            .partitions()
            .all(|info| !info.current_nodes.contains(&1))
    );
    world.set_state(1, NodeState::Removed);
    assert_eq!(world.state(1), NodeState::Removed);
    world.alive.remove(&2);
    world.run(400);
    world.check_settled();
    assert_eq!(world.state(2), NodeState::Down);
    assert!(
        world
            .view()
            .partitions()
            .all(|info| info.desired_nodes.iter().all(|id| (3..=5).contains(id)))
    );
    assert_eq!(
        world.groups[&CATALOG_GROUP].voters,
        BTreeSet::from([3, 4, 5])
    );
}

#[test]
#[ignore = "slow"]
fn number_of_moving_partitions_is_limited() {
    let mut world = World::new(3);
    world.run(30);
    world.join(4);
    for _ in 0..200 {
        world.run(1);
        let view = world.view();
        assert!(view.partitions().filter(|info| !info.is_settled()).count() <= CONFIG.moves_max);
    }
    world.check_settled();
}

impl World {
    /// Host 1 is shared. The grid `a` is on the hosts 2 to 4, and `b` on 5 to 7.
    fn with_tenants() -> Self {
        let mut world = Self::new(1);
        for (tenant, hosts) in [("a", 2..=4), ("b", 5..=7)] {
            hosts.for_each(|id| world.join_tenant(id, tenant));
            world
                .catalog
                .change_grid(tenant, tenant_grid(tenant, 3))
                .unwrap();
        }
        world.run(20);
        world
    }

    fn join_tenant(&mut self, id: u64, tenant: &str) {
        self.alive.insert(id);
        let join = CatalogCommand::SetNode(reserved_node(id, tenant));
        self.catalog.run(&join).unwrap();
    }

    /// The voters of a grid with one group, after the time for a repair or a move.
    fn settled_voters(&mut self, grid: &str) -> Vec<u64> {
        self.run(60);
        let view = self.view();
        let info = &view.grid(grid).unwrap().partitions[0];
        assert!(info.is_settled(), "{info:?}");
        self.groups[&info.group].voters.iter().copied().collect()
    }
}

#[test]
fn repair_waits_for_a_host_of_the_tenant_and_needs_none_of_another() {
    let mut world = World::with_tenants();
    world.alive.retain(|id| !(2..=4).contains(id));
    assert_eq!(world.settled_voters("a"), [2, 3, 4]);

    world.alive.remove(&7);
    assert_eq!(world.settled_voters("b"), [5, 6, 7]);
    assert_eq!(world.state(7), NodeState::Down);

    world.join_tenant(8, "b");
    assert_eq!(world.settled_voters("b"), [5, 6, 8]);
}

#[test]
fn replicas_follow_the_settings_of_their_grid() {
    let mut world = World::with_tenants();
    let mut update = |selector: &str, replicas| {
        let change = GridChange::Update(UpdateGrid {
            replicas: Some(replicas),
            selector: Some(selector.parse().unwrap()),
            classes: None,
        });
        world.catalog.change_grid("a", change).unwrap();
        world.settled_voters("a")
    };
    assert_eq!(update("tenant=b", 3), [5, 6, 7]);
    assert_eq!(update("", 1), [1]);
    assert_eq!(update("tenant=a", 3), [2, 3, 4]);
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Join,
    Die(prop::sample::Index),
    Return,
    Drain(prop::sample::Index),
    Undrain,
    Wait(u8),
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        Just(Event::Join),
        any::<prop::sample::Index>().prop_map(Event::Die),
        Just(Event::Return),
        any::<prop::sample::Index>().prop_map(Event::Drain),
        Just(Event::Undrain),
        (1..40_u8).prop_map(Event::Wait),
    ]
}

fn apply_event(world: &mut World, event: Event, hosts: &mut u64) {
    let all: Vec<u64> = (1..=*hosts).collect();
    match event {
        Event::Join if *hosts < 7 => {
            *hosts += 1;
            world.join(*hosts);
        }
        Event::Join => {}
        Event::Die(index) => {
            world.alive.remove(&all[index.index(all.len())]);
        }
        Event::Return => {
            if let Some(id) = all.iter().find(|id| !world.alive.contains(id)) {
                world.alive.insert(*id);
            }
        }
        Event::Drain(index) => world.set_state(all[index.index(all.len())], NodeState::Draining),
        Event::Undrain => {
            if let Some(id) = all
                .iter()
                .find(|id| world.state(**id) == NodeState::Draining)
            {
                world.set_state(*id, NodeState::Live);
            }
        }
        Event::Wait(rounds) => world.run(rounds.into()),
    }
    world.run(1);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// The assertions hold after each step, and when all hosts have returned, all moves complete.
    #[test]
    #[ignore = "slow"]
    fn placement_settles_after_any_sequence_of_events(
        start in 1..5_u64,
        events in proptest::collection::vec(any_event(), 0..24),
    ) {
        let mut world = World::new(start);
        let mut hosts = start;
        world.run(10);
        for event in events {
            apply_event(&mut world, event, &mut hosts);
        }
        world.alive = (1..=hosts).collect();
        world.run(600);
        world.check_settled();
    }
}
