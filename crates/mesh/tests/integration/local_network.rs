//! The network for tests has exactly the faults that it is configured for, reproducibly by its
//! seed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::common::{Datagrams, NamedHost, eventually, name_of, soon, until_alive};
use bytes::Bytes;
use oprc_mesh::testing::{Faults, LocalNetwork, LocalPeers};
use oprc_mesh::{PeerNetwork as _, Priority};
use oprc_types::error::{Code, Execution};
use oprc_types::id::NodeId;
use oprc_types::wire::{ListVersions, Op, ReadStatus};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

fn join(network: &LocalNetwork, node: NodeId) -> (Arc<LocalPeers>, Arc<Datagrams>) {
    let peers = network.join(node);
    let received = Arc::<Datagrams>::default();
    peers.receive_datagrams(received.clone());
    peers.serve(Arc::new(NamedHost(node.to_string())));
    (peers, received)
}

fn number(n: u32) -> Bytes {
    Bytes::from(n.to_be_bytes().to_vec())
}

fn live_nodes(peers: &LocalPeers) -> BTreeSet<NodeId> {
    peers.watch_live_nodes().borrow().clone()
}

#[tokio::test]
async fn link_cut_in_one_direction_works_in_the_other() {
    let network = LocalNetwork::new(1);
    let (one, at_one) = join(&network, ONE);
    let (two, at_two) = join(&network, TWO);
    network.cut(ONE, TWO);
    one.send_datagram(TWO, Priority::Data, number(1)).unwrap();
    two.send_datagram(ONE, Priority::Data, number(2)).unwrap();
    eventually("the other direction works", || {
        at_one.of(TWO, Priority::Data) == [number(2)]
    })
    .await;
    assert_eq!(
        live_nodes(&one),
        BTreeSet::from([ONE]),
        "neither sees the other alive"
    );
    network.heal();
    one.send_datagram(TWO, Priority::Data, number(3)).unwrap();
    eventually("the link works again", || {
        !at_two.of(ONE, Priority::Data).is_empty()
    })
    .await;
    assert_eq!(
        at_two.of(ONE, Priority::Data),
        [number(3)],
        "lost datagrams are not sent again"
    );
    assert_eq!(live_nodes(&two), BTreeSet::from([ONE, TWO]));
}

#[tokio::test]
async fn isolated_node_has_no_links_and_others_keep_theirs() {
    let network = LocalNetwork::new(1);
    let (one, _) = join(&network, ONE);
    let (two, at_two) = join(&network, TWO);
    let (three, at_three) = join(&network, THREE);
    network.isolate(ONE);
    one.send_datagram(TWO, Priority::Data, number(1)).unwrap();
    three.send_datagram(TWO, Priority::Data, number(3)).unwrap();
    two.send_datagram(THREE, Priority::Data, number(2)).unwrap();
    eventually("the others communicate", || {
        !at_two.of(THREE, Priority::Data).is_empty() && !at_three.of(TWO, Priority::Data).is_empty()
    })
    .await;
    assert!(at_two.of(ONE, Priority::Data).is_empty());
    assert_eq!(
        (live_nodes(&one), live_nodes(&two)),
        (BTreeSet::from([ONE]), BTreeSet::from([TWO, THREE]))
    );
    network.heal();
    network.split(&[ONE, TWO]);
    assert_eq!(
        (live_nodes(&one), live_nodes(&three)),
        (BTreeSet::from([ONE, TWO]), BTreeSet::from([THREE]))
    );
}

/// The datagrams that arrive, of 500.
async fn arrivals(seed: u64) -> Vec<Bytes> {
    let network = LocalNetwork::new(seed);
    let (one, _) = join(&network, ONE);
    let (_two, at_two) = join(&network, TWO);
    network.set_faults(Faults {
        lost_per_mille: 300,
        delay_max_ms: 3,
        ..Faults::default()
    });
    (0..500).for_each(|n| one.send_datagram(TWO, Priority::Data, number(n)).unwrap());
    network.set_faults(Faults::default());
    one.send_datagram(TWO, Priority::Data, number(500)).unwrap();
    eventually("the last arrives", || {
        at_two.of(ONE, Priority::Data).last() == Some(&number(500))
    })
    .await;
    at_two.of(ONE, Priority::Data)
}

