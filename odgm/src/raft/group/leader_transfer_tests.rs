//! Leaders that drain, lose their majority or hibernate, as callers of the partition see them.

use openraft::async_runtime::watch::WatchReceiver as _;
use oprc_mesh::PeerNetwork;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::Consistency;

use super::*;
use crate::catalog::SharedCatalog;
use crate::cluster::leadership_drain::{LedGroup, drain};
use crate::partition::handle::Partition;
use crate::partition::leadership::HostLeaderships;
use crate::partition::local_log::LocalLog;
use crate::raft::config::lease;
use crate::raft::log::vote_record;

/// Starts a partition, with its proposer, on a host's group.
fn partition(host: &Host) -> Arc<Partition> {
    let catalog = Arc::new(SharedCatalog::new());
    let (log, proposer) = LocalLog::new(host.group.clone(), catalog);
    let partition = Partition::new(PARTITION, host.state.clone(), Arc::new(log));
    partition.start_serving();
    tokio::spawn(partition.follow(Arc::new(HostLeaderships::new(NodeId(host.node)))));
    tokio::spawn(proposer);
    Arc::new(partition)
}

/// Commits a new object through a partition.
async fn commit_to(partition: &Partition, object: &str) -> Result<CommitReply, Problem> {
    let record = commit(object, Tag::default(), Change::Merge, &[("x", Some("1"))]);
    let term = partition.leader_term()?;
    partition.commit(crate::Commit { term, ..record }).await
}

/// Starts a partition and waits until it knows that it leads.
async fn ready(host: &Host) -> Arc<Partition> {
    let partition = partition(host);
    until("the partition knows that it leads", || {
        partition.leader_term().ok()
    })
    .await;
    partition
}

