//! Empties the outboxes of a partition. For each receiving partition, one relay has one batch in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use oprc_telemetry::failpoint::failpoint;
use oprc_types::catalog::PartitionInfo;
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{Deliver, Delivered, PeerOperation, PeerResult};
use tokio::time::{Instant, sleep};

use super::accept_delivery::accept_delivery;
use crate::catalog::SharedCatalog;
use crate::cluster::peers::peer_client::{PeerClient, unexpected_reply};
use crate::error::OdgmError;
use crate::messaging::apply::{MessageOperation, TrimOutbox};
use crate::partition::handle::Partition;
use crate::partition::local_partitions::LocalPartitions;

/// Messages in one batch.
const BATCH_ITEMS: usize = 512;
/// Size of a batch. A single message may be larger.
const BATCH_BYTES: usize = 512 * 1024;
/// Time for the delivery of a batch.
const DELIVER_MS: u64 = 5_000;
/// Messages that one entry deletes from the outbox.
const TRIM_MAX: usize = 1_024;
/// Receivers whose leader a partition remembers. Beyond it, the partition forgets the oldest group.
const LEADERS_MAX: usize = 1_024;
/// Pause after the first failed delivery. It doubles with each further failure.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// What the relays of a host have in common.
pub(crate) struct RelayContext {
    pub(crate) peers: PeerClient,
    pub(crate) partitions: Arc<LocalPartitions>,
    pub(crate) catalog: Arc<SharedCatalog>,
}

/// Delivers the messages of a partition until the future is dropped. Run it only while this host leads the
/// partition.
pub(crate) async fn relay_messages(context: &RelayContext, partition: &Partition) {
    let mut relays = FuturesUnordered::new();
    let mut active = BTreeSet::new();
    let mut leaders = LastLeaders::default();
    loop {
        match partition.state().outbox_receivers() {
            Ok(groups) => {
                for to_group in groups {
                    if active.insert(to_group) {
                        let leader = leaders.get(to_group, || context.peers.others());
                        relays.push(
                            OutboxRelay {
                                context,
                                partition,
                                to_group,
                                leader,
                                has_reply: leader.is_some(),
                            }
                            .run(),
                        );
                    }
                }
            }
            Err(error) => {
                tracing::warn!(group = partition.group(), %error, "cannot read the outbox");
                sleep(PAUSE_MAX).await;
            }
        }
        tokio::select! {
            Some((to_group, leader)) = relays.next(), if !relays.is_empty() => {
                active.remove(&to_group);
                leaders.set(to_group, leader);
            }
            () = partition.state().message_notify().outbox.notified() => {}
        }
    }
}

/// The hosts that have answered the last delivery to each group. The next relay begins there, and needs no probe.
#[derive(Default)]
struct LastLeaders(BTreeMap<u64, NodeId>);

impl LastLeaders {
    /// The last leader of a group, if it is alive. A request to a dead host could take all of [`DELIVER_MS`].
    fn get(&self, group: u64, alive: impl FnOnce() -> Vec<NodeId>) -> Option<NodeId> {
        let leader = self.0.get(&group).copied();
        leader.filter(|leader| alive().contains(leader))
    }

    /// Notes how the relay of a group has ended.
    fn set(&mut self, group: u64, leader: Option<NodeId>) {
        let Some(leader) = leader else {
            self.0.remove(&group);
            return;
        };
        self.0.insert(group, leader);
        if self.0.len() > LEADERS_MAX {
            self.0.pop_first();
        }
    }
}

/// Delivers the messages for one group.
struct OutboxRelay<'p> {
    context: &'p RelayContext,
    partition: &'p Partition,
    to_group: u64,
    /// The leader of the group, if it is known.
    leader: Option<NodeId>,
    /// Whether the last request to `leader` has succeeded.
    has_reply: bool,
}

