//! Empties the outboxes of a partition. For each receiving partition, one relay has one batch in
//! flight.

use std::collections::{BTreeMap, BTreeSet};

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use oprc_mesh::cluster_client::{Attempts, Candidates, Idempotency};
use oprc_telemetry::failpoint::failpoint;
use oprc_types::Backoff;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::wire::{Deliver, Delivered};
use tokio::time::{Instant, sleep};

use crate::catalog::SharedCatalog;
use crate::partition::accept_delivery;
use crate::partition::handle::Partition;
use crate::partition::local_partitions::LocalPartitions;
use crate::peers::PeerClient;
use crate::records::{MessageOperation, TrimOutbox};

/// Messages in one batch.
const BATCH_ITEMS: usize = 512;
/// Size of a batch. A single message may be larger.
const BATCH_BYTES: usize = 512 * 1024;
/// Time for the delivery of a batch.
const DELIVER_MS: u64 = 5_000;
/// The most messages that one entry deletes from the outbox.
const TRIM_MAX: usize = 1_024;

/// The pauses after failed deliveries.
const BACKOFF: Backoff = Backoff::from_millis(20, 1_000);

/// What the relays of a host have in common.
pub(crate) struct RelayContext {
    pub(crate) peers: PeerClient,
    pub(crate) partitions: Arc<LocalPartitions>,
    pub(crate) catalog: Arc<SharedCatalog>,
}

/// Delivers the messages of a partition until the future is dropped. Run it only while this host
/// leads the partition.
pub(crate) async fn relay_messages(context: &RelayContext, partition: &Partition) {
    let mut relays = FuturesUnordered::new();
    let mut active = BTreeSet::new();
    // The hosts that have answered the last delivery to each partition. The next relay begins
    // there, and needs no probe.
    let mut leaders = BTreeMap::new();
    loop {
        let partitions = match partition.messages().outbox_receivers() {
            Ok(partitions) => partitions,
            Err(error) => {
                tracing::warn!(partition = partition.id().0, %error, "cannot read the outbox");
                sleep(BACKOFF.max()).await;
                Vec::new()
            }
        };
        for to_partition in partitions
            .into_iter()
            .filter(|partition_id| active.insert(*partition_id))
        {
            let leader = leaders.remove(&to_partition);
            let relay = OutboxRelay {
                context,
                partition,
                to_partition,
                leader,
                has_reply: leader.is_some(),
                attempts: context.peers.attempts(),
            };
            relays.push(relay.run());
        }
        tokio::select! {
            Some((to_partition, leader)) = relays.next(), if !relays.is_empty() => {
                active.remove(&to_partition);
                leaders.extend(leader.map(|leader| (to_partition, leader)));
            }
            () = partition.state().message_notify().outbox.notified() => {}
        }
    }
}

/// Delivers the messages for one partition.
struct OutboxRelay<'p> {
    context: &'p RelayContext,
    partition: &'p Partition,
    to_partition: PartitionId,
    /// The leader of the partition, if it is known.
    leader: Option<NodeId>,
    /// Whether the last request to `leader` has succeeded.
    has_reply: bool,
    /// The attempts since the last delivered batch.
    attempts: Attempts<'p>,
}

