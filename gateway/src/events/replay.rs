//! Replays missed events to a subscriber that resumes after an earlier one. It reads them from the
//! logs of the partitions, page by page, as fast as the client receives them.
//!
//! A replay never goes beyond the position of the hub, because the hub's next event must be new to
//! the client.

use std::sync::Arc;

use oprc_types::events::EventCursor;
use oprc_types::id::PartitionId;
use oprc_types::wire::{Event, ReadEvents};

use super::filter::{Filter, ObjectScope, position_in};
use super::hub::Hub;
use super::item::{Commit, GapReason, Item};
use super::partition_reader::retry_pause;
use super::read_ahead::{Page, ReadAhead};
use crate::context::Context;
use crate::state::GatewayState;

/// The progress of a replay.
pub(super) struct Replay {
    /// The position after the last replayed event.
    position: EventCursor,
    /// The position that the hub had at some time. Not its newest one: in a busy partition, that
    /// advances during each page.
    pub(super) target: EventCursor,
    read_ahead: ReadAhead,
    /// The events that follow `position` in one partition.
    page: Option<Box<(PartitionId, Page)>>,
}

impl Replay {
    /// A replay from `position` to the present position of the hub. Partitions that the position
    /// lacks begin at the hub's, and so do all if it belongs to an earlier class with this name.
    /// Then this also returns the gap for the client.
    pub(super) fn new(
        mut position: EventCursor,
        hub: &Hub,
        filter: &Filter,
        context: &Context,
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
        (Self::between(position, target, context), gap)
    }

    /// A replay between two positions of the same partitions.
    pub(super) fn between(position: EventCursor, target: EventCursor, context: &Context) -> Self {
        Self {
            position,
            target,
            read_ahead: ReadAhead::new(context),
            page: None,
        }
    }

    /// Takes one step. Returns the items of that step, which can be none, or `None` at the target.
    pub(super) async fn next_items(
        &mut self,
        state: &Arc<GatewayState>,
        hub: &Hub,
        filter: &Filter,
    ) -> Option<Vec<Item>> {
        if let Some(item) = self.take_event(hub) {
            return Some(vec![item]);
        }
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
        let wanted = filter.clone();
        let is_wanted = move |event: &Event| event.seq <= last && wanted.matches(event);
        let page = self.read_ahead.read(state, &hub.key.class, read, is_wanted);
        let Some(page) = page.await else {
            retry_pause().await;
            return Some(Vec::new());
        };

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
            self.page = Some(Box::new((partition, page)));
        } else if page.gap.is_none() {
            // The client is ahead of the hub. If the partition had lost its log, the leader would
            // report a gap. So the client has received its last event from another gateway, and the
            // hub will follow in a moment.
            retry_pause().await;
        }
        Some(items)
    }

    /// Returns the next event of the page, and advances the position past that event. At the end of
    /// the page, it advances the position past the unwanted events too, but not beyond the target.
    fn take_event(&mut self, hub: &Hub) -> Option<Item> {
        let (partition, page) = self.page.as_deref_mut()?;
        let reached = self.position.positions.entry(*partition).or_default();
        let Some(event) = page.pop() else {
            let last = position_in(&self.target, *partition);
            *reached = page.read_up_to.min(last).max(*reached);
            self.page = None;
            return None;
        };
        *reached = event.seq;
        let commit = Commit::new(self.position.id(), &hub.key.class, event);
        Some(Item::Commit(commit))
    }
}
