//! Replays missed events to a subscriber that resumes after an earlier one. It reads them from the
//! logs of the partitions, page by page, as fast as the client receives them.
//!
//! A replay never goes beyond the position of the hub, because the hub's next event must be new to
//! the client.

use oprc_types::events::EventCursor;
use oprc_types::id::PartitionId;
use oprc_types::limits::MIB;
use oprc_types::wire::{EventPage, ReadEvents};

use super::filter::{Filter, ObjectScope, position_in};
use super::hub::Hub;
use super::item::{Commit, GapReason, Item};
use super::partition_reader::{read_page, retry_pause};
use crate::state::GatewayState;

/// A page ends after the event with which it reaches this size; the next page has the other events.
/// The hosts limit the events of a page, but each also gets its position, which is several KiB long
/// in a class with many partitions.
const PAGE_BYTES_MAX: usize = MIB;

/// The progress of a replay.
pub(super) struct Replay {
    /// The position after the last replayed event.
    position: EventCursor,
    /// The position that the hub had at some time. Not its newest one: in a busy partition, that
    /// advances during each page.
    pub(super) target: EventCursor,
}

impl Replay {
    /// A replay from `position` to the present position of the hub. Partitions that the position
    /// lacks begin at the hub's, and so do all if it belongs to an earlier class with this name.
    /// Then this also returns the gap for the client.
    pub(super) fn new(
        mut position: EventCursor,
        hub: &Hub,
        filter: &Filter,
    ) -> (Self, Option<Item>) {
        let target = filter.position(&hub.position());
        if position.class != target.class {
            position = EventCursor {
                class: target.class,
                ..EventCursor::default()
            };
        }
        let known = position.positions.len();
        for (&partition, &last) in &target.positions {
            position.positions.entry(partition).or_insert(last);
        }
        let is_incomplete = position.positions.len() > known;
        let gap =
            is_incomplete.then(|| filter.gap(&hub.key.class, &position, GapReason::UnknownId));
        (Self { position, target }, gap)
    }

    /// A replay between two positions of the same partitions.
    pub(super) const fn between(position: EventCursor, target: EventCursor) -> Self {
        Self { position, target }
    }

    /// Returns the next events, which can be none, or `None` at the target.
    pub(super) async fn next_page(
        &mut self,
        state: &GatewayState,
        hub: &Hub,
        filter: &Filter,
    ) -> Option<Vec<Item>> {
        let mut targets = self.target.positions.iter();
        let (&partition, &last) =
            targets.find(|(partition, last)| position_in(&self.position, **partition) != **last)?;
        let after = position_in(&self.position, partition);
        // The target follows the hub up to a client that is ahead of it, and back if the partition
        // has lost its log.
        let target = last.max(after).min(position_in(&hub.position(), partition));
        if target != last {
            self.target.positions.insert(partition, target);
            return Some(Vec::new());
        }
        let (prefix, exact) = match &filter.scope {
            ObjectScope::Object(object, _) => (object.to_string(), true),
            ObjectScope::Prefix(prefix) => (prefix.clone(), false),
        };
        let read = ReadEvents {
            after: Some(after),
            prefix,
            exact,
            ..hub.read_request(partition)
        };
        let page = read_page(state, &hub.key.class, &read).await;

        let mut items = Vec::new();
        if let Some(end) = page.gap {
            self.position.positions.insert(partition, end);
            let reason = if after < last {
                GapReason::Trimmed
            } else {
                GapReason::UnknownId
            };
            items.push(filter.gap(&hub.key.class, &self.position, reason));
        }
        if after < last {
            items.extend(self.take_events(page, partition, hub, filter));
        } else if page.gap.is_none() {
            // The client is ahead of the hub. If the partition had lost its log, the leader would
            // report a gap. So the client has received its last event from another gateway, and the
            // hub will follow in a moment.
            retry_pause().await;
        }
        Some(items)
    }

    /// Returns the wanted events up to the target or [`PAGE_BYTES_MAX`], and advances the position
    /// past them.
    fn take_events(
        &mut self,
        page: EventPage,
        partition: PartitionId,
        hub: &Hub,
        filter: &Filter,
    ) -> Vec<Item> {
        let last = position_in(&self.target, partition);
        let mut items = Vec::new();
        let mut bytes = 0;
        for event in page.items {
            if event.seq > last || !filter.matches(&event) {
                continue;
            }
            self.position.positions.insert(partition, event.seq);
            let item = Item::Commit(Commit::new(self.position.id(), &hub.key.class, event));
            bytes += item.bytes();
            items.push(item);
            if bytes >= PAGE_BYTES_MAX {
                return items;
            }
        }
        let reached = self.position.positions.entry(partition).or_default();
        *reached = page.read_up_to.min(last).max(*reached);
        items
    }
}
