//! A group on several hosts in one process, with messages that are lost or delayed.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_mesh::testing::{Faults, LocalNetwork};
use oprc_types::id::{ClassId, GroupId, NodeId, PartitionId};
use oprc_types::wire::Tag;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::context::GroupContext;
use super::handle::Group;
use crate::objects::reader::Reader;
use crate::raft::apply::GroupKind;
use crate::raft::network::{RaftRpc, RpcReceiver};
use crate::raft::types::{Command, ProposalError, Reply};
use crate::records::{Change, CommitBatch, CommitReply};
use crate::storage::ReplicaState;
use crate::testing::{TestDataDir, commit, commits_to, fields, pairs};

const GROUP: GroupId = GroupId(7);
const PARTITION: PartitionId = PartitionId(1);
/// On a loaded machine the process may stand still until another replica is elected. Then a test
/// starts again, up to this often.
const ROUNDS: usize = 5;

/// One host with a replica of the group.
struct Host {
    node: u64,
    dir: TestDataDir,
    rpc: Arc<RaftRpc>,
    group: Arc<Group>,
    /// The only partition of the group.
    state: Arc<ReplicaState>,
    _stop: DropGuard,
}

impl Host {
    async fn start(network: &LocalNetwork, dir: TestDataDir) -> Self {
        let node = dir.store.node();
        let peers = network.join(node);
        let rpc = RaftRpc::new(peers.clone(), dir.store.dir().version().clone());
        peers.receive_datagrams(Arc::new(RpcReceiver(Arc::downgrade(&rpc))));
        let context = GroupContext {
            node,
            store: dir.store.clone(),
            writer: dir.writer.clone(),
            poison: dir.poison.clone(),
            rpc: rpc.clone(),
            garbage: Arc::default(),
        };
        let state = dir.partition(GROUP, PARTITION);
        let group = Arc::new(
            Group::start(
                &context,
                GROUP,
                GroupKind::SharedLog(dir.store.partitions.clone()),
            )
            .await
            .unwrap(),
        );
        let stop = CancellationToken::new();
        tokio::spawn(rpc.clone().run(stop.clone()));
        Self {
            node: node.0,
            dir,
            rpc,
            group,
            state,
            _stop: stop.drop_guard(),
        }
    }

    /// Stops the host like a crash: what is not durable is lost.
    async fn crash(self, network: &LocalNetwork) -> TestDataDir {
        network.leave(NodeId(self.node));
        let Self {
            dir, group, rpc, ..
        } = self;
        let crashed = dir.crash();
        group.shutdown().await;
        drop((group, rpc));
        crashed
    }

    /// The term in which the host leads and may serve requests.
    fn leads(&self) -> Option<u64> {
        self.group.watch_leader().status().leading_term
    }

    fn holds_lease(&self) -> bool {
        self.leads()
            .is_some_and(|term| self.group.holds_lease(term))
    }

    /// An entry with one commit.
    fn entry(&self, object: &str, value: &str, base: Tag) -> Command {
        let term = self.leads().unwrap_or(0);
        let mut commit = commit(object, base, Change::Merge, &[("x", Some(value))]);
        commit.term = term;
        commits_to(
            PARTITION,
            CommitBatch {
                commits: vec![commit],
                now_ms: 0,
                expiry_lag_ms: 0,
            },
        )
        .into()
    }

    async fn propose(
        &self,
        object: &str,
        value: &str,
        base: Tag,
    ) -> Result<CommitReply, ProposalError> {
        let (sender, outcome) = oneshot::channel();
        let command = self.entry(object, value, base);
        self.group
            .propose(command, move |outcome| drop(sender.send(outcome)))
            .await?;
        reply(outcome).await
    }

    /// Like [`Self::propose`] for a new object, but does not look at the lease.
    async fn append(&self, object: &str) -> Result<CommitReply, ProposalError> {
        let (sender, outcome) = oneshot::channel();
        let command = self.entry(object, "1", Tag::default());
        self.group
            .append(command, Box::new(move |outcome| drop(sender.send(outcome))))
            .await?;
        reply(outcome).await
    }

    fn value(&self, object: &str) -> Option<String> {
        let reader = Reader::newest(self.state.clone());
        fields(&reader, object)
            .into_iter()
            .next()
            .map(|(_, value)| value)
    }
}

/// The reply to an entry with one commit.
async fn reply(
    outcome: oneshot::Receiver<Result<Reply, ProposalError>>,
) -> Result<CommitReply, ProposalError> {
    match outcome.await.map_err(|_| ProposalError::Stopped)?? {
        Reply::Commits(replies) => Ok(replies.commits[0].clone()),
        other => panic!("{other:?}"),
    }
}

