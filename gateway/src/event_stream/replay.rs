//! Replays missed events to a subscriber that resumes after an earlier one. It reads them from the logs of
//! the partitions, page by page, as fast as the client receives them. Once the subscriber has reached the
//! hub's position, it joins the hub; live events wait in its queue until the last replayed page is sent.
//!
//! Replays share no pages. So each read needs a permit of its caller, and memory in the caller's share. The
//! caller's replay pacer lets other tasks run between its pages.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::events::EventCursor;
use oprc_types::limits::MIB;
use oprc_types::wire::{EventPage, ReadEvents};
use tokio::time::timeout;

use super::partition_reader::{read_events, response_deadline, retry_pause};
use super::subscriber::Subscriber;
use crate::event_stream::hubs::{
    BlockList, ChangedKeys, Gap, ObjectScope, StreamEnd, event_block, write_gap,
};
use crate::shared_state::GatewayState;

/// The gateway ends the stream of a client that has read nothing for this time.
const STALL: Duration = Duration::from_secs(30);
/// The gateway ends a stream whose caller has no memory for a page for this time. It is longer than [`STALL`],
/// after which stalled replays free theirs.
const MEMORY_WAIT: Duration = Duration::from_mins(1);
/// A page ends after the event with which its blocks reach this size; the next page has the other events. Each
/// block contains the position twice, and the client can make that several KiB long.
const ENCODED_PAGE_BYTES_MAX: usize = MIB;

/// Replays the events of the partitions `groups` after `position`. Returns when the subscriber receives live
/// events, or when its stream has ended.
pub(super) async fn run(
    state: Arc<GatewayState>,
    subscriber: Arc<Subscriber>,
    position: EventCursor,
    groups: Vec<u64>,
) {
    let hub = subscriber.lease.hub().clone();
    let replay = Replay {
        state: &state,
        subscriber: &subscriber,
        position,
    };
    if hub
        .stop
        .run_until_cancelled(replay.run(&groups))
        .await
        .is_none()
    {
        subscriber
            .queue
            .end(hub.ended().unwrap_or(StreamEnd::Stopping));
    }
}

/// The stream has ended after [`STALL`] or [`MEMORY_WAIT`].
struct Stalled;

struct Replay<'a> {
    state: &'a GatewayState,
    subscriber: &'a Subscriber,
    /// The position after the last replayed event.
    position: EventCursor,
}

