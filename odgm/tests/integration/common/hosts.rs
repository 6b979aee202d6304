//! Hosts in one process, connected without sockets.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_mesh::OperationHandler;
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{Change, CommitReply, Odgm, OdgmConfig, OdgmError, Partition};
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::wire::{Answer, Op};
use tokio::time::{Instant, sleep, timeout};

use super::{commit, tag, write};

/// A generous limit for any wait, because a loaded machine is slow.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(2);

/// Passes requests of other hosts to this host's grid.
struct Grid(Arc<Odgm>);

impl OperationHandler for Grid {
    fn handle(&self, op: Op, deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        async move {
            match op {
                Op::Peer(ask) => Ok(Answer::Peer(
                    self.0.handle_peer_request(ask, deadline).await?,
                )),
                _ => Err(Problem::new(Code::Invalid, "only grids talk here")),
            }
        }
        .boxed()
    }
}

/// Starts a host. It may not belong to a cluster yet.
pub(crate) async fn start(network: &LocalNetwork, config: OdgmConfig) -> Arc<Odgm> {
    try_start(network, config).await.unwrap()
}

pub(crate) async fn try_start(
    network: &LocalNetwork,
    config: OdgmConfig,
) -> Result<Arc<Odgm>, OdgmError> {
    let end = Instant::now() + TIMEOUT;
    let prepared = loop {
        match Odgm::prepare(config.clone()).await {
            // A stopped host is not a process that has ended, so its directory can stay locked for
            // a moment.
            Err(OdgmError::Locked { .. }) if Instant::now() < end => {
                sleep(Duration::from_millis(20)).await;
            }
            prepared => break prepared.unwrap(),
        }
    };
    let peers = network.join(prepared.node_id());
    let odgm = prepared.start(peers.clone()).await?;
    peers.receive_datagrams(odgm.receiver());
    peers.serve(Arc::new(Grid(odgm.clone())));
    Ok(odgm)
}

pub(crate) async fn stop(network: &LocalNetwork, odgm: Arc<Odgm>) {
    network.leave(odgm.node_id());
    timeout(TIMEOUT, odgm.shutdown()).await.unwrap();
}

/// Waits until one of the hosts leads a partition, and returns its replica.
pub(crate) async fn leader(hosts: &[Arc<Odgm>], partition_id: PartitionId) -> Arc<Partition> {
    let end = Instant::now() + TIMEOUT;
    loop {
        let all = hosts.iter().filter_map(|host| host.partition(partition_id));
        if let Some(leader) = all
            .into_iter()
            .find(|partition| partition.leader_term().is_ok())
        {
            return leader;
        }
        assert!(
            Instant::now() < end,
            "partition {partition_id} has no leader"
        );
        sleep(Duration::from_millis(20)).await;
    }
}

/// Sets a field of object `a` in a partition. Retries until the partition accepts it.
pub(crate) async fn set(hosts: &[Arc<Odgm>], partition_id: PartitionId, value: &str) {
    let end = Instant::now() + TIMEOUT;
    loop {
        let partition = leader(hosts, partition_id).await;
        // a leader whose process was suspended may have lost its majority
        if partition.serving_term().is_ok() {
            let base = tag(&partition.reader(), "a");
            let writes = vec![write("value", Some(value))];
            let reply = partition
                .commit(commit(&partition, "a", base, Change::Merge, writes))
                .await;
            if matches!(reply, Ok(CommitReply::Committed(_))) {
                return;
            }
        }
        assert!(
            Instant::now() < end,
            "timed out: partition {partition_id} accepts no commit"
        );
        sleep(Duration::from_millis(20)).await;
    }
}
