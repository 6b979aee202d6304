//! Transactions with queries and unique values, plain writers, and readers of several objects are
//! strictly serializable, also while hosts are killed or paused and a Raft group is split.
//!
//! [`programs`] generates the calls, [`clients`] makes and records them, and [`checker`] searches
//! for a serial order in which [`model`] gives the same outcomes.

mod checker;
mod checker_tests;
mod clients;
mod model;
mod programs;
mod requests;

use oprc_tests::{Cluster, Plan, run, seed};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use self::checker::check;
use self::clients::Clients;
use self::model::Outcome;
use self::programs::Workload;
use crate::fault_injection::{Fault, hold};
use crate::log_split::{begin_split, logs, wait_for_logs};

const HOSTS: usize = 3;
/// Calls between two faults.
const CALLS: usize = 100;
/// A planted bug must show in one of this many histories.
const HISTORIES_MAX: usize = 30;

fn plan(groups: &'static str) -> Plan {
    Plan::of(HOSTS).groups(groups).short_lease()
}

#[test]
#[ignore = "slow"]
fn in_three_groups_under_kills_pauses_and_a_split() {
    run(under_faults("3"));
}

/// Until the split, each transaction is one log entry, and each reader has one snapshot.
#[test]
#[ignore = "slow"]
fn in_one_group_under_kills_pauses_and_a_split() {
    run(under_faults("1"));
}

async fn under_faults(groups: &'static str) {
    let mut rng = seed::rng("serializability");
    let cluster = plan(groups).start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    let (pairs, load) = Clients::start(&cluster, Workload::Pairs, &mut rng).await;
    pairs.progress(2 * CALLS).await;
    check(&pairs.finish(load).await).unwrap_or_else(|anomaly| panic!("{anomaly}"));

    let (clients, load) = Clients::start(&cluster, Workload::Mixed, &mut rng).await;
    clients.progress(CALLS).await;
    kill_and_pause(&cluster, &clients, &mut rng).await;

    let before = logs(&cluster).await.len();
    begin_split(&cluster, "default/0").await;
    wait_for_logs(&cluster, before + 1).await;
    clients.progress(CALLS).await;
    kill_and_pause(&cluster, &clients, &mut rng).await;

    check(&clients.finish(load).await).unwrap_or_else(|anomaly| panic!("{anomaly}"));
    let counts = [
        clients.count(|outcome| matches!(outcome, Outcome::Committed(_))),
        clients.count(|outcome| *outcome == Outcome::Written),
        clients.count(|outcome| matches!(outcome, Outcome::Refused(_))),
        clients.count(|outcome| *outcome == Outcome::UniqueViolation),
    ];
    println!("committed, written by REST, refused, violations: {counts:?}");
    assert!(!counts.contains(&0), "the history lacks a kind of outcome");
    assert_eq!(
        clients.operators_with_matches(),
        6,
        "the history lacks an operator"
    );
}

/// Kills a leader, and then pauses a leader for longer than its lease.
async fn kill_and_pause(cluster: &Cluster, clients: &Clients, rng: &mut StdRng) {
    // Shorter and longer than an election takes.
    let downtime = cluster.past_the_lease().mul_f64(rng.random());
    let kill = Fault::Kill(vec![any_leader(cluster, rng).await], downtime);
    kill.strike(cluster, downtime).await;
    clients.progress(CALLS).await;

    let length = hold(cluster, rng);
    let pause = Fault::Pause(vec![any_leader(cluster, rng).await], length);
    pause.strike(cluster, length).await;
    clients.progress(CALLS).await;
}

async fn any_leader(cluster: &Cluster, rng: &mut StdRng) -> usize {
    let partitions = cluster.settled(HOSTS).await.partitions;
    let leaders: Vec<_> = partitions.into_iter().filter_map(|it| it.leader).collect();
    cluster.host_with(leaders.choose(rng).unwrap()).unwrap()
}

#[test]
#[ignore = "slow"]
fn checker_finds_a_validation_that_ignores_intents() {
    run(find_planted_bug("no-intents", Workload::Mixed));
}

#[test]
#[ignore = "slow"]
fn checker_finds_a_validation_before_publishing() {
    run(find_planted_bug("validate-first", Workload::Pairs));
}

#[test]
#[ignore = "slow"]
fn checker_finds_a_validation_that_does_not_wait_for_the_applier() {
    run(find_planted_bug("no-wait-for-applier", Workload::Mixed));
}

/// Runs the same clients without faults against hosts with a bug, until a history has an anomaly.
/// Each history has a new class.
async fn find_planted_bug(bug: &'static str, workload: Workload) {
    let mut rng = seed::rng(bug);
    let cluster = plan("3").env(&[("OPRC_TEST_BUG", bug)]).start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    for number in 1..=HISTORIES_MAX {
        let (clients, load) = Clients::start(&cluster, workload, &mut rng).await;
        clients.progress(2 * CALLS).await;
        if let Err(anomaly) = check(&clients.finish(load).await) {
            println!("history {number}: {anomaly}");
            return;
        }
    }
    panic!("all {HISTORIES_MAX} histories are serializable, although the hosts have the bug {bug}");
}
