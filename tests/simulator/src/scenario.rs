//! One run. Its seed decides the cluster, the calls and the faults.
//!
//! 1. One host of a healthy cluster gets one fault. Writes must go on within [`FAILOVER_MAX`].
//!    If its disk hangs, another host restarts, and must join within [`REJOIN_MAX`].
//! 2. Any hosts get any faults, also all at once, while hosts are replaced, groups are split, a
//!    selector changes, new code is deployed and the cluster is upgraded. Only safety is required.
//! 3. All hosts but one are healed. All calls must end within [`RECOVERY_MAX`], and have the right
//!    effects. Nested calls must work again, and leaders must stay.
//! 4. The last host is healed. All conditions must end, all replicas must become equal, and no call
//!    may take effect again. The replicas of a named grid must be on the hosts of its selector.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use oprc_odgm::OdgmConfig;
use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::id::GroupId;
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{Health, Severity};
use rand::{random_bool, random_range};

use crate::clock;
use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::faults::{self, Fault, pick, random_time};
use crate::grids::{self, NamedGrid};
use crate::network::MachineId;
use crate::workload::{Kind, Workload};
use crate::world::World;

const FAILOVER_MAX: Duration = Duration::from_secs(5);
/// Shorter than the deadline of a catalog command, which no sick host may use up.
const REJOIN_MAX: Duration = Duration::from_secs(9);
/// Longer, because locks of interrupted turns must expire, and retries have backed off.
const RECOVERY_MAX: Duration = Duration::from_mins(1);
/// The time in which leaderships must settle after the last fault, and for which they are watched
/// then.
const STEADY: Duration = Duration::from_secs(40);
/// For one group in that time: the return to its preferred leader, with a split vote.
const ELECTIONS_MAX: u64 = 2;

/// The measurements of a run that has passed.
pub(crate) struct Summary {
    pub(crate) trace: u64,
    /// The longest write in the first phase.
    pub(crate) failover: Duration,
    /// The messages that the busiest host sends in a second without calls.
    pub(crate) idle_messages: u64,
    /// What the workflows, the grid and the cluster have gone through.
    pub(crate) situations: Vec<String>,
}

struct Scenario {
    cluster: Cluster,
    workload: Workload,
    /// The only host whose disk is damaged and whose clock is wrong. If a majority had such faults,
    /// there would be no right result.
    unlucky: MachineId,
}

/// Runs the scenario with data directories below `dir`. Panics if a check fails.
pub(crate) fn run(hosts: Option<u32>, dir: &Path, guest_dir: &Path) -> Summary {
    let hosts = hosts.unwrap_or_else(|| pick(&[3, 3, 3, 3, 4, 5]));
    let is_large = hosts > 5;
    let config = OdgmConfig {
        partitions: Some(if is_large { hosts } else { 4 }),
        groups: if is_large { hosts } else { pick(&[1, 1, 2]) },
        checkpoint_entries: pick(&[15, 40, 20_000]),
        replace_after: pick(&[Duration::from_secs(4), Duration::from_mins(5)]),
        ..OdgmConfig::new(dir)
    };
    let latency = Duration::from_millis(pick(&[0, 0, 0, 0, 5, 25, 100]));
    tracing::info!(hosts, ?latency, config.groups, config.checkpoint_entries, ?config.replace_after);
    let world = World::default();
    world.network.lock().latency = latency;
    let grid = (matches!(hosts, 4 | 5) && random_bool(0.7)).then(NamedGrid::random);
    let release = pick(&[ClusterVersion::OLDEST, ClusterVersion::NEWEST]);
    let cluster = Cluster::start(world, hosts, release, &config, grid, guest_dir);
    assert_eq!(cluster.catalog().version(), release);
    let mut scenario = Scenario {
        cluster,
        workload: Workload::default(),
        unlucky: 0,
    };
    scenario.burst();
    scenario.finish_calls("in a healthy cluster");
    scenario.wait_for_placement();
    let idle_messages = scenario.count_idle_messages(if is_large { 10 } else { 1 });
    scenario.unlucky = faults::victim(&scenario.cluster);
    let failover = scenario.one_sick_host();
    let events = random_range(2..8);
    // Half of the runs have no second deployment.
    let deployment = random_range(0..2 * events);
    let mut is_final = release == ClusterVersion::NEWEST;
    for event in 0..events {
        is_final = is_final || faults::advance_upgrade(&mut scenario.cluster);
        if event == deployment || random_bool(0.4) {
            scenario.begin_workflow();
        }
        if event == deployment {
            faults::deploy_new_code(&mut scenario.cluster);
        }
        if random_bool(0.4) {
            faults::change_selector(&mut scenario.cluster);
        }
        scenario.random_event();
    }
    scenario.heal_majority();
    scenario.heal_all();

    let mut situations = scenario.workload.workflows.situations();
    let catalog = scenario.cluster.catalog();
    if catalog
        .grid(grids::NAME)
        .is_some_and(|grid| grids::has_moved(&grid.selector))
    {
        situations.push("grid-moved".to_owned());
    }
    if catalog.version() > release {
        situations.push("finalised".to_owned());
    }
    let trace = scenario.cluster.world.network.lock().trace();
    Summary {
        trace,
        failover,
        idle_messages,
        situations,
    }
}

