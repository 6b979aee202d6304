//! Sends a snapshot to a replica that needs entries which are already purged.
//!
//! The group's records are sent in key order, in pieces, and a few pieces ahead of what the replica
//! has stored. If a transfer fails, openraft starts a new one with a newer snapshot.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_telemetry::metrics::Counter;
use oprc_types::id::GroupId;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::error::blocking;
use crate::raft::apply::{Snapshot, SnapshotData};
use crate::raft::log::{LogPins, log_codec};
use crate::raft::rpc::{Body, Chunk, Destination, Pair, PendingRequest, RpcClient};
use crate::raft::types::RaftVote;
use crate::storage::StateView;

/// The approximate size of a piece.
const PIECE_BYTES: usize = 512 * 1024;
const PIECES_IN_FLIGHT_MAX: usize = 8;
/// A large record is a piece of its own. Several of them would overflow the send queue of the mesh.
const BYTES_IN_FLIGHT_MAX: usize = PIECES_IN_FLIGHT_MAX * PIECE_BYTES;
/// The timeout of a piece grows by a second for this much of its data. That is the part of each
/// transfer on a link of 2 Mbit/s.
const BYTES_PER_SECOND_MIN: usize = 128 * 1024;
/// How long the replica may take to store a piece, from its reply to the one before. After the last
/// one it also installs the snapshot.
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);
/// Limits the load on network and disks, so that calls remain fast during a transfer.
const BYTES_PER_SECOND_MAX: usize = 96 * 1024 * 1024;
/// Snapshots that one host sends at the same time.
const TRANSFERS_MAX: usize = 3;
/// Those of them to one host. They are fewer, so that a host behind a slow link does not delay the
/// snapshots of others.
const HOST_TRANSFERS_MAX: usize = 2;

/// What all snapshot transfers of a host share.
pub(crate) struct SnapshotSenders {
    slots: Semaphore,
    host_slots: Mutex<BTreeMap<u64, Arc<Semaphore>>>,
    receivers: Receivers,
    pub(crate) log_pins: LogPins,
    /// Snapshots that other hosts have installed.
    pub(crate) sent: Counter,
}

impl Default for SnapshotSenders {
    fn default() -> Self {
        Self {
            slots: Semaphore::new(TRANSFERS_MAX),
            host_slots: Mutex::default(),
            receivers: Receivers::default(),
            log_pins: LogPins::default(),
            sent: Counter::default(),
        }
    }
}

/// The replicas that snapshots are being sent to, each as group and node.
type Receivers = Arc<Mutex<BTreeSet<(GroupId, u64)>>>;

/// Permits to send a snapshot to one replica. Another transfer to it can begin when this is
/// dropped.
pub(crate) struct SnapshotReceiverGuard {
    receivers: Receivers,
    receiver: (GroupId, u64),
}

impl Drop for SnapshotReceiverGuard {
    fn drop(&mut self) {
        self.receivers.lock().remove(&self.receiver);
    }
}

impl SnapshotSenders {
    /// Begins a transfer to a replica. Returns `None` during another one, because a replica that
    /// receives two snapshots at a time completes neither.
    pub(crate) fn begin(&self, group: GroupId, node: u64) -> Option<SnapshotReceiverGuard> {
        let receiver = (group, node);
        let is_new = self.receivers.lock().insert(receiver);
        is_new.then(|| SnapshotReceiverGuard {
            receivers: self.receivers.clone(),
            receiver,
        })
    }

    /// Waits until a transfer to `node` may run. Dropping the result frees its slot.
    async fn slot(&self, node: u64) -> impl Send {
        let new = || Arc::new(Semaphore::new(HOST_TRANSFERS_MAX));
        let of_host = self
            .host_slots
            .lock()
            .entry(node)
            .or_insert_with(new)
            .clone();
        // The semaphores are never closed.
        (of_host.acquire_owned().await, self.slots.acquire().await)
    }

    /// Whether a snapshot is being sent to a replica.
    pub(crate) fn is_sending(&self, group: GroupId, node: u64) -> bool {
        self.receivers.lock().contains(&(group, node))
    }
}

