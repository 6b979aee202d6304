//! Which of a partition's ready messages are delivered now, and where the search for more begins.
//! Pure.
//!
//! A class that has its quota of the slots does not delay the messages of others: the search passes
//! over its messages, and remembers the first one. The end of a delivery never moves a search back,
//! because it would read such a backlog again.
//!
//! The same holds for a function whose calls wait for `tasks_max` or for a worker. Only the first
//! few wait in memory. The others stay on the disk, where they cost nothing.
//!
//! An object runs one turn at a time, so it gets only one slot. While a message of the object is
//! being delivered, further ones *follow* it without a slot. They wait in the object's mailbox, so
//! that their commits are pipelined. Followers are limited for each object and for the host, and
//! the other messages of the object stay on the disk.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use oprc_odgm::{ReadyEntry, ReadyKey};
use oprc_pool::{Pool, Reservation};
use oprc_types::id::ClassName;

/// The greatest key.
const LAST_KEY: ReadyKey = ReadyKey {
    at_ms: u64::MAX,
    index: u64::MAX,
    nth: u32::MAX,
};

/// Messages that wait for the same thing.
type Lane = (ClassName, Receiver);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Receiver {
    /// The messages wait for a slot of their class.
    Any,
    Function(String),
    Object(String),
}

/// Keys that include those of all waiting messages of a lane.
#[derive(Debug, Clone, Copy)]
struct Backlog {
    first: ReadyKey,
    last: ReadyKey,
}

/// The messages of one partition that are being delivered.
#[derive(Debug)]
pub(super) struct DeliveryWindow {
    slots: Pool,
    /// For the deliveries at [`Stage::Following`]. All partitions of the host share it.
    followers: Pool,
    delivering: BTreeMap<ReadyKey, Stage>,
    /// The number of deliveries that [count](Stage::lane) for each function or object that has
    /// some.
    queued: BTreeMap<Lane, usize>,
    /// With that many, a function or an object gets no further delivery.
    queued_max: usize,
    /// The messages that are still ready after their delivery. They get slots before the other
    /// messages of their class, so their number is limited like that of its deliveries.
    unsettled: BTreeMap<ReadyKey, ReadyEntry>,
    /// The lanes whose messages a search has passed over.
    waiting: BTreeMap<Lane, Backlog>,
    /// The classes whose messages are not delivered.
    held_back: BTreeSet<ClassName>,
    /// The ready messages before this key are being delivered or `unsettled`, or their lanes are
    /// in `waiting`.
    from: ReadyKey,
}

/// What a delivery keeps others from.
#[derive(Debug)]
enum Stage {
    Running {
        _slot: Reservation,
        /// `None` for a function.
        object: Option<Lane>,
    },
    /// Its object has had another delivery when it began.
    Following {
        _follower: Reservation,
        object: Lane,
    },
    /// It waits for `tasks_max` or for a worker.
    Queued(Lane),
    /// It waits for a durable turn, or runs as a task or on a worker.
    Long,
}

impl Stage {
    /// The lane for which the delivery counts in [`DeliveryWindow::queued`].
    fn lane(&self) -> Option<&Lane> {
        match self {
            Self::Running { object, .. } => object.as_ref(),
            Self::Following { object: lane, .. } | Self::Queued(lane) => Some(lane),
            Self::Long => None,
        }
    }
}

/// How a delivery ended.
#[derive(Debug)]
pub(super) enum DeliveryEnd {
    /// No message has this key any longer. A later attempt has a new one.
    Settled(ReadyKey),
    /// The message is to be delivered again.
    Unsettled(ReadyEntry),
}

/// A search for messages to deliver. It reads the ready messages page by page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Search {
    /// Where the next page begins.
    pub(super) from: ReadyKey,
    /// The end of the messages that this search or an earlier one has read.
    read_up_to: ReadyKey,
    /// What becomes ready during the search has no earlier key.
    clock: ReadyKey,
}

/// What [`DeliveryWindow::fill`] decides.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Fill {
    /// The messages to deliver now.
    pub(super) ready: Vec<ReadyEntry>,
    /// When the next one is due.
    pub(super) next_ms: Option<u64>,
    /// The rest of the search.
    pub(super) search: Option<Search>,
}

