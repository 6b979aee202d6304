//! Decides what a host without a cluster does next.
//!
//! Among the hosts that are to found a cluster together, the one with the lowest id gathers the
//! others. Each host votes for one founder at a time, and stores the vote before it reports it. A
//! founder with the expected number of votes founds the cluster.
//!
//! A founder that finds a host with a lower id gives up its attempt, and no longer counts the votes
//! for it. A withdrawal names the attempt, so that a late one cannot release a host from a later
//! attempt. So the expected hosts never found two clusters.

use std::collections::BTreeSet;

use oprc_types::id::NodeId;
use oprc_types::wire::Greeting;

/// What to check if the hosts that this one waits for run. A wrong mesh secret looks like an
/// unreachable host.
const UNREACHABLE_HINT: &str = "if they run, check --join, --cluster and the mesh secret";

/// The next step of a host without a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum BootstrapDecision {
    /// Wait, for this reason.
    Wait(String),
    /// Join this cluster.
    Join(u64),
    /// Begin a new attempt to found a cluster: vote for this host.
    BeginAttempt,
    /// Ask these hosts to vote for this one.
    RequestVotes(BTreeSet<u64>),
    /// Release hosts from their votes. If `own` is set, give up this host's attempt.
    Withdraw { own: bool, others: Vec<Vote> },
    /// Found the cluster: all expected hosts have voted for this one.
    Found,
    /// Stop, because it is unclear which cluster to join.
    Fail(String),
}

/// A host's vote for an attempt of this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Vote {
    pub(super) host: u64,
    pub(super) attempt: u64,
}

/// Decides the next step of the host `me`, which has no cluster. `others` are the current reports
/// of the other hosts.
pub(super) fn decide(me: &Greeting, others: &[Greeting]) -> BootstrapDecision {
    let clusters: BTreeSet<u64> = others
        .iter()
        .map(|other| other.cluster)
        .filter(|cluster| *cluster != 0)
        .collect();
    if clusters.len() > 1 {
        return BootstrapDecision::Fail(several_clusters(&clusters));
    }
    if let Some(cluster) = clusters.first() {
        return BootstrapDecision::Join(*cluster);
    }
    if me.expect == 0 {
        return BootstrapDecision::Wait(format!(
            "no hosts of a cluster are reachable; {UNREACHABLE_HINT}"
        ));
    }
    if me.founder != 0 && me.founder != me.node {
        let founder = NodeId(me.founder);
        return BootstrapDecision::Wait(format!("host {founder} is bootstrapping the cluster"));
    }
    let candidates: Vec<&Greeting> = others.iter().filter(|other| other.expect > 0).collect();
    if let Some(lower) = candidates
        .iter()
        .map(|other| other.node)
        .filter(|node| *node < me.node)
        .min()
    {
        return yield_to(lower, me, &candidates);
    }
    let reachable = candidates.len() + 1;
    if reachable < me.expect as usize {
        let reason = format!(
            "{reachable} of {} hosts are reachable; {UNREACHABLE_HINT}",
            me.expect
        );
        return BootstrapDecision::Wait(reason);
    }
    if me.founder == 0 {
        return BootstrapDecision::BeginAttempt;
    }
    let has_voted = |other: &&&Greeting| other.founder == me.node && other.attempt == me.attempt;
    if candidates.iter().filter(has_voted).count() + 1 >= me.expect as usize {
        return BootstrapDecision::Found;
    }
    let available: BTreeSet<u64> = candidates
        .iter()
        .filter(|other| other.founder == 0 || other.founder == me.node)
        .filter(|other| !has_voted(other))
        .map(|other| other.node)
        .collect();
    if available.is_empty() {
        return BootstrapDecision::Wait(
            "reachable hosts have voted for another host to bootstrap \
                                        the cluster"
                .into(),
        );
    }
    BootstrapDecision::RequestVotes(available)
}

/// Gives up this host's attempts in favour of the host with the lower id.
fn yield_to(lower: u64, me: &Greeting, candidates: &[&Greeting]) -> BootstrapDecision {
    let others: Vec<Vote> = candidates
        .iter()
        .filter(|other| other.founder == me.node)
        .map(|other| Vote {
            host: other.node,
            attempt: other.attempt,
        })
        .collect();
    let own = me.founder == me.node;
    if own || !others.is_empty() {
        return BootstrapDecision::Withdraw { own, others };
    }
    BootstrapDecision::Wait(format!("host {} will found the cluster", NodeId(lower)))
}

fn several_clusters(clusters: &BTreeSet<u64>) -> String {
    let names: Vec<String> = clusters
        .iter()
        .map(|cluster| format!("{cluster:016x}"))
        .collect();
    format!(
        "hosts of the clusters {} are on this mesh; give each cluster its own --cluster name",
        names.join(" and ")
    )
}