/// Sends a snapshot and waits until the replica has installed it. Returns the replica's vote at
/// that time.
///
/// # Errors
/// The reason as text, if the replica does not answer or rejects a piece, or if this host's replica
/// is quarantined.
pub(crate) async fn send(
    rpc: &Arc<RpcClient>,
    senders: &SnapshotSenders,
    to: Destination,
    vote: RaftVote,
    snapshot: Snapshot,
    _receiver: SnapshotReceiverGuard,
) -> Result<RaftVote, String> {
    let SnapshotData::Local(view) = snapshot.snapshot else {
        return Err("a received snapshot is installed, and never sent on".to_owned());
    };
    check_state(&view)?;
    // Before the wait: the replica needs the entries after the view.
    let _pin = senders.log_pins.pin(to.group);
    let _slot = senders.slot(to.node).await;
    tracing::info!(group = to.group.0, target = %format_args!("{:016x}", to.node), "sending a snapshot");
    let last_split = view.last_split()?;
    let transfer = rpc.next_number();
    let start = Instant::now();
    let mut in_flight = VecDeque::new();
    let mut bytes_in_flight = 0;
    let mut sent_bytes = 0;
    let mut after: Option<Bytes> = None;
    let mut replica_vote = None;
    for piece in 0.. {
        let state = view.clone();
        let records = blocking(move || state.read(after.as_deref(), PIECE_BYTES)).await??;
        after = records.last().map(|last| last.key.clone());
        let is_last = records.is_empty();
        // A verification may have ended meanwhile. Without the last piece, the replica installs
        // nothing.
        check_state(&view)?;
        let size = |pair: &Pair| pair.key.len() + pair.value.len();
        let bytes: usize = records.iter().map(size).sum();
        sent_bytes += bytes;
        bytes_in_flight += bytes;
        let chunk = Chunk {
            vote: log_codec::vote_record(&vote),
            transfer,
            piece,
            records,
            last_split,
            end: is_last.then(|| view.applied()).transpose()?,
        };
        in_flight.push_back(PieceInFlight {
            request: rpc.request(to, Body::Chunk(chunk)),
            bytes,
        });
        while (is_last || !has_capacity(in_flight.len(), bytes_in_flight))
            && let Some(mut oldest) = in_flight.pop_front()
        {
            bytes_in_flight -= oldest.bytes;
            let transfer_time = Duration::from_secs((oldest.bytes / BYTES_PER_SECOND_MIN) as u64);
            let deadline = Instant::now() + PIECE_TIMEOUT + transfer_time;
            match oldest.request.reply(deadline).await? {
                Body::Stored(stored) => replica_vote = stored.vote,
                other => return Err(format!("unexpected reply to a snapshot: {other:?}")),
            }
        }
        if is_last {
            break;
        }
        let earliest = Duration::from_millis((sent_bytes * 1000 / BYTES_PER_SECOND_MAX) as u64);
        tokio::time::sleep_until(start + earliest).await;
    }
    let vote = replica_vote.ok_or("the replica did not return its vote")?;
    senders.sent.increment();
    tracing::info!(group = to.group.0, bytes = sent_bytes, took = ?start.elapsed(), "a snapshot was installed");
    Ok(log_codec::vote(vote))
}

/// Whether another piece may follow this many without a reply, which have this size together.
fn has_capacity(pieces: usize, bytes: usize) -> bool {
    pieces <= PIECES_IN_FLIGHT_MAX && bytes <= BYTES_IN_FLIGHT_MAX
}

/// Fails if the state must not spread to other replicas.
fn check_state(view: &StateView) -> Result<(), String> {
    if view.is_quarantined()? {
        return Err("the state of this replica differs from that of most others".to_owned());
    }
    Ok(())
}

struct PieceInFlight {
    request: PendingRequest,
    bytes: usize,
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn transfers_to_one_host_leave_a_slot_for_others() {
        let senders = SnapshotSenders::default();
        let slow: Vec<_> = std::iter::from_fn(|| senders.slot(1).now_or_never()).collect();
        assert_eq!(slow.len(), HOST_TRANSFERS_MAX);
        assert!(senders.slot(2).now_or_never().is_some());
    }

    #[test]
    fn window_is_limited_by_number_and_by_size() {
        assert!(has_capacity(PIECES_IN_FLIGHT_MAX, BYTES_IN_FLIGHT_MAX));
        assert!(!has_capacity(PIECES_IN_FLIGHT_MAX + 1, 0));
        assert!(!has_capacity(1, BYTES_IN_FLIGHT_MAX + 1));
    }

    #[test]
    fn replica_receives_one_snapshot_at_a_time() {
        let senders = SnapshotSenders::default();
        let first = senders.begin(GroupId(1), 2);
        assert!(first.is_some() && senders.is_sending(GroupId(1), 2));
        assert!(senders.begin(GroupId(1), 2).is_none());
        assert!(
            senders.begin(GroupId(1), 3).is_some() && senders.begin(GroupId(2), 2).is_some(),
            "these are other replicas"
        );
        drop(first);
        assert!(senders.begin(GroupId(1), 2).is_some());
    }
}
