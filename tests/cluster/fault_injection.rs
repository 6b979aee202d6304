//! Injects faults into a cluster: single ones, and random sequences.

use std::time::Duration;

use oprc_tests::{Cluster, Party};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

/// One fault. Its numbers are indexes of hosts, unless stated otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Fault {
    /// SIGKILL, and a restart after the duration.
    Kill(Vec<usize>, Duration),
    /// SIGSTOP, and SIGCONT after the duration.
    Pause(Vec<usize>, Duration),
    /// Like [`Self::Kill`], for the gateway with this index.
    KillGateway(usize, Duration),
    /// Like [`Self::Pause`], for the gateway with this index.
    PauseGateway(usize, Duration),
    /// One host is partitioned from all other processes.
    Alone(usize),
    /// One host is partitioned from the other hosts. Gateways reach all hosts.
    AloneAmongHosts(usize),
    /// A partition with one host and the listed gateways on one side, and all other processes on
    /// the other.
    Split(usize, Vec<usize>),
    /// Packets from one host to the others are dropped. The opposite direction works.
    Mute(usize),
    /// Packets from the others to one host are dropped. The opposite direction works.
    Deaf(usize),
    /// Two hosts are partitioned from each other. All other processes reach both.
    Apart(usize, usize),
    /// Packets from the first host to the second are dropped.
    OneWay(usize, usize),
}

impl Fault {
    /// Every fault that can strike `host` in a cluster of this size.
    pub(crate) fn cuts_of(host: usize, hosts: usize, gateways: usize) -> Vec<Self> {
        let other = (host + 1) % hosts;
        vec![
            Self::Alone(host),
            Self::AloneAmongHosts(host),
            Self::Split(host, vec![gateways - 1]),
            Self::Mute(host),
            Self::Deaf(host),
            Self::Apart(host, other),
            Self::OneWay(host, other),
            Self::OneWay(other, host),
        ]
    }

    /// A random fault for a cluster whose links can be cut. Most faults leave a quorum of the
    /// hosts.
    pub(crate) fn any(rng: &mut StdRng, hosts: usize, gateways: usize) -> Self {
        let all: Vec<usize> = (0..hosts).collect();
        let host = rng.random_range(0..hosts);
        // one fault in ten affects all hosts
        let several = |rng: &mut StdRng| {
            if rng.random_bool(0.1) {
                all.clone()
            } else {
                vec![host]
            }
        };
        match rng.random_range(0..4) {
            0 => Self::Kill(
                several(rng),
                Duration::from_millis(rng.random_range(0..4_000)),
            ),
            1 => {
                let lengths = [300..900, 900..2_500, 2_500..5_000];
                let length = lengths.choose(rng).expect("there are some").clone();
                Self::Pause(
                    several(rng),
                    Duration::from_millis(rng.random_range(length)),
                )
            }
            _ => Self::cuts_of(host, hosts, gateways)
                .choose(rng)
                .expect("there are some")
                .clone(),
        }
    }

    /// Injects the fault, waits, and heals it. A fault without its own duration lasts for `hold`.
    pub(crate) async fn strike(&self, cluster: &Cluster, hold: Duration) {
        self.strike_with(None, cluster, hold).await;
    }

    /// Like [`Self::strike`], with a second fault shortly after the first. Both are healed
    /// together.
    pub(crate) async fn strike_with(
        &self,
        second: Option<&Self>,
        cluster: &Cluster,
        hold: Duration,
    ) {
        let faults: Vec<&Self> = std::iter::once(self).chain(second).collect();
        let length = faults
            .iter()
            .map(|fault| fault.length(hold))
            .max()
            .unwrap_or(hold);
        for fault in &faults {
            fault.begin(cluster);
            tokio::time::sleep(length / faults.len() as u32).await;
        }
        cluster.heal();
        for fault in &faults {
            fault.end(cluster).await;
        }
    }