impl DeliveryWindow {
    /// Creates a window for `size` slots. One class alone can use half of them.
    pub(super) fn new(size: usize, followers: Pool) -> Self {
        Self {
            slots: Pool::new(size),
            followers,
            delivering: BTreeMap::new(),
            queued: BTreeMap::new(),
            queued_max: size / 2,
            unsettled: BTreeMap::new(),
            waiting: BTreeMap::new(),
            held_back: BTreeSet::new(),
            from: ReadyKey::default(),
        }
    }

    /// Delivers no messages of these classes from the next search on, and those of all others.
    pub(super) fn hold_back(&mut self, classes: BTreeSet<ClassName>) {
        self.held_back = classes;
    }

    fn has_capacity(&self, lane: &Lane) -> bool {
        let (class, _) = lane;
        let pool = if self.is_busy_object(lane) {
            &self.followers
        } else {
            &self.slots
        };
        !self.held_back.contains(class) && !self.is_full(lane) && pool.check(class).is_ok()
    }

    fn is_busy_object(&self, lane: &Lane) -> bool {
        matches!(lane, (_, Receiver::Object(_))) && self.queued.contains_key(lane)
    }

    /// Whether a delivery follows another one of its object, and so needs no slot of the host.
    pub(super) fn is_following(&self, key: ReadyKey) -> bool {
        matches!(self.delivering.get(&key), Some(Stage::Following { .. }))
    }

    fn is_full(&self, lane: &Lane) -> bool {
        self.queued.get(lane) >= Some(&self.queued_max)
    }

    /// Returns the unsettled messages to deliver again now. Call it before each search.
    pub(super) fn take_retries(&mut self) -> Vec<ReadyEntry> {
        let mut ready = Vec::new();
        for (key, entry) in std::mem::take(&mut self.unsettled) {
            if self.take_slot(&entry).is_ok() {
                ready.push(entry);
            } else {
                self.unsettled.insert(key, entry);
            }
        }
        ready
    }

    /// Gives a message a slot or lets it follow, or returns the lane in which it must wait.
    fn take_slot(&mut self, entry: &ReadyEntry) -> Result<(), Lane> {
        let lane = lane_of(entry);
        if self.is_full(&lane) {
            return Err(lane);
        }
        let follows = self.is_busy_object(&lane);
        let pool = if follows {
            &self.followers
        } else {
            &self.slots
        };
        if !self.held_back.contains(&entry.class)
            && let Ok(unit) = pool.take(&entry.class)
        {
            let stage = if follows {
                Stage::Following {
                    _follower: unit,
                    object: lane,
                }
            } else {
                let object = entry.object.is_some().then_some(lane);
                Stage::Running {
                    _slot: unit,
                    object,
                }
            };
            self.set_stage(entry.key, Some(stage));
            return Ok(());
        }
        // A receiver keeps its lane. A search for its class would read its whole backlog again.
        if follows || self.waiting.contains_key(&lane) {
            return Err(lane);
        }
        Err((entry.class.clone(), Receiver::Any))
    }

    /// Begins a search. `clock_ms` is the partition's clock from before it: what becomes ready
    /// later has no earlier time.
    pub(super) fn search(&self, clock_ms: u64) -> Search {
        let clock = ReadyKey {
            at_ms: clock_ms,
            ..ReadyKey::default()
        };
        self.next_page(self.from, clock)
    }

    /// Continues a search with the messages that a lane has a slot for again, and then with those
    /// that were not read yet.
    fn next_page(&self, read_up_to: ReadyKey, clock: ReadyKey) -> Search {
        let waiting = self
            .waiting
            .iter()
            .filter(|(lane, _)| self.has_capacity(lane));
        let from = waiting
            .map(|(_, backlog)| backlog.first)
            .fold(read_up_to, ReadyKey::min);
        Search {
            from,
            read_up_to,
            clock,
        }
    }