impl Replay<'_> {
    async fn run(mut self, groups: &[u64]) {
        self.complete_position(groups);
        for &group in groups {
            if self.reach_hub(group).await.is_err() {
                return;
            }
        }
        let live = match self.subscriber.join() {
            Ok(live) => live,
            Err(end) => return self.subscriber.queue.end(end),
        };
        for &group in groups {
            let live_position = live.positions.get(&group).copied().unwrap_or(0);
            while self.position_in(group) < live_position {
                if self.replay_page(group, live_position).await.is_err() {
                    return;
                }
            }
        }
        self.subscriber.queue.go_live();
    }

    fn position_in(&self, group: u64) -> u64 {
        self.position.positions.get(&group).copied().unwrap_or(0)
    }

    /// Adds the partitions that the position lacks, with the hub's present position. The position of another
    /// class with the same name is replaced. In both cases the client gets a gap.
    fn complete_position(&mut self, groups: &[u64]) {
        let live = self.subscriber.lease.hub().position();
        let mut is_incomplete = false;
        if self.position.class != live.class {
            self.position = EventCursor {
                class: live.class,
                ..EventCursor::default()
            };
        }
        for group in groups {
            self.position.positions.entry(*group).or_insert_with(|| {
                is_incomplete = true;
                live.positions.get(group).copied().unwrap_or(0)
            });
        }
        if is_incomplete {
            self.subscriber
                .queue
                .push_notice(self.gap_block(&self.position, Gap::Unknown));
        }
    }

    /// Replays a partition up to the hub's position, but never further: the hub's next event must be new to
    /// the client.
    async fn reach_hub(&mut self, group: u64) -> Result<(), Stalled> {
        loop {
            let live = self
                .subscriber
                .lease
                .hub()
                .position()
                .positions
                .get(&group)
                .copied()
                .unwrap_or(0);
            if self.position_in(group) > live {
                self.wait_for_hub(group).await?;
                continue;
            }
            if self.position_in(group) < live {
                self.replay_page(group, live).await?;
            }
            // not the hub's newest position: in a busy partition, it advances while each page waits
            if self.position_in(group) == live {
                return Ok(());
            }
        }
    }

    /// Handles a client that is ahead of the hub. Usually it received its last event from another gateway,
    /// and the hub will follow in a moment. But if the partition lost its log, the leader reports a gap.
    async fn wait_for_hub(&mut self, group: u64) -> Result<(), Stalled> {
        let Some(end) = self.read_page(group, |page| page.gap).await? else {
            retry_pause().await;
            return Ok(());
        };
        let mut position = self.position.clone();
        position.positions.insert(group, end);
        let blocks = BlockList::of(self.gap_block(&position, Gap::Unknown));
        self.send(blocks, position).await
    }

    /// Replays the next page of a partition, without the events after `last`.
    async fn replay_page(&mut self, group: u64, last: u64) -> Result<(), Stalled> {
        let mut position = self.position.clone();
        let encode = |page: EventPage| self.encode(&page, group, last, &mut position);
        let blocks = self.read_page(group, encode).await?;
        self.send(blocks, position).await
    }

    /// Encodes the wanted events up to `last` or [`ENCODED_PAGE_BYTES_MAX`], and advances `position` past them.
    fn encode(
        &self,
        page: &EventPage,
        group: u64,
        last: u64,
        position: &mut EventCursor,
    ) -> BlockList {
        let class = self.subscriber.lease.hub().class().as_str();
        let mut blocks = BlockList::default();
        if let Some(end) = page.gap {
            position.positions.insert(group, end);
            blocks.add(self.gap_block(position, Gap::Trimmed));
        }
        let mut encoded_bytes = 0;
        for event in page.items.iter().filter(|event| event.seq <= last) {
            position.positions.insert(group, event.seq);
            if self
                .subscriber
                .filter
                .matches(&event.object, &ChangedKeys::of(event))
            {
                let block = event_block(&position.id(), class, event);
                encoded_bytes += block.len();
                blocks.add(block);
                if encoded_bytes >= ENCODED_PAGE_BYTES_MAX {
                    return blocks;
                }
            }
        }
        let reached = position.positions.entry(group).or_default();
        *reached = page.read_up_to.min(last).max(*reached);
        blocks
    }

    /// Sends blocks that end at `position`. If other streams have taken the caller's memory during the read, it
    /// drops them and keeps the old position, so that the page is read again.
    async fn send(&mut self, blocks: BlockList, position: EventCursor) -> Result<(), Stalled> {
        if !self.subscriber.queue.push_page(blocks) {
            return Ok(());
        }
        self.position = position;
        timeout(STALL, self.subscriber.queue.drained())
            .await
            .map_err(|_| self.abort())
    }

    /// Reads the next page of a partition, and returns what `encode` makes of it. Repeats the request until it
    /// succeeds. The page is dropped before its permit, because its memory is not counted.
    async fn read_page<T>(
        &self,
        group: u64,
        encode: impl FnOnce(EventPage) -> T,
    ) -> Result<T, Stalled> {
        let pacer = self.subscriber.queue.replay_pacer();
        let hub = self.subscriber.lease.hub();
        let (prefix, exact) = match &self.subscriber.filter.scope {
            ObjectScope::Object(object, _) => (object.as_str(), true),
            ObjectScope::Prefix(prefix) => (prefix.as_str(), false),
        };
        let read = ReadEvents {
            after: Some(self.position_in(group)),
            prefix: prefix.to_owned(),
            exact,
            ..hub.read_request(group)
        };
        loop {
            let permit = self
                .subscriber
                .queue
                .page_permit(MEMORY_WAIT)
                .await
                .ok_or_else(|| self.abort())?;
            // the time for the response begins after the wait at the pacer
            let request =
                async { read_events(self.state, hub.class(), &read, response_deadline()).await };
            match pacer.read(Box::pin(request)).await {
                Ok(page) => return Ok(pacer.encode(|| encode(page)).await),
                Err(error) => {
                    tracing::debug!(group, problem = %error.problem(), "cannot replay events; trying again");
                }
            }
            drop(permit);
            retry_pause().await;
        }
    }

    fn gap_block(&self, position: &EventCursor, gap: Gap) -> Vec<u8> {
        let mut text = Vec::new();
        let object = match &self.subscriber.filter.scope {
            ObjectScope::Object(object, _) => Some(object.as_str()),
            ObjectScope::Prefix(_) => None,
        };
        let class = self.subscriber.lease.hub().class().as_str();
        write_gap(&mut text, &position.id(), class, object, gap);
        text
    }

    fn abort(&self) -> Stalled {
        self.subscriber.queue.abort();
        Stalled
    }
}
