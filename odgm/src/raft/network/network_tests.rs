//! The append requests to one follower, whose replies the tests control.

#![allow(clippy::unwrap_used)]

use futures::channel::mpsc;
use openraft::EntryPayload;
use oprc_mesh::DatagramReceiver;
use oprc_mesh::testing::LocalNetwork;
use oprc_types::id::{GroupId, NodeId};
use oprc_types::version::ClusterVersion;
use prost::Message as _;

use super::*;
use crate::raft::log::{log_id, vote};
use crate::raft::rpc::GroupMessage;
use crate::raft::types::RaftEntry;
use crate::records::{LogIdRecord, VoteRecord};
use crate::storage::ActiveVersion;

/// The messages that reach the follower.
struct Inbox(mpsc::UnboundedSender<GroupMessage>);

impl DatagramReceiver for Inbox {
    fn receive(&self, _from: NodeId, _lane: Priority, message: Bytes) {
        let _ = self
            .0
            .unbounded_send(GroupMessage::decode(message).unwrap());
    }
}

/// A stream of append requests, as openraft and the follower see it.
struct Replication {
    network: LocalNetwork,
    rpc: Arc<RaftRpc>,
    peers: PeerStates,
    requests: mpsc::UnboundedSender<AppendEntriesRequest<TypeConfig>>,
    received: mpsc::UnboundedReceiver<GroupMessage>,
    /// The last index of each reported reply.
    acknowledged: mpsc::UnboundedReceiver<u64>,
}

fn at(index: u64) -> LogId {
    log_id(LogIdRecord { term: 1, index })
}

impl Replication {
    fn start() -> Self {
        let network = LocalNetwork::new(1);
        let version = ActiveVersion::new("unused".into(), ClusterVersion::OLDEST);
        let rpc = RaftRpc::new(network.join(NodeId(1)), version.into());
        let (inbox, received) = mpsc::unbounded();
        let follower = network.join(NodeId(2));
        follower.receive_datagrams(Arc::new(Inbox(inbox)));
        let connections = Network {
            rpc: rpc.clone(),
            group: GroupId(7),
            candidacy: Arc::default(),
            campaign: Arc::default(),
            quorum_contact: Arc::default(),
            peers: PeerStates::default(),
            dropped: CancellationToken::new(),
        };
        let mut peer = connections.peer(2, Priority::Data);
        let (requests, input) = mpsc::unbounded();
        let (report, acknowledged) = mpsc::unbounded();
        tokio::spawn(async move {
            let _follower = follower;
            let results = peer.stream_append(input, RPCOption::new(APPEND_TIMEOUT));
            let mut results = results.await.unwrap();
            while let Some(Ok(Ok(Some(last)))) = results.next().await {
                let _ = report.unbounded_send(last.index);
            }
        });
        Self {
            network,
            rpc,
            peers: connections.peers,
            requests,
            received,
            acknowledged,
        }
    }

    /// Makes a request with this many entries after the index `prev`, which is committed.
    fn request(&self, prev: u64, entries: u64) {
        let entry = |index| RaftEntry {
            log_id: at(index),
            payload: EntryPayload::Blank,
        };
        let request = AppendEntriesRequest {
            vote: vote(VoteRecord::default()),
            prev_log_id: Some(at(prev)),
            entries: (prev + 1..=prev + entries).map(entry).collect(),
            leader_commit: Some(at(prev)),
        };
        self.requests.unbounded_send(request).unwrap();
    }

    /// Waits for a request at the follower. Returns its number and how many entries it has.
    async fn receive(&mut self) -> (u64, usize) {
        let message = self.received.next().await.unwrap();
        let Some(Body::Append(append)) = message.body else {
            panic!("{message:?}");
        };
        (message.number, append.entries.len())
    }

    fn accept(&self, number: u64) {
        let appended = rpc_conversion::appended(&Ok(None));
        self.rpc.client().complete(number, Body::Appended(appended));
    }
}

#[tokio::test]
async fn commit_index_is_sent_alone_only_if_no_entries_follow() {
    let mut replication = Replication::start();
    replication.request(1, 0);
    replication.request(1, 3);
    replication.request(4, 0);
    assert_eq!(replication.receive().await.1, 3);
    assert_eq!(replication.receive().await.1, 0);
}

#[tokio::test]
async fn interruption_ends_only_streams_that_are_behind() {
    let mut replication = Replication::start();
    for (prev, needed, acknowledged) in [(1, 2, Some(2)), (2, 4, None)] {
        replication.request(prev, 1);
        let (number, _) = replication.receive().await;
        replication.peers.interrupt_streams(needed);
        replication.accept(number);
        assert_eq!(replication.acknowledged.next().await, acknowledged);
    }
    let later = Instant::now() + Duration::from_millis(1);
    assert!(!replication.peers.is_interrupted(later, 3));
}

#[tokio::test(start_paused = true)]
async fn request_behind_large_ones_gets_more_time_while_its_link_is_up() {
    let mut replication = Replication::start();
    let _of_other_group = replication.rpc.flow_control().window(2).add(MIB);
    for (prev, acknowledged) in [(1, Some(2)), (2, None)] {
        replication.request(prev, 1);
        let (number, _) = replication.receive().await;
        if acknowledged.is_none() {
            replication.network.isolate(NodeId(2));
        }
        tokio::time::sleep(3 * APPEND_TIMEOUT).await;
        replication.accept(number);
        assert_eq!(replication.acknowledged.next().await, acknowledged);
    }
}
