//! The faults of one host, and the events that concern the whole cluster.

use std::time::Duration;

use oprc_mesh::cluster_client::Target;
use oprc_odgm::JoinConfig;
use oprc_types::catalog::NodeState;
use oprc_types::id::GroupId;
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{Finalize, Op, SetHost, SplitGroup};
use rand::seq::IndexedRandom as _;
use rand::{random_bool, random_range};

use crate::cluster::{Cluster, HostMachine};
use crate::disk::{self, Disk};
use crate::guest::Edition;
use crate::network::{LinkFault, MachineId};

const OPERATOR_PATIENCE: Duration = Duration::from_secs(5);

/// A fault of one host. It lasts until [`heal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    PowerCut,
    Pause,
    Disk(Disk),
    /// A byte of its state or its log changes. The host must repair that itself.
    Damage,
    ClockStep {
        ahead_ms: i64,
    },
    Links(LinkFault, Direction, Peers),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Incoming,
    Outgoing,
    Both,
}

/// The other ends of faulty links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peers {
    All,
    Hosts,
    Gateways,
    One(MachineId),
}

impl Fault {
    pub(crate) fn random(cluster: &Cluster) -> Self {
        let direction = pick(&[Direction::Incoming, Direction::Outgoing, Direction::Both]);
        let one = Peers::One(random_range(0..cluster.world.machines.len()));
        let peers = pick(&[Peers::All, Peers::Hosts, Peers::Gateways, one]);
        let links = |fault| Self::Links(fault, direction, peers);
        pick(&[
            Self::Kill,
            Self::PowerCut,
            Self::Pause,
            Self::Disk(Disk::Slow(random_time(20, 4_000))),
            Self::Disk(Disk::Stuck),
            Self::Disk(Disk::Low),
            Self::Disk(Disk::Full),
            Self::Damage,
            Self::ClockStep {
                ahead_ms: pick(&[-1, 1]) * pick(&[2_000, 60_000, 200_000_000]),
            },
            links(LinkFault::Cut),
            links(LinkFault::Cut),
            links(LinkFault::Cut),
            links(LinkFault::Delay(random_time(20, 3_000))),
            links(LinkFault::Narrow {
                bytes_per_second: random_range(5_000..50_000),
            }),
        ])
    }

    pub(crate) fn fills_disk(self) -> bool {
        matches!(self, Self::Disk(Disk::Low | Disk::Full))
    }

    pub(crate) fn inject(self, cluster: &mut Cluster, host: MachineId) {
        tracing::info!(host, "fault: {self:?}");
        match self {
            Self::Kill | Self::PowerCut => cluster.crash(host, self == Self::PowerCut),
            Self::Pause => cluster.world.set_paused(host, true),
            Self::Disk(disk) => cluster.world.machines[host].disk = disk,
            Self::Damage => disk::damage_file(&cluster.hosts[&host].config.data_dir),
            Self::ClockStep { ahead_ms } => cluster.world.machines[host].clock_ahead_ms = ahead_ms,
            Self::Links(fault, direction, peers) => {
                let is_affected = |other: &MachineId| match peers {
                    Peers::All => true,
                    Peers::Hosts => cluster.hosts.contains_key(other),
                    Peers::Gateways => !cluster.hosts.contains_key(other),
                    Peers::One(one) => one == *other,
                };
                let faults = &mut cluster.world.network.lock().faults;
                for other in (0..cluster.world.machines.len()).filter(is_affected) {
                    if direction != Direction::Incoming {
                        faults.insert((host, other), fault);
                    }
                    if direction != Direction::Outgoing {
                        faults.insert((other, host), fault);
                    }
                }
            }
        }
    }
}

/// Ends the faults of a host and its links, and starts it if it has crashed. Its links to `except`
/// stay as they are.
pub(crate) fn heal(cluster: &mut Cluster, host: MachineId, except: Option<MachineId>) {
    tracing::info!(host, "healed");
    let stays = |ends: [MachineId; 2]| {
        !ends.contains(&host) || except.is_some_and(|sick| ends.contains(&sick))
    };
    cluster
        .world
        .network
        .lock()
        .faults
        .retain(|&(from, to), _| stays([from, to]));
    cluster.world.set_paused(host, false);
    cluster.world.machines[host].disk = Disk::Healthy;
    cluster.world.machines[host].clock_ahead_ms = 0;
    cluster.boot(host);
}

/// Cuts the power of all hosts at once, and starts them again.
pub(crate) fn cut_all_power(cluster: &mut Cluster) {
    for host in hosts(cluster) {
        Fault::PowerCut.inject(cluster, host);
        heal(cluster, host, None);
    }
}

/// Divides hosts and gateways into two sides that cannot reach each other.
pub(crate) fn partition_network(cluster: &Cluster) {
    let (left, right): (Vec<_>, Vec<_>) =
        (0..cluster.world.machines.len()).partition(|_| random_bool(0.5));
    tracing::info!(?left, ?right, "fault: partition");
    let faults = &mut cluster.world.network.lock().faults;
    for one in left {
        for &other in &right {
            faults.extend([
                ((one, other), LinkFault::Cut),
                ((other, one), LinkFault::Cut),
            ]);
        }
    }
}

