//! Which of a partition's ready messages are delivered now, and where the search for more begins.
//! Pure.
//!
//! A class that has its quota of the slots does not delay the messages of others: the search passes
//! over its messages, and remembers the first one. The end of a delivery never moves a search back,
//! because it would read such a backlog again.

use std::collections::{BTreeMap, BTreeSet};

use oprc_odgm::{ReadyEntry, ReadyKey};
use oprc_types::id::ClassName;
use oprc_wasm::limits::{ClassPool, Reservation};

/// The greatest key.
const LAST_KEY: ReadyKey = ReadyKey {
    at_ms: u64::MAX,
    index: u64::MAX,
    nth: u32::MAX,
};

/// The messages of one partition that are being delivered.
#[derive(Debug)]
pub(super) struct DeliveryWindow {
    slots: ClassPool,
    /// A delivery has no slot while it waits for a durable turn.
    delivering: BTreeMap<ReadyKey, Option<Reservation>>,
    /// The messages that are still ready after their delivery, with their classes. They get slots
    /// before the other messages of their class, so their number is limited like that of its slots
    /// and blocked messages.
    unsettled: BTreeMap<ReadyKey, ClassName>,
    /// For some classes, a key that none of their waiting messages is before.
    waiting: BTreeMap<ClassName, ReadyKey>,
    /// The classes whose messages are not delivered.
    held_back: BTreeSet<ClassName>,
    /// The ready messages before this key are being delivered or `unsettled`, or their classes are
    /// in `waiting`.
    from: ReadyKey,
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
    /// Creates a window for `size` deliveries. One class alone can use half of it.
    pub(super) fn new(size: usize) -> Self {
        Self {
            slots: ClassPool::new(size),
            delivering: BTreeMap::new(),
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

    fn has_capacity(&self, class: &ClassName) -> bool {
        !self.held_back.contains(class) && self.slots.has_capacity(class)
    }

    /// Returns the unsettled messages to deliver again now. Call it before each search.
    pub(super) fn take_retries(&mut self) -> Vec<ReadyEntry> {
        let mut ready = Vec::new();
        for (key, class) in std::mem::take(&mut self.unsettled) {
            if self.take_slot(key, &class) {
                ready.push(ReadyEntry { key, class });
            } else {
                self.unsettled.insert(key, class);
            }
        }
        ready
    }

    /// Gives a message a slot. Returns `false` if it must wait.
    fn take_slot(&mut self, key: ReadyKey, class: &ClassName) -> bool {
        if self.held_back.contains(class) {
            return false;
        }
        let Ok(slot) = self.slots.take(class) else {
            return false;
        };
        self.delivering.insert(key, Some(slot));
        true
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

    /// Continues a search with the messages that a class has a slot for again, and then with those
    /// that were not read yet.
    fn next_page(&self, read_up_to: ReadyKey, clock: ReadyKey) -> Search {
        let waiting = self
            .waiting
            .iter()
            .filter(|(class, _)| self.has_capacity(class));
        let from = waiting.map(|(_, key)| *key).fold(read_up_to, ReadyKey::min);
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
        let mut passed: BTreeMap<ClassName, ReadyKey> = BTreeMap::new();
        for entry in page {
            if entry.key.at_ms > now_ms {
                fill.next_ms = Some(entry.key.at_ms);
                end = entry.key;
                break;
            }
            if self.delivering.contains_key(&entry.key) || self.unsettled.contains_key(&entry.key) {
                continue;
            }
            if self.take_slot(entry.key, &entry.class) {
                fill.ready.push(entry);
            } else {
                passed.entry(entry.class).or_insert(entry.key);
            }
        }
        // the page has shown what waits from its beginning to `end`
        for first in self
            .waiting
            .values_mut()
            .filter(|first| **first >= search.from)
        {
            *first = end.max(*first);
        }
        for (class, key) in passed {
            self.wait_from(class, key);
        }
        let read_up_to = search.read_up_to.max(end);
        self.waiting.retain(|_, first| *first < read_up_to);
        if is_last || fill.next_ms.is_some() {
            self.from = read_up_to.min(search.clock).max(self.from);
        } else {
            fill.search = Some(self.next_page(read_up_to, search.clock));
        }
        fill
    }

    fn wait_from(&mut self, class: ClassName, key: ReadyKey) {
        let first = self.waiting.entry(class).or_insert(key);
        *first = key.min(*first);
    }

    /// Frees the slot of a delivery that goes on. No search finds its message.
    pub(super) fn free_slot(&mut self, key: ReadyKey) {
        self.delivering.insert(key, None);
    }

    /// Ends a delivery.
    pub(super) fn done(&mut self, end: DeliveryEnd) {
        let key = match end {
            DeliveryEnd::Settled(key) => key,
            DeliveryEnd::Unsettled(ReadyEntry { key, class }) => {
                self.unsettled.insert(key, class);
                key
            }
        };
        self.delivering.remove(&key);
    }
}

#[cfg(test)]
#[path = "delivery_window_tests.rs"]
mod tests;
