//! Three hosts find replicas that were damaged behind their back, and repair them while commits go
//! on.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use oprc_mesh::OperationHandler;
use oprc_mesh::testing::LocalNetwork;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::wire::{
    Answer, Consistency, FieldWrite, Op, Tag, TrustedReplica, Verification, VerificationResult,
};
use rocksdb::WriteBatch;
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

use crate::config::{JoinConfig, OdgmConfig};
use crate::node::Odgm;
use crate::objects::CommittedState as _;
use crate::partition::handle::Partition;
use crate::raft::begin_quarantine;
use crate::records::{Change, Commit, CommitReply, ObjectRecord};
use crate::testing::{fields, pairs};

/// A generous limit for any wait, because a loaded machine is slow.
const TIMEOUT: Duration = Duration::from_mins(2);
const RIGHT: &str = "right";

/// Passes requests of other hosts to this host's grid.
struct Grid(Arc<Odgm>);

impl OperationHandler for Grid {
    fn handle(&self, op: Op, deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        async move {
            match op {
                Op::Peer(request) => Ok(Answer::Peer(
                    self.0.handle_peer_request(request, deadline).await?,
                )),
                _ => Err(Problem::new(Code::Invalid, "only grids are connected")),
            }
        }
        .boxed()
    }
}

pub(crate) struct Cluster {
    pub(crate) hosts: Vec<Arc<Odgm>>,
    pub(crate) network: LocalNetwork,
    pub(crate) dirs: Vec<TempDir>,
}

async fn start_host(network: &LocalNetwork, dir: &TempDir, groups: u32) -> Arc<Odgm> {
    let config = OdgmConfig {
        joining: JoinConfig::Expect(3),
        groups,
        ..OdgmConfig::new(dir.path())
    };
    let prepared = Odgm::prepare(config).await.unwrap();
    let peers = network.join(prepared.node_id());
    let odgm = prepared.start(peers.clone()).await.unwrap();
    peers.receive_datagrams(odgm.receiver());
    peers.serve(Arc::new(Grid(odgm.clone())));
    odgm
}

impl Cluster {
    async fn start(seed: u64) -> Self {
        Self::with_groups(seed, 16).await
    }

    /// Three hosts whose partitions share this number of groups; with 16, each has its own.
    pub(crate) async fn with_groups(seed: u64, groups: u32) -> Self {
        let network = LocalNetwork::new(seed);
        let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
        let hosts = join_all(dirs.iter().map(|dir| start_host(&network, dir, groups))).await;
        for ready in join_all(hosts.iter().map(|host| timeout(TIMEOUT, host.ready()))).await {
            ready.unwrap().unwrap();
        }
        let cluster = Self {
            hosts,
            network,
            dirs,
        };
        // A host can be ready before the catalog has placed the partitions.
        let is_complete = |host: &Arc<Odgm>| {
            let view = host.catalog.view();
            view.partitions().count() > 0 && view.partitions().count() == host.partitions().len()
        };
        until("all hosts have their replicas", || {
            cluster.hosts.iter().all(is_complete)
        })
        .await;
        cluster
    }

    /// Adds a host to the cluster.
    pub(crate) async fn add_host(&mut self, dir: &TempDir) {
        let host = start_host(&self.network, dir, 1).await;
        timeout(TIMEOUT, host.ready()).await.unwrap().unwrap();
        self.hosts.push(host);
    }

    /// The host that leads a group, and the others.
    pub(crate) async fn roles(&self, partition_id: PartitionId) -> (Arc<Odgm>, Vec<Arc<Odgm>>) {
        let leads = |host: &&Arc<Odgm>| {
            host.partition(partition_id)
                .is_some_and(|partition| partition.leader_term().is_ok())
        };
        let mut leader = None;
        until("the group has a leader", || {
            leader = self.hosts.iter().find(leads).cloned();
            leader.is_some()
        })
        .await;
        let leader = leader.unwrap();
        let others = self
            .hosts
            .iter()
            .filter(|host| host.node_id() != leader.node_id())
            .cloned();
        (leader.clone(), others.collect())
    }

    /// Creates an object with one field. Retries until that is acknowledged.
    pub(crate) async fn create(&self, partition_id: PartitionId, object: &str) {
        let end = Instant::now() + TIMEOUT;
        loop {
            let (leader, _) = self.roles(partition_id).await;
            let partition = leader.partition(partition_id).unwrap();
            if let Ok(term) = partition.leader_term() {
                match partition.commit(creation(term, object)).await {
                    Ok(CommitReply::Committed(_)) => return,
                    // An earlier attempt has taken effect after all.
                    Ok(CommitReply::Rejected(_))
                        if value(&partition, object) == pairs(&[("x", RIGHT)]) =>
                    {
                        return;
                    }
                    _ => {}
                }
            }
            assert!(
                Instant::now() < end,
                "partition {partition_id} accepts no commit"
            );
            sleep(Duration::from_millis(20)).await;
        }
    }

