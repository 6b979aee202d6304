//! The queue between a hub and one subscriber. It is bounded and the hub never waits, so a slow
//! client cannot delay the others.

use std::collections::VecDeque;

use oprc_types::limits::MIB;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::filter::Filter;
use super::item::{Item, StreamEnd};

/// A subscriber with more unread bytes or events is too slow.
pub(super) const QUEUE_BYTES_MAX: usize = 4 * MIB;
pub(super) const QUEUE_EVENTS_MAX: usize = 16_384;

/// The events that a subscriber wants, and those that it has not read yet.
pub(super) struct Queue {
    pub(super) filter: Filter,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    items: VecDeque<Item>,
    bytes: usize,
    /// Follows the items; nothing is added afterwards.
    end: Option<StreamEnd>,
}

impl Queue {
    pub(super) fn new(filter: Filter) -> Self {
        Self {
            filter,
            state: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Adds the items of one page. Beyond the limits, it drops all items and ends the stream
    /// instead; the client can resume after the last event that it received. An empty queue accepts
    /// any page, because its client is not behind.
    pub(super) fn push(&self, page: impl IntoIterator<Item = Item>) {
        let mut state = self.state.lock();
        if state.end.is_some() {
            return;
        }
        let unread = state.items.len();
        for item in page {
            state.bytes += item.bytes();
            state.items.push_back(item);
        }
        if state.items.len() == unread {
            return;
        }
        if unread > 0 && (state.bytes > QUEUE_BYTES_MAX || state.items.len() > QUEUE_EVENTS_MAX) {
            *state = State {
                end: Some(StreamEnd::Slow),
                ..State::default()
            };
        }
        self.changed.notify_one();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().items.is_empty()
    }

    /// Ends the stream after the items in the queue.
    pub(super) fn end(&self, reason: StreamEnd) {
        self.state.lock().end.get_or_insert(reason);
        self.changed.notify_one();
    }

    /// Waits for the next item.
    pub(super) async fn pop(&self) -> Item {
        loop {
            if let Some(item) = self.try_pop() {
                return item;
            }
            self.changed.notified().await;
        }
    }

    pub(super) fn try_pop(&self) -> Option<Item> {
        let mut state = self.state.lock();
        let Some(item) = state.items.pop_front() else {
            state.items.shrink_to(16); // an idle subscriber does not keep the memory of a burst
            return state.end.map(Item::End);
        };
        state.bytes -= item.bytes();
        Some(item)
    }
}
