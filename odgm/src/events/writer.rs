//! Appends the events of log entries to the event log.

use oprc_types::id::ClassId;
use prost::Message as _;
use rocksdb::WriteBatch;

use super::records::{Block, Bookmark, BoundsRecord, EntryEvents, StoredEvent};
use crate::error::OdgmError;
use crate::records::NumberRecord;
use crate::storage::ReplicaState;

/// The end of a partition's event log after the last applied entry.
#[derive(Debug, PartialEq)]
pub(crate) struct EventWriter {
    bounds: BoundsRecord,
    /// The events after the last full block. This is not stored, but counted again by
    /// [`Self::open`].
    open: Block,
    /// The class of each event since [`Self::publish`].
    classes: Vec<ClassId>,
}

impl EventWriter {
    pub(crate) fn open(state: &ReplicaState) -> Result<Self, OdgmError> {
        let source = state.db().newest();
        let space = state.space();
        let bounds: BoundsRecord = source.get(&space.event_log_bounds())?.unwrap_or_default();
        let mut open = Block::after(bounds.blocks.last().map_or(0, |block| block.last));
        let mut records = source.range(space.event(open.last + 1)..space.event(u64::MAX));
        while let Some((key, value)) = records.next_record()? {
            let entry = EntryEvents::parse(key, value)?;
            open.add(entry.last, entry.events.len(), value);
        }
        Ok(Self {
            bounds,
            open,
            classes: Vec::new(),
        })
    }

    /// Adds the events of an entry to its batch, with numbers above `numbers_after`.
    pub(crate) fn append<'e>(
        &mut self,
        state: &ReplicaState,
        batch: &mut WriteBatch,
        numbers_after: u64,
        events: impl Iterator<Item = &'e StoredEvent> + Clone,
    ) {
        let count = events.clone().count();
        if count == 0 {
            return;
        }
        let bytes = events.clone().map(|event| event.encoded.len() + 8).sum();
        let mut record = Vec::with_capacity(bytes);
        let space = state.space();
        let mut last = self.open.last.max(numbers_after);
        for event in events {
            last += 1;
            event.append_to(&mut record);
            self.classes.push(event.class);
            if let Some(bookmark) = &event.bookmark {
                let key = match bookmark {
                    Bookmark::Erasure(object) => space.erasure_event(event.class, object),
                    Bookmark::GroupEnd(group) => space.group_end_event(*group),
                };
                let number = NumberRecord { value: last }.encode_to_vec();
                batch.put_cf(state.db().family_of(&key), key, number);
            }
        }

        self.open.add(last, count, &record);
        state.event_notify.announce(last);
        let key = space.event(last);
        batch.put_cf(state.db().family_of(&key), key, record);
        if self.open.is_full() {
            self.bounds.push(self.open);
            self.open = Block::after(last);
            batch.put(space.event_log_bounds(), self.bounds.encode_to_vec());
        }
    }

    /// Lets readers see the appended events once they are stored, and wakes those that wait for one
    /// of them.
    pub(crate) fn publish(&mut self, state: &ReplicaState) {
        state.event_notify.publish(self.open.last, &self.classes);
        self.classes.clear();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::id::PartitionId;
    use oprc_types::limits::EVENT_LOG_EVENTS_MAX;

    use super::*;
    use crate::testing::TestDataDir;

    #[test]
    fn log_keeps_its_limit_with_one_write_for_most_entries_and_reopens_unchanged() {
        const SKIPPED: u64 = 1 << 48;
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let event = StoredEvent {
            class: ClassId(1),
            encoded: Vec::new(),
            bookmark: None,
        };
        let entry = vec![event; 128];
        let mut writer = EventWriter::open(&state).unwrap();
        for number in 1..=EVENT_LOG_EVENTS_MAX / 128 + 4 {
            assert_eq!(writer.bounds.trimmed, 0, "skipped numbers are no events");
            let mut batch = WriteBatch::default();
            let after = if number > 1 { SKIPPED } else { 0 };
            writer.append(&state, &mut batch, after, entry.iter());
            assert_eq!(batch.len(), if number % 4 == 0 { 2 } else { 1 });
            state.db().write(batch).unwrap();
            writer.publish(&state);
            assert_eq!(writer, EventWriter::open(&state).unwrap());
        }
        assert_eq!(writer.bounds.trimmed, SKIPPED + 3 * 128);
    }
}
