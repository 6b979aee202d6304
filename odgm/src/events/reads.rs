//! A group's event log in the state database: events are written with the entry that causes them, and read in
//! pages.

use oprc_types::limits::EVENT_PAGE_BYTES_MAX;
use oprc_types::wire::EventPage;
use prost::Message as _;
use rocksdb::WriteBatch;
use tokio::sync::watch;

use super::apply::{
    BlockRecord, BoundsRecord, EVENT_LOG_LIMITS, LogChange, append, class_of, decode,
};
use super::notify::EventWaiter;
use crate::error::OdgmError;
use crate::state_machine::StateWrite;
use crate::storage::group_state::{GroupState, get};
use crate::storage::read_meter;
use crate::storage::state_db::{StateIterator, scan_through};
use crate::storage::state_key::StateKey;

/// Events that one page examines at most, including those that the filter rejects.
pub(crate) const PAGE_STEPS_MAX: usize = 2_048;

/// Selects events of a partition.
#[derive(Debug, Clone, Copy)]
pub struct EventFilter<'a> {
    /// The class of the objects; `None` for all classes.
    pub class: Option<u64>,
    /// The beginning of the objects' ids; empty for all objects.
    pub prefix: &'a str,
    /// Select only the object whose id is equal to `prefix`.
    pub exact: bool,
}

impl EventFilter<'_> {
    fn matches_object(&self, object: &str) -> bool {
        if self.exact {
            object == self.prefix
        } else {
            object.starts_with(self.prefix)
        }
    }
}

impl GroupState {
    /// The first and the last event of the stored log, and its size.
    pub(crate) fn event_bounds(&self) -> Result<BoundsRecord, OdgmError> {
        let stored = get::<BoundsRecord>(
            &self.db,
            &self.space().event_log_bounds(),
            "the event log's bounds",
        )?;
        Ok(stored.unwrap_or_default())
    }

    /// Adds an entry's events to the batch with its other writes, with numbers above `numbers_after`. `bounds` are
    /// those after the previous entry, and are updated. Returns the class of each event.
    pub(crate) fn append_events(
        &self,
        batch: &mut WriteBatch,
        bounds: &mut BoundsRecord,
        numbers_after: u64,
        writes: &[StateWrite<'_>],
    ) -> Result<Vec<u64>, OdgmError> {
        let events = writes.iter().filter_map(|write| match write {
            StateWrite::AppendEvent(event) => Some(&**event),
            _ => None,
        });
        let classes = events.clone().map(|event| event.class).collect();
        let space = self.space();
        let stored =
            |after| get::<BlockRecord>(&self.db, &space.event_block(after), "a block of events");
        let changes = append(bounds, EVENT_LOG_LIMITS, numbers_after, events, stored)?;
        if changes.is_empty() {
            return Ok(classes);
        }
        for change in changes {
            match change {
                LogChange::PutEvent { seq, event } => batch.put(space.event(seq), event.to_bytes()),
                LogChange::DeleteEvent { seq } => batch.delete(space.event(seq)),
                LogChange::PutBlock { after, block } => {
                    batch.put(space.event_block(after), block.encode_to_vec());
                }
                LogChange::DeleteBlock { after } => batch.delete(space.event_block(after)),
            }
        }
        batch.put(space.event_log_bounds(), bounds.encode_to_vec());
        Ok(classes)
    }

    /// Lets readers see the events up to number `last`, and wakes those that wait for one of them. Called after
    /// the events are written. `classes` has the class of each new event; it is empty if they are unknown.
    pub(crate) fn publish_events(&self, last: u64, classes: &[u64]) {
        self.event_notify.publish(last, classes);
    }

    /// Follows the number of the newest event.
    pub(crate) fn follow_events(&self) -> watch::Receiver<u64> {
        self.event_notify.follow()
    }

    /// Begins to wait for the next event of `class`.
    pub(crate) fn event_waiter(&self, class: u64) -> EventWaiter<'_> {
        self.event_notify.waiter(class)
    }

    /// Returns a page of the events after number `after` that match the filter, oldest first.
    ///
    /// If old events were deleted, or a recovery may have lost some, the page's `gap` is the number of the last one that is
    /// missing. It begins with the gap then.
    pub(crate) fn read_events(
        &self,
        filter: EventFilter<'_>,
        after: u64,
    ) -> Result<EventPage, OdgmError> {
        let last = self.event_notify.newest();
        let mut page = EventPage {
            read_up_to: after,
            ..EventPage::default()
        };
        if after >= last {
            return Ok(page);
        }
        let mut steps = 0;
        let mut bytes = 0;
        let mut stored = self.scan_events(after + 1, last);
        while let Some((key, value)) = stored.item() {
            let Some((_, StateKey::Event { seq })) = StateKey::parse(key) else {
                return Err(OdgmError::corrupt("an event", "its key"));
            };
            read_meter::check()?;
            read_meter::count(value.len());
            if seq != page.read_up_to + 1 {
                if steps > 0 {
                    page.more = true;
                    return Ok(page);
                }
                page.gap = Some(seq - 1);
                page.read_up_to = seq - 1;
            }
            if filter
                .class
                .is_none_or(|class| class_of(value) == Some(class))
            {
                let event = decode(seq, value)?;
                if filter.matches_object(&event.object) {
                    bytes += value.len();
                    if bytes > EVENT_PAGE_BYTES_MAX && !page.items.is_empty() {
                        page.more = true;
                        return Ok(page);
                    }
                    page.items.push(event);
                }
            }
            page.read_up_to = seq;
            steps += 1;
            if steps == PAGE_STEPS_MAX {
                page.more = seq < last;
                return Ok(page);
            }
            stored.next();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the events"))?;
        if page.read_up_to < last {
            page.gap = Some(last); // all events up to `last` were deleted
            page.read_up_to = last;
        }
        Ok(page)
    }

    /// The stored events from `first` to `last`. Newer ones belong to the next page.
    fn scan_events(&self, first: u64, last: u64) -> StateIterator<'_> {
        let space = self.space();
        let mut stored = self.db.records(scan_through(space.event(last)));
        stored.seek(space.event(first));
        stored
    }
}