#[tokio::test(flavor = "multi_thread")]
async fn drained_host_leads_no_group_and_loses_no_commit() {
    let network = LocalNetwork::new(11);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let old = leader(&all).await;
    let partition = ready(old).await;
    let peers: Arc<dyn PeerNetwork> = old.rpc.peers().clone();
    // commits continue during the drain; each of them is committed, or certainly has no effect
    let writing = {
        let partition = partition.clone();
        tokio::spawn(async move {
            let mut committed = 0;
            loop {
                match commit_to(&partition, &format!("o{committed}")).await {
                    Ok(CommitReply::Committed(_)) => committed += 1,
                    Ok(other) => panic!("{other:?}"),
                    Err(problem) => return (committed, problem),
                }
            }
        })
    };
    let led = LedGroup {
        group: old.group.clone(),
        partition: Some(partition.clone()),
    };
    assert_eq!(drain(vec![led], &peers, NodeId(old.node)).await, 0);
    let (committed_objects, problem) = writing.await.unwrap();
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::NotLeader, Execution::NotRun),
        "{problem}"
    );
    let rest: Vec<&Host> = all
        .into_iter()
        .filter(|host| host.node != old.node)
        .collect();
    let new = leader(&rest).await;
    committed(&all, "y", "2").await;
    for n in 0..committed_objects {
        until("the new leader has the acknowledged object", || {
            new.value(&format!("o{n}"))
        })
        .await;
    }
    // a second drain finds no group to hand over
    let led = LedGroup {
        group: old.group.clone(),
        partition: Some(partition),
    };
    assert_eq!(drain(vec![led], &peers, NodeId(old.node)).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_leader_causes_an_election_without_a_timeout() {
    let network = LocalNetwork::new(21);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    for host in all {
        // This stops only openraft's own elections.
        host.group.raft().runtime_config().elect(false);
    }
    let old = leader(&all).await;
    let mut rest: Vec<&Host> = all.into_iter().collect();
    rest.retain(|host| host.node != old.node);
    rest.sort_by_key(|host| host.node);
    until("the last host has the whole log", || {
        let last = |host: &Host| host.group.status().last_index;
        (last(rest[1]) == last(old)).then_some(())
    })
    .await;
    // It would be the first to begin.
    rest[0].group.disable_elections();
    let old_term = old.group.status().term;
    network.leave(NodeId(old.node));
    let vote = until("an election", || {
        let server = rest[1].group.raft().server_metrics();
        let vote = vote_record(&server.borrow_watched().vote);
        (vote.term > old_term).then_some(vote)
    })
    .await;
    assert_eq!(vote.node, rest[1].node);
}

#[tokio::test(flavor = "multi_thread")]
async fn election_in_a_log_without_partitions_wakes_the_reconciler() {
    let network = LocalNetwork::new(12);
    let host = Host::start(&network, TestDataDir::new()).await;
    let leaderships = Arc::new(HostLeaderships::new(NodeId(host.node)));
    let changed = leaderships.changed();
    tokio::spawn(leaderships.follow_group(host.group.watch_leader()));
    host.group.initialize([host.node].into()).await.unwrap();
    let woken = tokio::time::timeout(Duration::from_mins(1), changed.notified());
    woken.await.unwrap();
    assert!(host.group.watch_leader().status().leading_term.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_leaves_a_group_with_one_voter_as_it_is() {
    let network = LocalNetwork::new(12);
    let a = Host::start(&network, TestDataDir::new()).await;
    a.group.initialize([a.node].into()).await.unwrap();
    committed(&[&a], "x", "1").await;
    let peers: Arc<dyn PeerNetwork> = a.rpc.peers().clone();
    let led = LedGroup {
        group: a.group.clone(),
        partition: None,
    };
    assert_eq!(drain(vec![led], &peers, NodeId(a.node)).await, 0);
    committed(&[&a], "y", "2").await;
    assert!(!a.group.has_lost_quorum());
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_without_a_majority_rejects_commits_and_reads() {
    let network = LocalNetwork::new(13);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let mut rounds = 0..ROUNDS;
    let (old, partition) = loop {
        let round = rounds
            .next()
            .expect("a commit that is proposed before the leader notices");
        let old = leased(&all).await;
        let partition = partition(old);
        until("the partition knows the leader", || {
            (partition.leader_term().ok() == old.leads()).then_some(())
        })
        .await;
        let before = commit_to(&partition, &format!("before{round}")).await;
        if before.is_err()
            || partition
                .confirm_leadership(Consistency::Linearizable)
                .await
                .is_err()
        {
            continue;
        }
        for host in all {
            network.isolate(NodeId(host.node)); // no host has a majority
        }
        // the leader has not noticed yet and proposes the commit, whose outcome is unknown then
        let undecided = commit_to(&partition, &format!("during{round}"))
            .await
            .unwrap_err();
        if undecided.execution() == Execution::Unknown {
            assert_eq!(undecided.kind(), Code::NoQuorum, "{undecided}");
            break (old, partition);
        }
        network.heal();
    };
    // from now on it rejects commits and reads
    assert!(old.group.has_lost_quorum());
    let refused = commit_to(&partition, "after").await.unwrap_err();
    assert_eq!(
        (refused.kind(), refused.execution()),
        (Code::NoQuorum, Execution::NotRun),
        "{refused}"
    );
    let unread = partition
        .confirm_leadership(Consistency::Lease)
        .await
        .unwrap_err();
    assert_eq!(
        (unread.kind(), unread.execution()),
        (Code::NoQuorum, Execution::NotRun),
        "{unread}"
    );
    assert!(
        partition.stale_ms().is_some_and(|ms| ms > 0),
        "it is stale since the last contact to a majority"
    );
    network.heal();
    committed(&all, "again", "1").await;
    until("the rejected commit has no effect", || {
        let new = all.iter().find(|host| host.value("again").is_some())?;
        new.value("after").is_none().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hibernating_leader_accepts_commits_at_once() {
    let network = LocalNetwork::new(14);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let mut rounds = 0..ROUNDS;
    let (old, partition) = loop {
        rounds.next().expect("no election during hibernation");
        let old = leader(&all).await;
        let partition = ready(old).await;
        let term = old.leads();
        until("all replicas hibernate", || {
            all.iter()
                .all(|host| host.group.is_hibernating())
                .then_some(())
        })
        .await;
        if term.is_some() && old.leads() == term {
            break (old, partition);
        }
    };
    // it had no contact for a long time, but only because it was hibernating
    assert!(!old.group.has_lost_quorum());
    assert!(matches!(
        commit_to(&partition, "y").await,
        Ok(CommitReply::Committed(_))
    ));
    assert!(!old.group.has_lost_quorum());
    until("all replicas hibernate again", || {
        all.iter()
            .all(|host| host.group.is_hibernating())
            .then_some(())
    })
    .await;
    assert_eq!(
        partition.confirm_leadership(Consistency::Lease).await.ok(),
        old.leads()
    );
}

/// Lets the groups of all hosts hibernate without the usual idle time. Returns the leader.
async fn hibernated<'h>(hosts: &[&'h Host]) -> &'h Host {
    let mut hours = 0;
    loop {
        let leader = leader(hosts).await;
        hours += 1; // each look is later than the one before by more than the idle time
        let now = tokio::time::Instant::now() + Duration::from_hours(hours);
        if let Some(proposal) = leader.group.hibernation().propose_sleep(now) {
            leader
                .group
                .hibernation()
                .clone()
                .hibernate_group(leader.rpc.client().clone(), proposal)
                .await;
        }
        if hosts.iter().all(|host| host.group.is_hibernating()) {
            return leader;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn group_does_not_hibernate_under_a_long_turn() {
    let network = LocalNetwork::new(15);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let old = hibernated(&all).await;
    let turn = old.group.keep_awake();
    assert!(!old.group.is_hibernating());
    let hibernation = old.group.hibernation();
    let later = |hours| tokio::time::Instant::now() + Duration::from_hours(hours);
    for hours in 1_000..1_010 {
        assert!(hibernation.propose_sleep(later(hours)).is_none());
    }
    drop(turn);
    assert!(
        hibernation.propose_sleep(later(2_000)).is_none(),
        "the idle time begins after the turn"
    );
    // a turn that begins while the other replicas agree
    let mut hours = 3_000;
    let proposal = until("the group is idle", || {
        hours += 1;
        hibernation.propose_sleep(later(hours))
    })
    .await;
    let _turn = old.group.keep_awake();
    hibernation
        .clone()
        .hibernate_group(old.rpc.client().clone(), proposal)
        .await;
    assert!(!old.group.is_hibernating());
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_after_hibernation_renews_the_lease() {
    let network = LocalNetwork::new(16);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let mut round: usize = 0;
    for _ in 0..10 * ROUNDS {
        let old = hibernated(&all).await;
        let partition = ready(old).await;
        let expired = 2 * lease();
        // On a busy machine, a late heartbeat of a host can wake the group.
        let has_expired = until("the lease has expired, or the group is awake", || {
            let has_expired = old.group.since_quorum_ack() > Some(expired);
            let is_awake = !all.iter().all(|host| host.group.is_hibernating());
            (has_expired || is_awake).then_some(has_expired)
        })
        .await;
        if !has_expired {
            continue;
        }
        let term = old.leads();
        let proposed = if round.is_multiple_of(2) {
            commit_to(&partition, &format!("o{round}"))
                .await
                .map_err(|problem| problem.to_string())
        } else {
            // without the check before, openraft rejects the entry
            old.append(&format!("o{round}"))
                .await
                .map_err(|error| format!("{error:?}"))
        };
        if old.leads() == term {
            assert!(
                matches!(proposed, Ok(CommitReply::Committed(_))),
                "{proposed:?}"
            );
        }
        round += 1;
        if round == ROUNDS {
            return;
        }
    }
    panic!("the group wakes before its lease expires");
}