/// Adds a host with the same labels, and moves the replicas of `old` away.
pub(crate) fn replace_host(cluster: &mut Cluster, old: MachineId) {
    tracing::info!(old, "replacing a host");
    let like = cluster.hosts[&old].config.clone();
    cluster.add_host(JoinConfig::Join, like);
    // Before the new host has joined, a drain would leave groups with two replicas, which cannot
    // lose one.
    let has_spare = |cluster: &Cluster| {
        let catalog = cluster.catalog();
        catalog.nodes.len() == cluster.hosts.len()
            && catalog
                .nodes
                .iter()
                .all(|node| node.state() != NodeState::Down)
    };
    if cluster.run_until(Duration::from_secs(2), has_spare)
        && let Some(odgm) = cluster.hosts[&old].odgm()
    {
        let drain = SetHost {
            node: odgm.node_id().0,
            state: NodeState::Draining as i32,
        };
        change_catalog(cluster, Op::SetHost(drain));
    }
}

/// Begins to move the named grid to other hosts, if there is one.
pub(crate) fn change_selector(cluster: &mut Cluster) {
    if let Some(grid) = &mut cluster.grid {
        let change = grid.next_change();
        tracing::info!(?change, "changing the selector");
        change_catalog(cluster, change);
    }
}

/// Splits a Raft group with several partitions into two.
pub(crate) fn split_group(cluster: &mut Cluster) {
    let groups: Vec<GroupId> = cluster
        .catalog()
        .partitions()
        .map(|info| info.group)
        .collect();
    let group = pick(&groups);
    let partitions = groups.iter().filter(|other| **other == group).count() as u64;
    if partitions > 1 {
        tracing::info!(group = group.0, "splitting a group");
        change_catalog(cluster, Op::SplitGroup(SplitGroup { group, partitions }));
    }
}

/// Restarts some hosts with the newest release, and a few with the first one. Once all have the
/// newest one, it begins to finalise, and returns `true`: no host may go back after that.
pub(crate) fn advance_upgrade(cluster: &mut Cluster) -> bool {
    let is_new = |cluster: &Cluster, host: MachineId| {
        cluster.world.machines[host].release == ClusterVersion::NEWEST
    };
    if hosts(cluster).into_iter().all(|host| is_new(cluster, host)) {
        tracing::info!("finalising");
        change_catalog(cluster, Op::Finalize(Finalize {}));
        return true;
    }

    for host in hosts(cluster) {
        let (chance, release) = if is_new(cluster, host) {
            (0.1, ClusterVersion::OLDEST)
        } else {
            (0.8, ClusterVersion::NEWEST)
        };
        if random_bool(chance) {
            tracing::info!(host, %release, "installing a release");
            cluster.crash(host, false);
            cluster.world.machines[host].release = release;
            heal(cluster, host, None);
            cluster.run_for(random_time(200, 3_000));
        }
    }
    false
}

/// Begins to deploy the second edition of the class. Its operator gives up after some seconds.
pub(crate) fn deploy_new_code(cluster: &mut Cluster) {
    let running: Vec<_> = cluster
        .hosts
        .values()
        .filter_map(HostMachine::odgm)
        .collect();
    let Some(host) = running.choose(&mut rand::rng()) else {
        return;
    };
    tracing::info!("deploying new code");
    let deployment = cluster.deployment(host.node_id(), Edition::Second);
    cluster
        .world
        .spawn(cluster.gateways[0].machine, async move {
            let _ = tokio::time::timeout(OPERATOR_PATIENCE, deployment).await;
        });
}

/// Sends the request of an operator, who gives up after some seconds.
fn change_catalog(cluster: &mut Cluster, op: Op) {
    let gateway = cluster.gateways[0].clone();
    cluster.world.spawn(gateway.machine, async move {
        let _ = tokio::time::timeout(OPERATOR_PATIENCE, gateway.insist(Target::Catalog, op)).await;
    });
}

pub(crate) fn hosts(cluster: &Cluster) -> Vec<MachineId> {
    cluster.hosts.keys().copied().collect()
}

/// Chooses a host, most often a leader.
pub(crate) fn victim(cluster: &Cluster) -> MachineId {
    let leaders = cluster.leaders();
    if !leaders.is_empty() && random_bool(0.5) {
        pick(&leaders)
    } else {
        pick(&hosts(cluster))
    }
}

pub(crate) fn pick<T: Copy>(choices: &[T]) -> T {
    *choices.choose(&mut rand::rng()).unwrap()
}

/// A time between these milliseconds. Each order of magnitude is equally likely.
pub(crate) fn random_time(min_ms: u32, max_ms: u32) -> Duration {
    let ms = random_range(f64::from(min_ms).ln()..f64::from(max_ms).ln()).exp();
    Duration::from_secs_f64(ms / 1e3)
}
