//! Compares the event log with a list of events: numbers have no gaps, old events are deleted at the limits,
//! and the result does not depend on how events are grouped into entries.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use oprc_types::wire::{Event, Tag};
use proptest::prelude::*;

use super::log::EventLogLimits;
use super::*;

const SMALL: EventLogLimits = EventLogLimits {
    events_max: 20,
    bytes_max: 2_000,
    block_events: 4,
    block_bytes: 300,
};

/// A stored event log.
#[derive(Default)]
struct Model {
    bounds: BoundsRecord,
    events: BTreeMap<u64, u64>,
    blocks: BTreeMap<u64, BlockRecord>,
}

fn event(bytes: usize) -> StoredEvent {
    let event = Event {
        object: "x".repeat(bytes),
        tag: Tag::default(),
        ..Event::default()
    };
    StoredEvent { class: 1, event }
}

impl Model {
    /// Appends the events of one entry, given by their sizes. Returns the number of changes.
    fn append(&mut self, sizes: &[usize]) -> usize {
        self.append_after(0, sizes)
    }

    /// The same, with numbers above `numbers_after`.
    fn append_after(&mut self, numbers_after: u64, sizes: &[usize]) -> usize {
        let events: Vec<StoredEvent> = sizes.iter().map(|size| event(*size)).collect();
        let mut bounds = self.bounds;
        let stored = |after: u64| Ok(self.blocks.get(&after).copied());
        let changes = append(&mut bounds, SMALL, numbers_after, events.iter(), stored).unwrap();
        let count = changes.len();
        for change in changes {
            match change {
                LogChange::PutEvent { seq, event } => {
                    assert!(
                        self.events.insert(seq, event.stored_bytes()).is_none(),
                        "{seq} is new"
                    );
                }
                LogChange::DeleteEvent { seq } => {
                    assert!(self.events.remove(&seq).is_some(), "{seq} exists");
                }
                LogChange::PutBlock { after, block } => {
                    assert!(self.blocks.insert(after, block).is_none());
                }
                LogChange::DeleteBlock { after } => assert!(self.blocks.remove(&after).is_some()),
            }
        }
        self.bounds = bounds;
        count
    }

    fn check(&self) {
        let numbers: Vec<u64> = self.events.keys().copied().collect();
        if self.bounds.skipped == 0 {
            let expected: Vec<u64> = (self.bounds.trimmed + 1..=self.bounds.last).collect();
            assert_eq!(numbers, expected, "there are no gaps");
        }
        assert_eq!(
            self.bounds.last - self.bounds.trimmed - self.bounds.skipped,
            numbers.len() as u64
        );
        assert_eq!(self.events.values().sum::<u64>(), self.bounds.bytes);
        // The full blocks and the open one together cover the log.
        let mut after = self.bounds.trimmed;
        while after < self.bounds.open_after {
            after = self.blocks[&after].last;
        }
        assert_eq!(after, self.bounds.open_after);
        let open: u64 = self.events.range(after + 1..).map(|(_, bytes)| bytes).sum();
        assert_eq!(open, self.bounds.open_bytes);
    }
}

#[test]
fn oldest_block_is_deleted_past_the_limits() {
    let mut log = Model::default();
    for _ in 0..20 {
        log.append(&[1]);
    }
    assert_eq!(
        (log.bounds.last, log.bounds.trimmed, log.blocks.len()),
        (20, 0, 5)
    );
    log.append(&[1]);
    assert_eq!(
        (log.bounds.last, log.bounds.trimmed, log.blocks.len()),
        (21, 4, 4),
        "one past it"
    );
    log.check();
    // Each of these events is larger than a block.
    for _ in 0..3 {
        log.append(&[600]);
    }
    log.check();
    assert_eq!(log.bounds.last, 24);
    assert!(log.bounds.bytes <= SMALL.bytes_max && log.events.contains_key(&24));
}

#[test]
fn event_larger_than_the_log_is_deleted_at_once() {
    let mut log = Model::default();
    log.append(&[5_000]);
    log.check();
    assert!(log.events.is_empty(), "readers see a gap");
    log.append(&[1]);
    log.check();
    assert_eq!(log.events.keys().copied().collect::<Vec<_>>(), [2]);
}

#[test]
fn numbers_that_a_recovery_skips_are_no_events() {
    let mut log = Model::default();
    for _ in 0..6 {
        log.append(&[1]);
    }
    // Far more numbers than could be deleted one by one.
    let skipped = 1 << 48;
    log.append_after(skipped, &[1, 1]);
    log.check();
    let numbers: Vec<u64> = log.events.keys().copied().collect();
    assert_eq!(numbers, [1, 2, 3, 4, 5, 6, skipped + 1, skipped + 2]);
    log.append_after(2 * skipped, &[1]);
    log.check();
    assert_eq!(log.bounds.last, 2 * skipped + 1);
    for _ in 0..40 {
        log.append_after(2 * skipped, &[1]);
        log.check();
    }
    assert!(
        log.bounds.trimmed > 2 * skipped,
        "old events and the skipped numbers are deleted"
    );
    assert_eq!(log.bounds.skipped, 0);
}

proptest! {
    #[test]
    fn log_has_no_gaps_and_keeps_its_limits(
        entries in proptest::collection::vec(proptest::collection::vec(0_usize..400, 0..12), 0..60),
    ) {
        let mut log = Model::default();
        let mut all = 0;
        for entry in &entries {
            let blocks = log.blocks.len();
            let changes = log.append(entry);
            all += entry.len() as u64;
            log.check();
            prop_assert_eq!(log.bounds.last, all);
            // The work of an entry is limited by the events that it adds.
            let closed = entry.len() + 1;
            prop_assert!(changes <= 2 * entry.len() + (2 * closed + 1) * (SMALL.block_events as usize + 1));
            // The log exceeds its limit by at most one block and the events of the last entry.
            let most = SMALL.events_max + SMALL.block_events + entry.len() as u64;
            prop_assert!(log.bounds.last - log.bounds.trimmed <= most, "{} blocks before", blocks);
        }
        // Further entries bring it back within its limits.
        for _ in 0..40 {
            log.append(&[1]);
        }
        prop_assert!(log.bounds.last - log.bounds.trimmed <= SMALL.events_max + SMALL.block_events);
        prop_assert!(log.bounds.bytes <= SMALL.bytes_max + SMALL.block_bytes + 500);
    }

    #[test]
    fn numbers_do_not_depend_on_the_grouping_into_entries(sizes in proptest::collection::vec(0_usize..300, 1..40)) {
        let mut one = Model::default();
        let mut many = Model::default();
        one.append(&sizes);
        for size in &sizes {
            many.append(&[*size]);
        }
        prop_assert_eq!(one.bounds.last, many.bounds.last);
        let newest = (one.bounds.last, one.events.get(&one.bounds.last).copied());
        prop_assert!(newest.1.is_none() || many.events.get(&newest.0).is_none_or(|bytes| Some(*bytes) == newest.1));
    }
}