impl Scenario {
    /// Begins some calls, and returns while they run. So a fault that follows meets them at any of
    /// their steps.
    fn burst(&mut self) {
        let latency_ms = self.cluster.world.network.lock().latency.as_millis() as u32;
        for _ in 0..random_range(3..8) {
            self.workload.begin(&mut self.cluster, Kind::random());
            self.cluster.run_for(random_time(1, 30 + 4 * latency_ms));
        }
    }

    /// Begins a workflow, and returns at any of its steps.
    fn begin_workflow(&mut self) {
        let kind = pick(&[Kind::Order, Kind::Order, Kind::Loop]);
        self.workload.begin(&mut self.cluster, kind);
        self.cluster.run_for(random_time(20, 1_500));
    }

    fn finish_calls(&mut self, situation: &str) {
        let pending = &self.workload.pending;
        let have_ended = self.cluster.run_until(RECOVERY_MAX, |_| pending.is_empty());
        assert!(
            have_ended,
            "no progress: {} calls do not end {situation}",
            pending.len()
        );
    }

    /// Waits until no replica moves and no group splits.
    fn wait_for_placement(&mut self) {
        let is_placed = |cluster: &Cluster| {
            cluster.catalog().partitions().all(|info| {
                let is_desired = |node| info.desired_nodes.contains(node);
                info.founded
                    && !info.is_changing_group()
                    && info.current_nodes.iter().all(is_desired)
            })
        };
        let has_ended = self.cluster.run_until(5 * RECOVERY_MAX, is_placed);
        assert!(
            has_ended,
            "no progress: replicas still move: {:?}",
            self.cluster.catalog().grids
        );
    }

    /// Waits until the named grid has all its replicas, and only on the hosts that it selects now.
    fn wait_for_selected_hosts(&mut self) {
        let is_placed = |cluster: &Cluster| {
            cluster.catalog().grid(grids::NAME).is_none_or(|grid| {
                let replicas = cluster.grid_replicas();
                let mut hosts = replicas.iter().map(|machine| &cluster.hosts[machine]);
                replicas.len() == grid.partitions.len() * grids::REPLICAS as usize
                    && hosts.all(|host| grids::is_selected(&grid.selector, &host.config))
            })
        };
        let has_ended = self.cluster.run_until(grids::MOVE_MAX, is_placed);
        assert!(
            has_ended,
            "the machines {:?} have the replicas of {:?}",
            self.cluster.grid_replicas(),
            self.cluster.catalog().grid(grids::NAME)
        );
    }

    fn count_idle_messages(&mut self, seconds: u64) -> u64 {
        let network = self.cluster.world.network.clone();
        network.lock().sent.clear();
        self.cluster.run_for(Duration::from_secs(seconds));
        network.lock().sent.values().max().unwrap() / seconds
    }