#[tokio::test]
async fn same_seed_loses_the_same_datagrams() {
    let first = arrivals(7).await;
    assert_eq!(first, arrivals(7).await);
    assert_ne!(first, arrivals(8).await);
    assert!(
        (250..450).contains(&first.len()),
        "about a third is lost: {} arrived",
        first.len()
    );
    assert!(first.is_sorted());
}

#[tokio::test]
async fn datagrams_of_different_priorities_overtake_each_other() {
    let network = LocalNetwork::new(3);
    let (one, _) = join(&network, ONE);
    let (_two, at_two) = join(&network, TWO);
    network.set_faults(Faults {
        lost_per_mille: 0,
        delay_max_ms: 200,
        ..Faults::default()
    });
    // with random delays, some of the pairs arrive in the other order
    for n in 0..50 {
        one.send_datagram(TWO, Priority::Bulk, number(n)).unwrap();
        one.send_datagram(TWO, Priority::Urgent, number(n)).unwrap();
    }
    eventually("all arrive", || {
        at_two.of(ONE, Priority::Bulk).len() == 50 && at_two.of(ONE, Priority::Urgent).len() == 50
    })
    .await;
    let priorities = at_two.priorities();
    assert_ne!(
        priorities,
        [Priority::Bulk, Priority::Urgent].repeat(50),
        "all arrived in the order of sending"
    );
    assert!(at_two.of(ONE, Priority::Urgent).is_sorted());
}

#[tokio::test]
async fn calls_fail_as_on_a_real_mesh() {
    let network = LocalNetwork::new(1);
    let (one, _) = join(&network, ONE);
    let _two = join(&network, TWO);
    assert_eq!(name_of(&*one, TWO).await.unwrap(), TWO.to_string());

    let never = Op::ListVersions(ListVersions::default());
    let late = one.call(TWO, never.clone(), soon(20)).await.unwrap_err();
    assert_eq!(
        (late.kind(), late.execution()),
        (Code::Deadline, Execution::Unknown)
    );

    let (lost, ()) = tokio::join!(one.call(TWO, never.clone(), soon(60_000)), async {
        tokio::time::sleep(Duration::from_millis(5)).await;
        network.isolate(TWO);
    });
    assert_eq!(lost.unwrap_err().execution(), Execution::Unknown);
    let unreachable = one.call(TWO, never, soon(60_000)).await.unwrap_err();
    assert_eq!(
        (unreachable.kind(), unreachable.execution()),
        (Code::Unavailable, Execution::NotRun)
    );

    network.heal();
    network.set_faults(Faults {
        lost_per_mille: 1_000,
        delay_max_ms: 0,
        ..Faults::default()
    });
    let lost = one
        .call(TWO, Op::ReadStatus(ReadStatus {}), soon(20))
        .await
        .unwrap_err();
    assert_eq!(lost.execution(), Execution::Unknown);
}

#[tokio::test]
async fn restarted_process_does_not_get_datagrams_of_the_old_one() {
    let network = LocalNetwork::new(1);
    let (one, at_one) = join(&network, ONE);
    let (old, _) = join(&network, TWO);
    network.set_faults(Faults {
        lost_per_mille: 0,
        delay_max_ms: 50,
        ..Faults::default()
    });
    (0..100).for_each(|n| one.send_datagram(TWO, Priority::Data, number(n)).unwrap());
    network.leave(TWO);
    until_alive(&*one, TWO, false).await;
    let (new, at_new) = join(&network, TWO);
    assert!(old.send_datagram(ONE, Priority::Data, number(1)).is_err());
    new.send_datagram(ONE, Priority::Data, number(2)).unwrap();
    one.send_datagram(TWO, Priority::Data, number(100)).unwrap();
    eventually("the new process is reachable", || {
        at_new.of(ONE, Priority::Data) == [number(100)]
    })
    .await;
    eventually("the new process reaches others", || {
        at_one.of(TWO, Priority::Data) == [number(2)]
    })
    .await;
}
