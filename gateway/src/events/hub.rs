//! Distributes the events of one class to its subscribers. It does no I/O.
//!
//! A hub receives the events of each partition in order, and merges them into one sequence. The
//! position in this sequence is the last event number of each partition. It is the id of an event
//! for subscribers of several partitions. A client that resumes with it misses nothing, because
//! each partition continues after its own number. For subscribers of one object, the id contains
//! only the object's partition.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::events::EventCursor;
use oprc_types::id::{ClassId, ClassName, PartitionId};
use oprc_types::indexes::IndexField;
use oprc_types::read_set::Dependency;
use oprc_types::wire::{Event, EventPage, ReadEvents};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::filter::ObjectScope;
use super::item::{Commit, GapReason, Item, StreamEnd};
use super::queue::Queue;
use super::watchers::{Signal, Watchers};

/// What distinguishes the hubs of a gateway.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct HubKey {
    pub(super) class: ClassName,
    /// Distinguishes the class from an earlier one with its name.
    pub(super) class_id: ClassId,
    /// The partitions with the class's objects.
    pub(super) partitions: Vec<PartitionId>,
    pub(super) content: EventContent,
}

/// What the events of a hub contain.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum EventContent {
    /// The keys of the changed fields.
    Changes,
    /// Also the values of these fields.
    Values,
    /// Only the field with this path, for the queries of live methods.
    Field(String),
}

/// The hub of one class, for events with the same content.
pub(super) struct Hub {
    pub(super) key: HubKey,
    state: Mutex<State>,
    /// Locked while partitions get their readers, so that each gets one.
    pub(super) reader_start: tokio::sync::Mutex<()>,
    /// For each partition, the time up to which the watchers have seen all its commits. It is
    /// locked while the partition is asked.
    pub(super) seen_until: HashMap<PartitionId, tokio::sync::Mutex<Instant>>,
    /// Cancelled when the hub has ended, or has no subscribers left.
    pub(super) stop: CancellationToken,
}

#[derive(Default)]
struct State {
    /// The last event of each partition that has a reader.
    position: EventCursor,
    /// Subscribers of single objects, by object id.
    by_object: HashMap<String, Vec<Arc<Queue>>>,
    /// Subscribers of several objects.
    by_prefix: Vec<Arc<Queue>>,
    watchers: Watchers,
    ended: Option<StreamEnd>,
}

impl State {
    fn queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.by_object.values().flatten().chain(&self.by_prefix)
    }
}

impl Hub {
    pub(super) fn new(key: HubKey) -> Self {
        let mut state = State::default();
        state.position.class = key.class_id;
        let now = |partition: &PartitionId| (*partition, Instant::now().into());
        Self {
            seen_until: key.partitions.iter().map(now).collect(),
            key,
            state: Mutex::new(state),
            reader_start: tokio::sync::Mutex::default(),
            stop: CancellationToken::new(),
        }
    }

    /// The request for events of a partition. The caller adds the position.
    pub(super) fn read_request(&self, partition: PartitionId) -> ReadEvents {
        let values = self.key.content == EventContent::Values;
        let field = self
            .field()
            .map_or("", |path| IndexField::parse(path).key());
        ReadEvents {
            partition,
            class: self.key.class.to_string(),
            values,
            field: field.to_owned(),
            ..ReadEvents::default()
        }
    }

    /// The path of [`EventContent::Field`].
    fn field(&self) -> Option<&str> {
        match &self.key.content {
            EventContent::Field(path) => Some(path),
            _ => None,
        }
    }

    /// Why the hub has ended, if it has.
    pub(super) fn ended(&self) -> Option<StreamEnd> {
        self.state.lock().ended
    }

    /// The last event of each partition that has a reader.
    pub(super) fn position(&self) -> EventCursor {
        self.state.lock().position.clone()
    }

    /// Adds a partition whose reader begins after the event number `position`.
    pub(super) fn add_partition(&self, partition: PartitionId, position: u64) {
        let mut state = self.state.lock();
        state.position.positions.insert(partition, position);
        state.watchers.positions.insert(partition, position);
    }

    /// Adds a subscriber, and returns the position after which its events begin.
    ///
    /// # Errors
    /// The reason why the hub has ended.
    pub(super) fn join(&self, queue: &Arc<Queue>) -> Result<EventCursor, StreamEnd> {
        let mut state = self.state.lock();
        if let Some(end) = state.ended {
            return Err(end);
        }
        let queues = match queue.filter.object() {
            Some(object) => state.by_object.entry(object.to_string()).or_default(),
            None => &mut state.by_prefix,
        };
        queues.push(queue.clone());
        Ok(queue.filter.position(&state.position))
    }