/// Waits until `condition` returns a value.
async fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + Duration::from_mins(1);
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < end, "timed out: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn leader<'h>(hosts: &[&'h Host]) -> &'h Host {
    until("a leader", || {
        hosts.iter().find(|host| host.leads().is_some()).copied()
    })
    .await
}

/// The leader, once it holds a lease.
async fn leased<'h>(hosts: &[&'h Host]) -> &'h Host {
    until("a lease", || {
        hosts.iter().find(|host| host.holds_lease()).copied()
    })
    .await
}

/// Commits a new object with field `x`. Retries with the current leader until that succeeds.
async fn committed(hosts: &[&Host], object: &str, value: &str) -> Tag {
    loop {
        let leader = leader(hosts).await;
        match leader.propose(object, value, Tag::default()).await {
            Ok(CommitReply::Committed(tag)) => return tag.unwrap(),
            // an earlier attempt with this value was committed after all
            Ok(CommitReply::Rejected(_)) if leader.value(object).as_deref() == Some(value) => {
                return Tag::default();
            }
            _ => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Three hosts that have founded the group.
async fn three(network: &LocalNetwork) -> [Host; 3] {
    let hosts = [
        Host::start(network, TestDataDir::new()).await,
        Host::start(network, TestDataDir::new()).await,
        Host::start(network, TestDataDir::new()).await,
    ];
    let voters: BTreeSet<u64> = hosts.iter().map(|host| host.node).collect();
    hosts[0].group.initialize(voters).await.unwrap();
    hosts
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_survive_the_crash_of_the_leader_and_reach_all_replicas() {
    let network = LocalNetwork::new(1);
    let [a, b, c] = three(&network).await;
    committed(&[&a, &b, &c], "first", "1").await;
    let first = leader(&[&a, &b, &c]).await.node;
    let (crashed, rest): (Vec<_>, Vec<_>) =
        [a, b, c].into_iter().partition(|host| host.node == first);
    let dir = crashed.into_iter().next().unwrap().crash(&network).await;
    let [left, right] = rest.try_into().ok().unwrap();
    committed(&[&left, &right], "second", "2").await;
    assert_eq!(
        leader(&[&left, &right]).await.value("first").as_deref(),
        Some("1")
    );
    let restarted = Host::start(&network, dir).await;
    for host in [&left, &right, &restarted] {
        until("all replicas have both objects", || {
            let has_both = host.value("first").is_some() && host.value("second").is_some();
            has_both.then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_over_lossy_links_take_effect_once() {
    let seed: u64 = rand::random();
    println!("seed {seed}");
    let network = LocalNetwork::new(seed);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "warm", "up").await;
    network.set_faults(Faults {
        lost_per_mille: 30,
        delay_max_ms: 8,
        ..Faults::default()
    });
    for n in 0..60 {
        committed(&all, &format!("o{n}"), "1").await;
    }
    network.heal();
    for host in all {
        until("the replica has all objects at version 1", || {
            let reader = Reader::newest(host.state.clone());
            let (objects, _) = reader.objects(ClassId(1), "o", "", 1000).unwrap();
            (objects.len() == 60 && objects.iter().all(|object| object.tag.version == 1))
                .then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_entry_passes_a_link_that_loses_large_messages() {
    const MIB: usize = 1 << 20;
    let network = LocalNetwork::new(2);
    network.set_faults(Faults {
        datagram_bytes_max: Some(2 * MIB),
        ..Faults::default()
    });
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    let large = "abc".repeat(MIB);
    let commits = async {
        committed(&all, "large", &large).await;
        committed(&all, "next", "1").await;
    };
    let in_time = tokio::time::timeout(Duration::from_mins(2), commits).await;
    in_time.expect("the log does not stall");
    for host in all {
        until("the replica has both objects", || host.value("next")).await;
        assert!(host.value("large").unwrap() == large);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_leader_holds_no_lease() {
    let network = LocalNetwork::new(3);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let mut rounds = 0..ROUNDS;
    let old = loop {
        rounds.next().expect("a leader with a lease can read");
        let old = leased(&all).await;
        if old.group.confirm_leadership().await.is_ok() {
            break old;
        }
    };
    network.isolate(NodeId(old.node));
    let rest: Vec<&Host> = all
        .into_iter()
        .filter(|host| host.node != old.node)
        .collect();
    leader(&rest).await;
    // when another replica leads, the old leader's lease has expired, even if it does not know the
    // new leader yet
    assert!(!old.holds_lease());
    let error = old.group.confirm_leadership().await.unwrap_err();
    assert!(
        matches!(
            error,
            ProposalError::NoQuorum | ProposalError::NotLeader { .. }
        ),
        "{error:?}"
    );
    leased(&rest).await;
    network.heal();
    until("the old leader follows", || {
        let leader = old.group.watch_leader().status().leader?;
        rest.iter()
            .any(|host| host.node == leader && host.leads().is_some())
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_revokes_the_lease() {
    let network = LocalNetwork::new(4);
    let [a, b, c] = three(&network).await;
    let all = [&a, &b, &c];
    committed(&all, "x", "1").await;
    let mut rounds = 0..ROUNDS;
    loop {
        rounds.next().expect("the other replica takes over");
        let old = leased(&all).await;
        let to = all.into_iter().find(|host| host.node != old.node).unwrap();
        let led = until(
            "the replica has caught up, or another one leads",
            || match old.leads() {
                Some(_) => (old.group.progress().get(&to.node) == Some(&old.group.last_index()))
                    .then_some(true),
                None => Some(false),
            },
        );
        if led.await && old.group.transfer_leadership(to.node).await.is_ok() {
            assert!(!old.holds_lease());
            leader(
                &all.into_iter()
                    .filter(|host| host.node != old.node)
                    .collect::<Vec<_>>(),
            )
            .await;
            if to.leads().is_some() {
                break;
            }
        }
    }
    committed(&all, "y", "2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_hosts_store_entries_that_need_them_for_a_majority() {
    let network = LocalNetwork::new(20);
    let free = Host::start(&network, TestDataDir::new()).await;
    let second = Host::start(&network, TestDataDir::full()).await;
    let third = Host::start(&network, TestDataDir::full()).await;
    let all = [&free, &second, &third];
    free.group
        .initialize(all.iter().map(|host| host.node).collect())
        .await
        .unwrap();
    committed(&all, "x", "1").await;
    until("the first leader knows that the others are full", || {
        (!free.group.majority_has_space()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_added_and_removed() {
    let network = LocalNetwork::new(6);
    let a = Host::start(&network, TestDataDir::new()).await;
    a.group.initialize([a.node].into()).await.unwrap();
    committed(&[&a], "x", "1").await;
    assert!(a.holds_lease(), "the only voter always holds a lease");
    let b = Host::start(&network, TestDataDir::new()).await;
    let c = Host::start(&network, TestDataDir::new()).await;
    for host in [&b, &c] {
        a.group.add_learner(host.node).await.unwrap();
        until("the learner has the object", || host.value("x")).await;
    }
    assert_eq!(a.group.members().learners, [b.node, c.node].into());
    let all: BTreeSet<u64> = [a.node, b.node, c.node].into();
    a.group.change_voters(all.clone()).await.unwrap();
    let members = a.group.members();
    assert_eq!((members.voters, members.joint), (all, false));
    // when the leader leaves the group, another replica takes over
    a.group
        .change_voters([b.node, c.node].into())
        .await
        .unwrap();
    let new = leader(&[&b, &c]).await;
    until("the old leader has stepped down", || {
        a.leads().is_none().then_some(())
    })
    .await;
    assert!(!a.holds_lease());
    committed(&[&b, &c], "y", "2").await;
    assert_eq!(new.group.members().voters, [b.node, c.node].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_group_hibernates_and_wakes_for_work_and_for_a_lost_leader() {
    let network = LocalNetwork::new(8);
    let [a, b, c] = three(&network).await;
    let all_asleep = || {
        [&a, &b, &c]
            .iter()
            .all(|host| host.group.is_hibernating())
            .then_some(())
    };
    let term = async || leader(&[&a, &b, &c]).await.leads();
    let mut rounds = 0..ROUNDS;
    let first = loop {
        let round = rounds.next().expect("no election during hibernation");
        committed(&[&a, &b, &c], &format!("x{round}"), "1").await;
        let before = term().await;
        until("all replicas hibernate", all_asleep).await;
        committed(&[&a, &b, &c], &format!("y{round}"), "2").await;
        // there is no election while the leader's host is alive, and work wakes the same leader
        if term().await == before {
            break leader(&[&a, &b, &c]).await.node;
        }
    };
    committed(&[&a, &b, &c], "y", "2").await;
    until("all replicas hibernate again", all_asleep).await;
    let (crashed, rest): (Vec<_>, Vec<_>) =
        [a, b, c].into_iter().partition(|host| host.node == first);
    drop(crashed.into_iter().next().unwrap().crash(&network).await);
    let [left, right] = rest.try_into().ok().unwrap();
    let new = leader(&[&left, &right]).await;
    assert_eq!(new.value("y").as_deref(), Some("2"));
    new.group.confirm_leadership().await.unwrap();
}

#[cfg(test)]
#[path = "leader_transfer_tests.rs"]
mod leader_transfer_tests;

#[cfg(test)]
#[path = "halted_replica_tests.rs"]
mod halted_replica_tests;

#[cfg(test)]
#[path = "log_purge_tests.rs"]
mod log_purge_tests;

#[cfg(test)]
#[path = "quarantine_tests.rs"]
mod quarantine_tests;
