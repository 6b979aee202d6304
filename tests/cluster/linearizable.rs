//! Concurrent reads, additions and compare-and-sets through several gateways are linearizable under
//! host and network faults. Afterwards the cluster recovers without an operator.

use oprc_tests::{Cluster, Consistency, Plan, Registers, run, seed};
use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::fault_injection::{Fault, hold};

const HOSTS: usize = 3;
const GATEWAYS: usize = 2;
const CLIENTS: u32 = 12;
const READS: &[Consistency] = &[
    Consistency::Lease,
    Consistency::Linearizable,
    Consistency::Stale,
];

/// Runs clients against three hosts while `disturb` injects faults, then checks their history.
async fn under<F: Future<Output = ()>>(
    name: &str,
    plan: Plan,
    disturb: impl FnOnce(Cluster, Registers, StdRng) -> F,
) {
    let mut rng = seed::rng(name);
    let cluster = plan.gateways(GATEWAYS).start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    let registers = Registers::open(&cluster, 4).await.reads(READS);
    let load = registers.load(&cluster.gateways(), CLIENTS, &mut rng).await;
    registers.progress(200).await;
    disturb(cluster.clone(), registers.clone(), rng).await;
    cluster.ready().await;
    registers.progress(200).await;
    load.stop().await;
    cluster.settled(HOSTS).await;
    registers.check().await;
}

/// The leader of an object if `leads` is set, otherwise another host.
async fn host(cluster: &Cluster, registers: &Registers, leads: bool, rng: &mut StdRng) -> usize {
    let ids: Vec<&str> = registers.ids().collect();
    let leader = cluster
        .leader_of(&registers.class().name, ids[rng.random_range(0..ids.len())])
        .await;
    if leads {
        leader
    } else {
        (leader + rng.random_range(1..HOSTS)) % HOSTS
    }
}

async fn kill_hosts(cluster: Cluster, registers: Registers, mut rng: StdRng) {
    for leads in [true, false, true] {
        let host = host(&cluster, &registers, leads, &mut rng).await;
        let gone = cluster.past_the_lease().mul_f64(rng.random_range(0.0..1.6));
        Fault::Kill(vec![host], gone).strike(&cluster, gone).await;
        registers.progress(100).await;
        cluster.settled(HOSTS).await;
    }
    // all hosts at once, as in a power failure
    Fault::Kill((0..HOSTS).collect(), cluster.past_the_lease())
        .strike(&cluster, cluster.past_the_lease())
        .await;
    registers.progress(100).await;
}

#[test]
fn under_sigkill() {
    run(under(
        "under_sigkill",
        Plan::of(HOSTS).short_lease(),
        kill_hosts,
    ));
}

#[test]
#[ignore = "needs root"]
fn under_partitions_of_quic_links() {
    under_partitions(Plan::of(HOSTS).cuttable().quic());
}

#[test]
#[ignore = "slow"]
fn under_sigkill_with_several_logs() {
    run(under(
        "under_sigkill",
        Plan::of(HOSTS).groups("3"),
        kill_hosts,
    ));
}

#[test]
#[ignore = "merge: a cluster"]
fn under_pauses_longer_than_the_lease() {
    run(under(
        "under_pauses",
        Plan::of(HOSTS).short_lease(),
        async |cluster, registers, mut rng| {
            for leads in [true, true, false] {
                let host = host(&cluster, &registers, leads, &mut rng).await;
                let pause = hold(&cluster, &mut rng);
                Fault::Pause(vec![host], pause)
                    .strike(&cluster, pause)
                    .await;
                registers.progress(100).await;
            }
            Fault::Pause((0..HOSTS).collect(), cluster.past_the_lease())
                .strike(&cluster, cluster.past_the_lease())
                .await;
            registers.progress(100).await;
        },
    ));
}

#[test]
#[ignore = "merge: a cluster"]
fn under_partitions_of_every_shape() {
    under_partitions(Plan::of(HOSTS).cuttable());
}

fn under_partitions(plan: Plan) {
    run(under(
        "under_partitions",
        plan,
        async |cluster, registers, mut rng| {
            for shape in 0..Fault::cuts_of(0, HOSTS, GATEWAYS).len() {
                let leader = host(&cluster, &registers, true, &mut rng).await;
                let fault = Fault::cuts_of(leader, HOSTS, GATEWAYS).swap_remove(shape);
                println!("{fault:?}");
                fault.strike(&cluster, hold(&cluster, &mut rng)).await;
                registers.progress(100).await;
            }
        },
    ));
}