    /// Removes a subscriber, if it has joined.
    pub(super) fn leave(&self, queue: &Arc<Queue>) {
        let mut state = self.state.lock();
        let is_other = |other: &Arc<Queue>| !Arc::ptr_eq(other, queue);
        let Some(object) = queue.filter.object() else {
            return state.by_prefix.retain(is_other);
        };
        if let Some(queues) = state.by_object.get_mut(object.as_str()) {
            queues.retain(is_other);
            if queues.is_empty() {
                state.by_object.remove(object.as_str());
            }
        }
    }

    /// Notifies `signal` of each event that touches `dependency`, and of the end of the hub.
    pub(super) fn watch(&self, dependency: &Arc<Dependency>, signal: &Arc<Signal>) {
        let mut state = self.state.lock();
        state.watchers.add(dependency, signal);
        if state.ended.is_some() {
            signal.lock().set(None);
        }
    }

    /// Undoes [`Self::watch`].
    pub(super) fn unwatch(&self, dependency: &Dependency, signal: &Arc<Signal>) {
        self.state.lock().watchers.remove(dependency, signal);
    }

    /// The last event of a partition that the watchers have seen.
    pub(super) fn watched_position(&self, partition: PartitionId) -> Option<u64> {
        self.state
            .lock()
            .watchers
            .positions
            .get(&partition)
            .copied()
    }

    /// Delivers events only to the watchers, ahead of the reader of their partition.
    pub(super) fn deliver_to_watchers(&self, partition: PartitionId, page: &EventPage) {
        let watchers = &mut self.state.lock().watchers;
        watchers.deliver(&self.key.class, self.field(), partition, page);
    }

    /// Delivers the next events of a partition to the subscribers that want them.
    pub(super) fn deliver(&self, partition: PartitionId, page: &EventPage) {
        let state = &mut *self.state.lock();
        state
            .watchers
            .deliver(&self.key.class, self.field(), partition, page);
        if let Some(end) = page.gap {
            state.position.positions.insert(partition, end);
            for queue in state.queues() {
                if !matches!(queue.filter.scope, ObjectScope::Object(_, home) if home != partition)
                {
                    queue.push([queue.filter.gap(
                        &self.key.class,
                        &state.position,
                        GapReason::Trimmed,
                    )]);
                }
            }
        }
        self.distribute(&state.by_prefix, &page.items, |event| {
            state.position.positions.insert(partition, event.seq);
            state.position.id()
        });
        let mut watched: HashMap<&str, Vec<&Event>> = HashMap::new();
        for event in page
            .items
            .iter()
            .filter(|event| state.by_object.contains_key(&event.object))
        {
            watched.entry(&event.object).or_default().push(event);
        }
        for (object, events) in watched {
            let position =
                |event: &Event| EventCursor::single(self.key.class_id, partition, event.seq).id();
            self.distribute(&state.by_object[object], events, position);
        }
        state.position.positions.insert(partition, page.read_up_to);
    }

    /// Adds events to the queues that want them. `position` returns the id that an event has for
    /// all of these.
    fn distribute<'a>(
        &self,
        queues: &[Arc<Queue>],
        events: impl IntoIterator<Item = &'a Event>,
        mut position: impl FnMut(&Event) -> String,
    ) {
        let wanted = events
            .into_iter()
            .filter(|event| queues.iter().any(|queue| queue.filter.matches(event)));
        let commits: Vec<_> = wanted
            .map(|event| Commit::new(position(event), &self.key.class, event.clone()))
            .collect();
        for queue in queues {
            let matching = commits
                .iter()
                .filter(|commit| queue.filter.matches(&commit.event));
            queue.push(matching.cloned().map(Item::Commit));
        }
    }

    /// Sends the present position to the subscribers that have nothing else to read.
    pub(super) fn send_heartbeat(&self) {
        let state = self.state.lock();
        for queue in state.queues().filter(|queue| queue.is_empty()) {
            let position = queue.filter.position(&state.position);
            queue.push([Item::Heartbeat(position.id())]);
        }
    }

    /// Ends the streams of all subscribers, and stops the readers.
    pub(super) fn end(&self, reason: StreamEnd) {
        let mut state = self.state.lock();
        state.ended.get_or_insert(reason);
        state.queues().for_each(|queue| queue.end(reason));
        state.watchers.wake_all();
        self.stop.cancel();
    }
}