    /// Returns the longest time that a write has taken.
    fn one_sick_host(&mut self) -> Duration {
        if random_bool(0.9) {
            self.begin_workflow();
            self.burst();
        } else {
            self.cluster.run_for(Duration::from_secs(12)); // the groups hibernate
        }
        let fault = Fault::random(&self.cluster);
        self.workload.may_time_out.store(true, Ordering::Relaxed);
        fault.inject(&mut self.cluster, self.unlucky);
        let mut longest = Duration::ZERO;
        // Some runs go on for long enough to meet late effects, such as a transfer of the
        // leadership.
        for round in 0..pick(&[2, 4, 4, 14]) {
            let gateway = self.cluster.gateways[round % 2].clone();
            let begun = clock::now();
            let write = self.workload.clone().call(gateway.clone(), Kind::Write);
            self.cluster.complete(gateway.machine, RECOVERY_MAX, write);
            longest = longest.max(clock::now().saturating_sub(begun));
            // Between distant hosts, each step takes a round trip, and several elections in a row
            // can end with a split vote.
            let limit = FAILOVER_MAX + 40 * self.cluster.world.network.lock().latency;
            assert!(
                longest <= limit,
                "no progress: a write waits for {longest:?} after {fault:?}"
            );
            self.workload.begin(&mut self.cluster, Kind::Read);
            self.cluster.run_for(random_time(20, 2_000));
        }
        if fault == Fault::Disk(Disk::Stuck) {
            self.restart_healthy_host();
        }
        // The fault lasts into the next phase, in which the other hosts get faults too.
        self.workload
            .may_refuse
            .store(fault.fills_disk(), Ordering::Relaxed);
        longest
    }

    /// Restarts a host other than the sick one, and requires that it joins the cluster again.
    fn restart_healthy_host(&mut self) {
        let cluster = &mut self.cluster;
        let mut healthy = faults::hosts(cluster);
        healthy.retain(|host| *host != self.unlucky);
        let host = pick(&healthy);
        Fault::Kill.inject(cluster, host);
        cluster.run_for(random_time(500, 4_000));
        cluster.boot(host);

        let limit = REJOIN_MAX + 40 * cluster.world.network.lock().latency;
        let has_joined = cluster.run_until(limit, |cluster| cluster.hosts[&host].odgm().is_some());
        assert!(
            has_joined,
            "no progress: machine {host} does not join beside a sick host"
        );
    }

    fn random_event(&mut self) {
        self.burst();
        let cluster = &mut self.cluster;
        let victim = faults::victim(cluster);
        match random_range(0..12) {
            0 => faults::cut_all_power(cluster),
            1 => faults::partition_network(cluster),
            2 => faults::replace_host(cluster, victim),
            3 => faults::split_group(cluster),
            _ => {
                let fault = Fault::random(cluster);
                self.workload
                    .may_refuse
                    .fetch_or(fault.fills_disk(), Ordering::Relaxed);
                match fault {
                    Fault::Damage | Fault::ClockStep { .. } => fault.inject(cluster, self.unlucky),
                    _ => fault.inject(cluster, victim),
                }
            }
        }
        cluster.run_for(random_time(50, 4_000));
        for host in faults::hosts(cluster)
            .into_iter()
            .filter(|_| random_bool(0.5))
        {
            faults::heal(cluster, host, None);
        }
        cluster.run_for(random_time(1, 2_000));
    }

    fn heal_majority(&mut self) {
        for host in faults::hosts(&self.cluster)
            .into_iter()
            .filter(|host| *host != self.unlucky)
        {
            faults::heal(&mut self.cluster, host, Some(self.unlucky));
        }
        // The second phase has often healed it too.
        let fault = Fault::random(&self.cluster);
        self.workload
            .may_refuse
            .fetch_or(fault.fills_disk(), Ordering::Relaxed);
        fault.inject(&mut self.cluster, self.unlucky);
        self.burst();
        self.finish_calls("although only one host is sick");
        // A host whose disk was full is no part of a healthy majority before it has restarted.
        self.wait_for_health(Some(self.unlucky), Severity::Degraded);
        if fault.fills_disk() {
            // It refuses writes until it has handed over its groups.
            self.cluster.run_for(FAILOVER_MAX);
        }
        self.workload.may_refuse.store(false, Ordering::Relaxed);
        self.check_results();
        self.require_nested_calls("although only one host is sick");
        if random_bool(0.1) {
            self.require_steady_leaders();
        }
    }