    /// Like [`Self::strike`], but the fault then stays until `work` has finished.
    pub(crate) async fn strike_until<T>(
        &self,
        cluster: &Cluster,
        hold: Duration,
        work: impl Future<Output = T>,
    ) -> T {
        self.begin(cluster);
        tokio::time::sleep(self.length(hold)).await;
        let result = work.await;
        cluster.heal();
        self.end(cluster).await;
        result
    }

    fn length(&self, hold: Duration) -> Duration {
        match self {
            Self::Kill(_, length)
            | Self::Pause(_, length)
            | Self::KillGateway(_, length)
            | Self::PauseGateway(_, length) => *length,
            _ => hold,
        }
    }

    fn begin(&self, cluster: &Cluster) {
        match self {
            Self::Kill(hosts, _) => hosts
                .iter()
                .for_each(|&host| cluster.kill(Party::Host(host))),
            Self::Pause(hosts, _) => {
                // a host that an earlier fault killed cannot be paused
                let running = cluster.running();
                let there = hosts.iter().filter(|host| running.contains(host));
                there.for_each(|&host| cluster.signal(Party::Host(host), "STOP"));
            }
            Self::KillGateway(gateway, _) => cluster.kill(Party::Gateway(*gateway)),
            Self::PauseGateway(gateway, _) => cluster.signal(Party::Gateway(*gateway), "STOP"),
            _ => self.cut(cluster),
        }
    }

    async fn end(&self, cluster: &Cluster) {
        match self {
            Self::Kill(hosts, _) => {
                for &host in hosts {
                    cluster.start_host(host).await;
                }
            }
            Self::Pause(hosts, _) => {
                let running = cluster.running();
                let there = hosts.iter().filter(|host| running.contains(host));
                there.for_each(|&host| cluster.signal(Party::Host(host), "CONT"));
            }
            Self::KillGateway(gateway, _) => cluster.start_gateway(*gateway).await,
            Self::PauseGateway(gateway, _) => cluster.signal(Party::Gateway(*gateway), "CONT"),
            _ => {}
        }
    }

    fn cut(&self, cluster: &Cluster) {
        let hosts: Vec<Party> = cluster.hosts().into_iter().map(Party::Host).collect();
        let all = cluster.parties();
        match *self {
            Self::Kill(..) | Self::Pause(..) | Self::KillGateway(..) | Self::PauseGateway(..) => {}
            Self::Alone(host) => cluster.part(&[Party::Host(host)], &all),
            Self::AloneAmongHosts(host) => cluster.part(&[Party::Host(host)], &hosts),
            Self::Split(host, ref gateways) => {
                let mut side: Vec<Party> = gateways.iter().copied().map(Party::Gateway).collect();
                side.push(Party::Host(host));
                let rest: Vec<Party> = all
                    .into_iter()
                    .filter(|party| !side.contains(party))
                    .collect();
                cluster.part(&side, &rest);
            }
            Self::Mute(host) => {
                others(&hosts, host).for_each(|to| cluster.cut(Party::Host(host), to));
            }
            Self::Deaf(host) => {
                others(&hosts, host).for_each(|from| cluster.cut(from, Party::Host(host)));
            }
            Self::Apart(one, other) => cluster.part(&[Party::Host(one)], &[Party::Host(other)]),
            Self::OneWay(from, to) => cluster.cut(Party::Host(from), Party::Host(to)),
        }
    }
}

fn others(hosts: &[Party], host: usize) -> impl Iterator<Item = Party> {
    hosts
        .iter()
        .copied()
        .filter(move |party| *party != Party::Host(host))
}

/// The duration of a fault in the short tests: long enough for the lease to expire and for an
/// election. With the default lease, links time out too.
pub(crate) fn hold(cluster: &Cluster, rng: &mut StdRng) -> Duration {
    cluster.past_the_lease().mul_f64(rng.random_range(1.0..1.6))
}
