//! A quarantined replica acknowledges entries for the others, but applies and serves nothing until
//! it has another state.

use super::*;
use crate::raft::apply::begin_quarantine;

/// Quarantines the replica on a host, as if its state had differed after entry 1.
fn quarantine(host: &Host) {
    let state = host.group.state();
    assert!(begin_quarantine(state, state.space(), 1).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn quarantined_follower_keeps_its_log_and_gets_the_state_of_the_leader() {
    let network = LocalNetwork::new(18);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "before", "1").await;
    let old = leader(&all).await;
    let followers: Vec<&Host> = all
        .into_iter()
        .filter(|host| host.node != old.node)
        .collect();
    let [odd, third] = followers[..] else {
        panic!("three hosts")
    };
    until("the replica has the object", || odd.value("before")).await;
    quarantine(odd);
    odd.group.disable_elections(); // As a leader it would have to hand over, which nothing does here.
    // Now the leader needs its acknowledgements.
    network.isolate(NodeId(third.node));
    committed(&[old, odd], "meanwhile", "1").await;
    assert_eq!(
        odd.value("meanwhile"),
        None,
        "a quarantined replica applies nothing"
    );
    network.heal();

    let mut round = 0;
    until("the leader knows that the replica cannot take over", || {
        let leader = all.iter().find(|host| host.leads().is_some())?;
        let responsive = leader.group.responsive_progress();
        (responsive.contains_key(&third.node) && !responsive.contains_key(&odd.node)).then_some(())
    })
    .await;
    while odd.group.check_quarantine().is_err() {
        // The snapshot must be newer than the last entry that the replica knows to be committed.
        committed(&all, &format!("round{round}"), "1").await;
        round += 1;
        leader(&all)
            .await
            .group
            .start_sending_state(NodeId(odd.node));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    committed(&all, "after", "1").await;
    for object in ["before", "meanwhile", "after"] {
        until("the replica has all objects", || odd.value(object)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn quarantined_leader_serves_nothing_and_its_state_is_not_sent() {
    let network = LocalNetwork::new(19);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let old = leader(&all).await;
    let other = all.into_iter().find(|host| host.node != old.node).unwrap();
    quarantine(old);
    assert_eq!(old.group.watch_leader().status().leading_term, None);
    // The entry is committed, but the reply would depend on the wrong state.
    let reply = old.propose("y", "1", Tag::default()).await;
    assert!(reply.is_err(), "{reply:?}");
    old.group.start_sending_state(NodeId(other.node));
    until("the transfer has ended", || {
        (!old.group.is_sending_state(NodeId(other.node))).then_some(())
    })
    .await;
    assert_eq!(other.dir.store.state.counters.snapshots_installed.get(), 0);
    let rest: Vec<&Host> = all
        .into_iter()
        .filter(|host| host.node != old.node)
        .collect();
    while !rest.iter().any(|host| host.leads().is_some()) {
        let _ = old.group.transfer_leadership(other.node).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    committed(&rest, "z", "1").await;
}