    /// Lets the leaderships settle, and then requires that none moves back and forth, neither while
    /// awake nor in hibernation.
    fn require_steady_leaders(&mut self) {
        self.cluster.run_for(STEADY);
        let before = self.cluster.terms();
        self.cluster.run_for(STEADY);
        for (partition, term) in self.cluster.terms() {
            let elections = term.saturating_sub(*before.get(&partition).unwrap_or(&term));
            assert!(
                elections <= ELECTIONS_MAX,
                "the group of partition {partition} has had {elections} elections in {STEADY:?} without a new fault"
            );
        }
    }

    /// Makes one call of each kind that calls other objects, and accepts no failure of these.
    fn require_nested_calls(&mut self, situation: &str) {
        self.workload.may_time_out.store(false, Ordering::Relaxed);
        for kind in [Kind::Durable, Kind::Atomic, Kind::Audit] {
            self.workload.begin(&mut self.cluster, kind);
            self.finish_calls(situation);
        }
    }

    /// Waits until all hosts but `except` run, and have no condition that is worse than `allowed`.
    fn wait_for_health(&mut self, except: Option<MachineId>, allowed: Severity) {
        let is_well = |health: &Health| {
            health
                .conditions
                .iter()
                .all(|one| one.kind().severity() <= allowed)
        };
        let deadline = clock::now() + RECOVERY_MAX;
        for machine in faults::hosts(&self.cluster) {
            if Some(machine) == except {
                continue;
            }
            loop {
                let odgm = self.cluster.hosts[&machine].odgm();
                let health = self
                    .cluster
                    .complete(machine, Duration::from_secs(1), async move {
                        odgm.map(|odgm| odgm.health())
                    })
                    .flatten();
                if health.as_ref().is_some_and(is_well) {
                    break;
                }
                assert!(
                    clock::now() < deadline,
                    "machine {machine} stays unhealthy: {health:?}"
                );
                self.cluster.run_for(Duration::from_millis(500));
            }
        }
    }

    fn heal_all(&mut self) {
        faults::heal(&mut self.cluster, self.unlucky, None);
        self.cluster.wait_for_hosts();
        self.wait_for_selected_hosts();
        self.wait_for_placement();
        self.compare_replicas();
        self.wait_for_health(None, Severity::Healthy);
        self.require_nested_calls("after all faults have ended");
        self.check_results();
    }

    fn check_results(&mut self) {
        let gateway = self.cluster.gateways[0].clone();
        let check = self.workload.clone().check(gateway.clone());
        let checked = self
            .cluster
            .complete(gateway.machine, 3 * RECOVERY_MAX, check);
        checked.expect("no progress: the results cannot be read");
    }

    /// Has the hosts compare their checksums, as `oprc cluster verify` does, until all replicas of
    /// each group have reported one.
    fn compare_replicas(&mut self) {
        let mut groups: BTreeSet<GroupId> = self
            .cluster
            .catalog()
            .partitions()
            .map(|info| info.group)
            .collect();
        groups.insert(CATALOG_GROUP);
        let deadline = clock::now() + 3 * RECOVERY_MAX;
        let since_ms = clock::system_time().as_millis() as u64;
        while !groups.is_empty() {
            assert!(
                clock::now() < deadline,
                "no progress: replicas of the groups {groups:?} are missing"
            );
            let Cluster { hosts, world, .. } = &mut self.cluster;
            let grids: Vec<_> = hosts
                .iter()
                .filter_map(|(id, host)| Some((*id, host.odgm()?)))
                .collect();
            for (machine, odgm) in grids.clone() {
                world.spawn(
                    machine,
                    async move { drop(odgm.verify_replicas(None).await) },
                );
            }
            for _ in 0..50 {
                self.cluster.run_for(Duration::from_millis(200));
                for result in grids.iter().flat_map(|(_, odgm)| odgm.verifications()) {
                    let checksums: BTreeSet<_> = result
                        .replicas
                        .iter()
                        .map(|replica| replica.checksum)
                        .collect();
                    assert!(
                        checksums.iter().flatten().count() <= 1,
                        "replicas differ: {result:?}"
                    );
                    if result.at_ms >= since_ms && !checksums.contains(&None) {
                        groups.remove(&result.group);
                    }
                }
                if groups.is_empty() {
                    return;
                }
            }
        }
    }
}