    /// Chooses from a page of the search. `is_last` says whether no further messages are ready.
    pub(super) fn fill(
        &mut self,
        search: Search,
        page: Vec<ReadyEntry>,
        is_last: bool,
        now_ms: u64,
    ) -> Fill {
        let mut fill = Fill::default();
        let mut end = page
            .last()
            .filter(|_| !is_last)
            .map_or(LAST_KEY, |last| last.key);
        let mut passed: BTreeMap<Lane, Backlog> = BTreeMap::new();
        for entry in page {
            if entry.key.at_ms > now_ms {
                fill.next_ms = Some(entry.key.at_ms);
                end = entry.key;
                break;
            }
            if self.delivering.contains_key(&entry.key) || self.unsettled.contains_key(&entry.key) {
                continue;
            }
            match self.take_slot(&entry) {
                Ok(()) => fill.ready.push(entry),
                Err(lane) => {
                    let (first, last) = (entry.key, entry.key);
                    passed.entry(lane).or_insert(Backlog { first, last }).last = last;
                }
            }
        }
        // the page has shown what waits from its beginning to `end`
        for backlog in self.waiting.values_mut() {
            if backlog.first >= search.from {
                backlog.first = end.max(backlog.first);
            }
        }
        for (lane, backlog) in passed {
            self.add_backlog(lane, backlog);
        }
        let read_up_to = search.read_up_to.max(end);
        self.waiting
            .retain(|_, it| it.first < read_up_to && it.first <= it.last);
        if is_last || fill.next_ms.is_some() {
            self.from = read_up_to.min(search.clock).max(self.from);
        } else {
            fill.search = Some(self.next_page(read_up_to, search.clock));
        }
        fill
    }

    fn add_backlog(&mut self, lane: Lane, added: Backlog) {
        let backlog = self.waiting.entry(lane).or_insert(added);
        backlog.first = added.first.min(backlog.first);
        backlog.last = added.last.max(backlog.last);
    }

    /// Bounds the lanes of objects without a delivery, which could be as many as the messages. The
    /// messages of a further object wait in the lane of their class.
    fn merge_if_too_many(&mut self, lane: Lane) {
        if self.waiting.len() > 2 * self.queued_max
            && matches!(lane, (_, Receiver::Object(_)))
            && let Some(backlog) = self.waiting.remove(&lane)
        {
            self.add_backlog((lane.0, Receiver::Any), backlog);
        }
    }

    /// Frees the slot of a delivery that waits for `tasks_max` or for a worker.
    pub(super) fn queue(&mut self, entry: &ReadyEntry) {
        self.set_stage(entry.key, Some(Stage::Queued(lane_of(entry))));
    }

    /// Lets another delivery take the place of one that goes on. No search finds its message.
    pub(super) fn free_place(&mut self, key: ReadyKey) {
        if self.delivering.contains_key(&key) {
            self.set_stage(key, Some(Stage::Long));
        }
    }

    /// Ends a delivery.
    pub(super) fn done(&mut self, end: DeliveryEnd) {
        let key = match end {
            DeliveryEnd::Settled(key) => key,
            DeliveryEnd::Unsettled(entry) => {
                let key = entry.key;
                self.unsettled.insert(key, entry);
                key
            }
        };
        self.set_stage(key, None);
    }

    fn set_stage(&mut self, key: ReadyKey, stage: Option<Stage>) {
        if let Some(lane) = stage.as_ref().and_then(Stage::lane) {
            *self.queued.entry(lane.clone()).or_default() += 1;
        }
        let earlier = match stage {
            Some(stage) => self.delivering.insert(key, stage),
            None => self.delivering.remove(&key),
        };
        if let Some(lane) = earlier.as_ref().and_then(Stage::lane)
            && let Entry::Occupied(mut count) = self.queued.entry(lane.clone())
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                let (lane, _) = count.remove_entry();
                self.merge_if_too_many(lane);
            }
        }
    }
}

fn lane_of(entry: &ReadyEntry) -> Lane {
    let receiver = match (&entry.function, &entry.object) {
        (Some(function), _) => Receiver::Function(function.clone()),
        (None, Some(object)) => Receiver::Object(object.clone()),
        (None, None) => Receiver::Any,
    };
    (entry.class.clone(), receiver)
}

#[cfg(test)]
#[path = "delivery_window_tests.rs"]
mod tests;