impl OutboxRelay<'_> {
    /// Returns the group when its outbox is empty, with its leader if that has answered the last request.
    async fn run(mut self) -> (u64, Option<NodeId>) {
        let mut pause = PAUSE_MIN;
        loop {
            match self.deliver_all(&mut pause).await {
                Ok(()) => return (self.to_group, self.leader.filter(|_| self.has_reply)),
                Err(problem) => {
                    let from = self.partition.group();
                    tracing::debug!(from, to = self.to_group, %problem, "messages are delayed");
                    sleep(pause).await;
                    pause = (pause * 2).min(PAUSE_MAX);
                }
            }
        }
    }

    /// Delivers all messages, batch by batch. While a batch is delivered, the previous one is deleted.
    async fn deliver_all(&mut self, pause: &mut Duration) -> Result<(), Problem> {
        let mut accepted = self.partition.state().outbox(self.to_group)?.trimmed;
        let mut trimmed = accepted;
        loop {
            let Some(numbers) = self
                .partition
                .state()
                .outbox(self.to_group)?
                .next_range(accepted)
            else {
                return trim(self.partition, self.to_group, &mut trimmed, accepted).await;
            };
            if *numbers.start() > accepted + 1 {
                // A recovery has skipped the numbers in between. The receiver passes over them as if their messages were deleted.
                trim(self.partition, self.to_group, &mut trimmed, accepted).await?;
                accepted = numbers.start() - 1;
                trimmed = accepted;
            }
            let messages = self.read_batch(&numbers)?;
            failpoint("before-deliver");
            let before = accepted;
            let deliver = Deliver {
                from_group: self.partition.group(),
                to_group: self.to_group,
                first_number: before + 1,
                messages,
                trimmed,
            };
            let partition = self.partition;
            let to_group = self.to_group;
            let (high_water_mark, trim_result) = tokio::join!(
                self.deliver(deliver),
                trim(partition, to_group, &mut trimmed, before)
            );
            trim_result?;
            // Below `trimmed`, the receiver has lost messages that it had accepted.
            accepted = high_water_mark?.max(trimmed);
            if accepted > before {
                *pause = PAUSE_MIN;
            }
            failpoint("before-trim");
        }
    }

    /// Reads the first of the messages with these numbers.
    fn read_batch(&self, numbers: &RangeInclusive<u64>) -> Result<Vec<Bytes>, OdgmError> {
        let items = (numbers.end() - numbers.start()).min(BATCH_ITEMS as u64 - 1) as usize + 1;
        let state = self.partition.state();
        let stored = state.outbox_messages(self.to_group, *numbers.start(), items, BATCH_BYTES)?;
        Ok(stored.into_iter().map(Bytes::from).collect())
    }

    /// Delivers a batch to the leader of the receiving group. Returns the group's high-water mark.
    async fn deliver(&mut self, deliver: Deliver) -> Result<u64, Problem> {
        let receiver = self.context.partitions.get(self.to_group);
        if receiver.is_some_and(|partition| partition.leader_term().is_ok()) {
            return accept_delivery(&self.context.partitions, deliver)
                .await
                .map(|delivered| delivered.high_water_mark);
        }
        let view = self.context.catalog.view();
        let Some(info) = view.partition(self.to_group) else {
            return self.take_back(&deliver).await;
        };
        let Some(host) = self.leader.or_else(|| self.any_holder(info)) else {
            return Err(Problem::new(
                Code::Unavailable,
                "no host of the partition is alive",
            ));
        };
        // The host may not lead, or may have the batch from an attempt that has timed out.
        if !self.has_reply && !deliver.is_small() {
            let mark = self.request(host, deliver.probe()).await?;
            if mark >= deliver.first_number {
                return Ok(mark);
            }
        }
        self.request(host, deliver).await
    }

    /// Sends a delivery to another host, and notes what the reply says about the leader. Returns the high-water mark.
    async fn request(&mut self, host: NodeId, deliver: Deliver) -> Result<u64, Problem> {
        self.has_reply = false;
        let deadline = Instant::now() + Duration::from_millis(DELIVER_MS);
        match self
            .context
            .peers
            .request(host, PeerOperation::Deliver(deliver), deadline)
            .await
        {
            Ok(PeerResult::Delivered(Delivered {
                high_water_mark: mark,
            })) => {
                self.leader = Some(host);
                self.has_reply = true;
                Ok(mark)
            }
            Ok(_) => Err(unexpected_reply(host)),
            Err(problem) => {
                self.leader =
                    Some(NodeId(problem.leader)).filter(|leader| leader.0 != 0 && *leader != host);
                Err(problem)
            }
        }
    }

    /// A live host that holds the group, and so knows its leader. Another one each time.
    fn any_holder(&self, info: &PartitionInfo) -> Option<NodeId> {
        let alive = self.context.peers.others();
        let holders: Vec<NodeId> = info
            .desired_hosts()
            .filter(|host| alive.contains(host))
            .collect();
        let turn = now_ms() as usize;
        holders.get(turn % holders.len().max(1)).copied()
    }

    /// Moves the messages to this partition's own delivery queues, because the receiving group was deleted
    /// with its class. They become dead letters there. If the catalog merely does not know the group yet, the
    /// messages wait.
    async fn take_back(&self, deliver: &Deliver) -> Result<u64, Problem> {
        if !self
            .context
            .catalog
            .with(|state| state.is_group_deleted(self.to_group))
        {
            return Err(Problem::new(
                Code::Unavailable,
                "this host does not know the partition yet",
            ));
        }
        let through = deliver.first_number + deliver.messages.len() as u64 - 1;
        let take_back = MessageOperation::ReturnOutbox(TrimOutbox {
            to_group: self.to_group,
            through,
        });
        self.partition.change_messages(take_back).await?;
        Ok(through)
    }
}

/// Deletes the messages up to number `through` from an outbox. `trimmed` is the number of the last deleted one.
async fn trim(
    partition: &Partition,
    to_group: u64,
    trimmed: &mut u64,
    through: u64,
) -> Result<(), Problem> {
    while *trimmed < through {
        let outbox = partition.state().outbox(to_group)?;
        let Some(step) = outbox.numbers(through).take(TRIM_MAX).last() else {
            // The receiver has accepted messages that a recovery has lost here.
            *trimmed = through;
            return Ok(());
        };
        let trim = MessageOperation::TrimOutbox(TrimOutbox {
            to_group,
            through: step,
        });
        partition.change_messages(trim).await?;
        failpoint("after-trim");
        *trimmed = step;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_is_remembered_until_it_dies_or_fails_or_is_the_oldest_of_too_many() {
        let host = NodeId(7);
        let alive = || vec![host];
        let mut leaders = LastLeaders::default();
        for group in 1..=LEADERS_MAX as u64 {
            leaders.set(group, Some(host));
        }
        assert_eq!(leaders.get(1, alive), Some(host));
        assert_eq!(leaders.get(1, Vec::new), None);
        leaders.set(u64::MAX, Some(host));
        assert_eq!(leaders.get(1, alive), None);
        assert_eq!(leaders.get(2, alive), Some(host));
        leaders.set(2, None);
        assert_eq!(leaders.get(2, alive), None);
    }
}