impl OutboxRelay<'_> {
    /// Returns the partition when its outbox is empty, with its leader if that has answered the
    /// last request.
    async fn run(mut self) -> (PartitionId, Option<NodeId>) {
        let mut backoff = BACKOFF;
        loop {
            match self.deliver_all(&mut backoff).await {
                Ok(()) => return (self.to_partition, self.leader.filter(|_| self.has_reply)),
                Err(problem) => {
                    let from = self.partition.id();
                    tracing::debug!(from = from.0, to = self.to_partition.0, %problem, "messages are delayed");
                    sleep(backoff.next_delay()).await;
                }
            }
        }
    }

    /// Delivers all messages, batch by batch. While a batch is delivered, the previous one is
    /// deleted.
    async fn deliver_all(&mut self, backoff: &mut Backoff) -> Result<(), Problem> {
        let partition = self.partition;
        let to_partition = self.to_partition;
        let stored = partition.messages();
        let mut accepted = stored.outbox(to_partition)?.trimmed;
        let mut trimmed = accepted;
        loop {
            let Some(numbers) = stored.outbox(to_partition)?.next_range(accepted) else {
                return trim(partition, to_partition, &mut trimmed, accepted).await;
            };
            if *numbers.start() > accepted + 1 {
                // A recovery has skipped the numbers in between. The receiver passes over them as
                // if their messages were deleted.
                trim(partition, to_partition, &mut trimmed, accepted).await?;
                accepted = numbers.start() - 1;
                trimmed = accepted;
            }
            let messages =
                stored.outbox_messages(to_partition, numbers.take(BATCH_ITEMS), BATCH_BYTES)?;
            failpoint("before-deliver");
            let before = accepted;
            let deliver = Deliver {
                from_partition: self.partition.id(),
                to_partition: self.to_partition,
                first_number: before + 1,
                messages,
                trimmed,
            };

            let (high_water_mark, trim_result) = tokio::join!(
                self.deliver(deliver),
                trim(partition, to_partition, &mut trimmed, before)
            );
            trim_result?;
            // Below `trimmed`, the receiver has lost messages that it had accepted.
            accepted = high_water_mark?.max(trimmed);
            if accepted > before {
                backoff.reset();
                self.attempts = self.context.peers.attempts();
            }
            failpoint("before-trim");
        }
    }

    /// Delivers a batch to the leader of the receiving partition. Returns the partition's
    /// high-water mark.
    async fn deliver(&mut self, deliver: Deliver) -> Result<u64, Problem> {
        let receiver = self.context.partitions.get(self.to_partition);
        if receiver.is_some_and(|partition| partition.leader_term().is_ok()) {
            return accept_delivery(&self.context.partitions, deliver)
                .await
                .map(|delivered| delivered.high_water_mark);
        }
        let view = self.context.catalog.view();
        let Some(info) = view.partition(self.to_partition) else {
            return self.take_back(&deliver).await;
        };
        // Each holder of the partition should know its leader.
        let me = self.context.peers.me();
        let holders: Vec<NodeId> = info.replica_hosts().collect();
        let others: Vec<NodeId> = info.replica_hosts().filter(|host| *host != me).collect();
        let choose = || self.attempts.choose(&others, Idempotency::Idempotent);
        let Some(host) = self.leader.or_else(choose) else {
            return Err(Problem::new(
                Code::Unavailable,
                "no other host holds the partition",
            ));
        };
        // The host may not lead, or may have the batch from an attempt that has timed out.
        if !self.has_reply && !deliver.is_small() {
            let mark = self.request(host, &holders, deliver.probe()).await?;
            if mark >= deliver.first_number {
                return Ok(mark);
            }
        }
        self.request(host, &holders, deliver).await
    }

    /// Sends a delivery to another host, and notes what the reply says about the leader. Returns
    /// the high-water mark.
    async fn request(
        &mut self,
        host: NodeId,
        holders: &[NodeId],
        deliver: Deliver,
    ) -> Result<u64, Problem> {
        self.has_reply = false;
        let deadline = Instant::now() + Duration::from_millis(DELIVER_MS);
        let response = Box::pin(self.context.peers.request(host, deliver, deadline));
        let candidates = || Candidates::AnyOf(holders.to_vec());
        let result = self
            .attempts
            .wait(host, Idempotency::Idempotent, candidates, response)
            .await;
        match result.flatten() {
            Ok(Delivered { high_water_mark }) => {
                self.leader = Some(host);
                self.has_reply = true;
                Ok(high_water_mark)
            }
            Err(problem) => {
                self.leader =
                    Some(NodeId(problem.leader)).filter(|leader| leader.0 != 0 && *leader != host);
                Err(problem)
            }
        }
    }

    /// Moves the messages to this partition's own delivery queues, because the receiving partition
    /// was deleted with its class. They become dead letters there. If the catalog merely does not
    /// know the partition yet, the messages wait.
    async fn take_back(&self, deliver: &Deliver) -> Result<u64, Problem> {
        if !self
            .context
            .catalog
            .with(|state| state.is_partition_deleted(self.to_partition))
        {
            return Err(Problem::new(
                Code::Unavailable,
                "this host does not know the partition yet",
            ));
        }
        let through = deliver.first_number + deliver.messages.len() as u64 - 1;
        let take_back = MessageOperation::ReturnOutbox(TrimOutbox {
            to_partition: self.to_partition,
            through,
        });
        self.partition.change_messages(take_back).await?;
        Ok(through)
    }
}

/// Deletes the messages up to number `through` from an outbox. `trimmed` is the number of the last
/// deleted one.
async fn trim(
    partition: &Partition,
    to_partition: PartitionId,
    trimmed: &mut u64,
    through: u64,
) -> Result<(), Problem> {
    while *trimmed < through {
        let outbox = partition.messages().outbox(to_partition)?;
        let count = TRIM_MAX.min(partition.messages_per_step());
        let Some(step) = outbox.numbers(through).take(count).last() else {
            // The receiver has accepted messages that a recovery has lost here.
            *trimmed = through;
            return Ok(());
        };
        let trim = MessageOperation::TrimOutbox(TrimOutbox {
            to_partition,
            through: step,
        });
        partition.change_messages(trim).await?;
        failpoint("after-trim");
        *trimmed = step;
    }
    Ok(())
}