    fn group_of(&self, partition: PartitionId) -> GroupId {
        self.hosts[0]
            .catalog
            .view()
            .partition(partition)
            .unwrap()
            .group
    }

    /// Verifies all groups, or that of `trusted`. Returns the results for the groups of
    /// `partitions`.
    async fn verify(
        &self,
        partitions: &[PartitionId],
        trusted: Option<TrustedReplica>,
    ) -> Vec<Verification> {
        let groups: &Vec<GroupId> = &partitions.iter().map(|one| self.group_of(*one)).collect();
        let begun = loop {
            let mut begun = Vec::new();
            for host in &self.hosts {
                // A verification with a trusted replica fails while the leader changes.
                if let Ok(led) = host.verify_replicas(trusted).await {
                    begun.extend(led.items);
                }
            }
            // A group that is changing its leader is missing.
            if groups
                .iter()
                .all(|group| begun.iter().any(|begun| begun.group == *group))
            {
                break begun;
            }
        };
        let mut results = Vec::new();
        for group in groups {
            let index = begun
                .iter()
                .find(|begun| begun.group == *group)
                .unwrap()
                .index;
            until("the verification has ended", || {
                let all = self.hosts.iter().flat_map(|host| host.verifications());
                let result = all
                    .into_iter()
                    .find(|last| last.group == *group && last.index >= index);
                results.extend(result.clone());
                result.is_some()
            })
            .await;
        }
        results
    }

    /// Waits until a verification finds all replicas equal. From then on, a majority can decide.
    async fn equal(&self, partitions: &[PartitionId]) {
        let end = Instant::now() + TIMEOUT;
        loop {
            let results = self.verify(partitions, None).await;
            if results
                .iter()
                .all(|result| result.result() == VerificationResult::Equal)
            {
                return;
            }
            assert!(Instant::now() < end, "{results:?}");
        }
    }

    pub(crate) async fn stop(self) {
        for host in &self.hosts {
            self.network.leave(host.node_id());
            timeout(TIMEOUT, host.shutdown()).await.unwrap();
        }
    }
}

fn creation(term: u64, object: &str) -> Commit {
    Commit {
        term,
        class: ClassId(1),
        revision: 1,
        object: object.into(),
        base: Tag::default(),
        change: Change::Merge as i32,
        writes: vec![FieldWrite {
            key: "x".into(),
            value: Some(RIGHT.into()),
        }],
        ..Commit::default()
    }
}

/// The fields of an object in the database, which may differ from those in memory.
fn value(partition: &Partition, object: &str) -> Vec<(String, String)> {
    fields(&partition.snapshot(), object)
}

/// Changes the field of object `a` in the database of one host, and nowhere else.
fn damage(host: &Odgm, partition_id: PartitionId, value: &str) {
    let partition = host.partition(partition_id).unwrap();
    let state = partition.state();
    let before = state.object(ClassId(1), "a").unwrap().unwrap();
    let write = oprc_types::wire::FieldWrite {
        key: "x".into(),
        value: Some(value.to_owned().into()),
    };
    let damaged = ObjectRecord::small(before.head, Some(&before), &[write]).unwrap();
    let mut batch = WriteBatch::default();
    batch.put(state.space().head(ClassId(1), "a"), damaged.encoded());
    state.db().write(batch).unwrap();
}

fn quarantines(host: &Odgm) -> u64 {
    host.context.store.state.counters.quarantines.get()
}

pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let end = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < end, "timed out: {what}");
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_replicas_are_rebuilt_and_no_acknowledged_commit_is_lost() {
    let cluster = Cluster::start(31).await;
    let partitions: Vec<PartitionId> = cluster.hosts[0]
        .partitions()
        .iter()
        .map(|partition| partition.id())
        .collect();
    let [of_follower, of_leader, intact] = partitions[..3] else {
        panic!("{partitions:?}")
    };
    for partition_id in [of_follower, of_leader, intact] {
        cluster.create(partition_id, "a").await;
    }
    let has_right_value = |host: &Arc<Odgm>, partition_id: PartitionId| {
        host.partition(partition_id)
            .is_some_and(|partition| value(&partition, "a") == pairs(&[("x", RIGHT)]))
    };
    for partition_id in [of_follower, of_leader] {
        until("all replicas have the object", || {
            cluster
                .hosts
                .iter()
                .all(|host| has_right_value(host, partition_id))
        })
        .await;
    }
    cluster.equal(&[of_follower, of_leader, intact]).await;
    let (_, followers) = cluster.roles(of_follower).await;
    let follower = &followers[0];
    damage(follower, of_follower, "wrong");
    let (leader, _) = cluster.roles(of_leader).await;
    damage(&leader, of_leader, "wrong");

    let results = cluster
        .verify(&[of_follower, of_leader, intact], None)
        .await;
    assert_eq!(results[0].differing(), [follower.node_id()]);
    assert_eq!(results[1].differing(), [leader.node_id()]);
    assert_eq!(
        results[2].result(),
        VerificationResult::Equal,
        "{:?}",
        results[2]
    );
    let mut acknowledged = Vec::new();
    let is_repaired = |host: &Arc<Odgm>, partition_id| {
        host.quarantined_replicas().is_empty() && has_right_value(host, partition_id)
    };
    while !(is_repaired(follower, of_follower) && is_repaired(&leader, of_leader)) {
        let object = format!("b{}", acknowledged.len());
        cluster.create(of_follower, &object).await;
        cluster.create(of_leader, &object).await;
        acknowledged.push(object);
    }
    assert_eq!(
        cluster
            .hosts
            .iter()
            .map(|host| quarantines(host))
            .sum::<u64>(),
        2
    );
    for host in &cluster.hosts {
        for partition_id in [of_follower, of_leader] {
            for object in &acknowledged {
                until("each replica has each acknowledged object", || {
                    value(&host.partition(partition_id).unwrap(), object) == pairs(&[("x", RIGHT)])
                })
                .await;
            }
        }
    }
    let results = cluster.verify(&[of_follower, of_leader], None).await;
    assert!(
        results
            .iter()
            .all(|result| result.result() == VerificationResult::Equal),
        "{results:?}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_replica_of_a_group_ends_its_quarantine() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = Odgm::open(OdgmConfig::new(temp.path())).await.unwrap();
    assert_eq!(
        odgm.verify_replicas(None).await.unwrap().items,
        [],
        "there is nothing to compare"
    );
    let partition = odgm.partitions()[0].clone();
    let state = partition.raft().state().clone();
    assert!(begin_quarantine(&state, state.space(), 5).unwrap());
    until("the replica serves again", || {
        state.quarantined_at().is_none() && partition.leader_term().is_ok()
    })
    .await;
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_all_replicas_serve_until_an_operator_trusts_one() {
    let cluster = Cluster::start(32).await;
    let partition_id = cluster.hosts[0].partitions()[0].id();
    cluster.create(partition_id, "a").await;
    until("all replicas have the object", || {
        cluster.hosts.iter().all(|host| {
            host.partition(partition_id)
                .is_some_and(|partition| value(&partition, "a") == pairs(&[("x", RIGHT)]))
        })
    })
    .await;
    let (right, followers) = cluster.roles(partition_id).await;
    damage(&followers[0], partition_id, "wrong");
    damage(&followers[1], partition_id, "also wrong");
    let results = cluster.verify(&[partition_id], None).await;
    assert_eq!(
        (results[0].result(), results[0].differing().len()),
        (VerificationResult::Undecided, 3)
    );
    cluster.create(partition_id, "b").await;
    assert!(
        cluster
            .hosts
            .iter()
            .all(|host| quarantines(host) == 0 && host.quarantined_replicas().is_empty())
    );
    for host in &followers {
        assert!(
            host.partition(partition_id)
                .unwrap()
                .confirm_leadership(Consistency::Stale)
                .await
                .is_ok()
        );
    }

    let trusted = TrustedReplica {
        group: cluster.group_of(partition_id),
        node: right.node_id().0,
    };
    let results = cluster.verify(&[partition_id], Some(trusted)).await;
    assert_eq!(
        (results[0].result(), results[0].differing().len()),
        (VerificationResult::Differs, 2)
    );
    until("the others have the state of the trusted replica", || {
        followers.iter().all(|host| {
            let replica = host.partition(partition_id).unwrap();
            let has = |object| value(&replica, object) == pairs(&[("x", RIGHT)]);
            host.quarantined_replicas().is_empty() && has("a") && has("b")
        })
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quarantined_replica_serves_again_if_the_trusted_one_is_lost_and_an_operator_decides_so() {
    let cluster = Cluster::start(33).await;
    let partition = cluster.hosts[0].partitions()[0].id();
    cluster.create(partition, "a").await;
    let (lost, rest) = cluster.roles(partition).await;
    cluster.network.isolate(lost.node_id());
    for host in &rest {
        let state = host.partition(partition).unwrap().raft().state().clone();
        assert!(begin_quarantine(&state, state.space(), 5).unwrap());
    }
    let end = Instant::now() + TIMEOUT;
    while rest
        .iter()
        .all(|host| !host.quarantined_replicas().is_empty())
    {
        assert!(Instant::now() < end, "no replica serves again");
        for host in &rest {
            let trusted = TrustedReplica {
                group: cluster.group_of(partition),
                node: host.node_id().0,
            };
            // Fails until this host leads.
            let _ = host.verify_replicas(Some(trusted)).await;
        }
        sleep(Duration::from_millis(20)).await;
    }
    until("the other replica is rebuilt", || {
        rest.iter()
            .all(|host| host.quarantined_replicas().is_empty())
    })
    .await;
    cluster.network.heal();
    cluster.create(partition, "b").await;
    cluster.stop().await;
}
