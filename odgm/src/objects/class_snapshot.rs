//! Reads whole objects of one class from several partitions of a group, in id order. One iterator
//! runs through each partition, so a small object costs one step and no search.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use oprc_types::id::{ClassId, ObjectId, PartitionId};

use super::reader::{AFTER_HIDDEN_RECORDS, Reader, end_of_object};
use crate::error::OdgmError;
use crate::messaging::keys::timer_totals;
use crate::records::{Head, ObjectRecord};
use crate::storage::scan::Records;
use crate::storage::state_key::StateKey;

/// The objects of a class in some partitions, at one moment. See
/// [`crate::Partition::class_snapshot`].
pub struct ClassSnapshot {
    pub(crate) partitions: Vec<PartitionSnapshot>,
    /// The ids of the objects that a transaction has locked. The transaction may have taken effect,
    /// although the snapshot lacks its change, or the whole object.
    pub undecided: Vec<String>,
}

/// The part of a [`ClassSnapshot`] in one partition.
pub(crate) struct PartitionSnapshot {
    id: PartitionId,
    class: ClassId,
    reader: Reader,
    /// Whether any object of the class has a timer.
    has_timers: bool,
}

/// An object in a [`ClassSnapshot`].
pub struct FoundObject<'s> {
    /// Its id.
    pub id: String,
    record: ObjectRecord,
    partition: &'s PartitionSnapshot,
}

impl PartitionSnapshot {
    pub(crate) fn new(id: PartitionId, class: ClassId, reader: Reader) -> Result<Self, OdgmError> {
        let timers = reader.space().message_record(&timer_totals(class, ""));
        let has_timers = reader.scan_source().prefix(timers).next_record()?.is_some();
        Ok(Self {
            id,
            class,
            reader,
            has_timers,
        })
    }
}

impl ClassSnapshot {
    /// Whether the snapshot has this partition.
    pub fn includes(&self, partition: PartitionId) -> bool {
        self.partitions.iter().any(|own| own.id == partition)
    }

    /// An object of a partition. `None` if the snapshot lacks the object or the partition.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn object(
        &self,
        partition: PartitionId,
        id: &str,
    ) -> Result<Option<FoundObject<'_>>, OdgmError> {
        let Some(partition) = self.partitions.iter().find(|own| own.id == partition) else {
            return Ok(None);
        };
        let reader = &partition.reader;
        let Some(stored) = reader.get(&reader.space().head(partition.class, id))? else {
            return Ok(None);
        };
        Ok(Some(FoundObject {
            id: id.to_owned(),
            record: ObjectRecord::decode(&stored)?,
            partition,
        }))
    }

    /// The objects whose ids follow `after`, in id order. The empty id precedes all ids. Stop at
    /// the first error.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn objects<'s>(
        &'s self,
        after: &str,
    ) -> Result<impl Iterator<Item = Result<FoundObject<'s>, OdgmError>> + use<'s>, OdgmError> {
        let cursors = self.partitions.iter().map(|it| Cursor::new(it, after));
        let mut merge = Merge {
            cursors: cursors.collect(),
            next_ids: BinaryHeap::new(),
        };
        (0..merge.cursors.len()).try_for_each(|number| merge.advance(number))?;
        Ok(merge)
    }
}

impl FoundObject<'_> {
    /// Its version and size.
    pub fn head(&self) -> Head {
        self.record.head
    }

    /// Its keys and values in key order, if the object consists of nothing else. `None` if the
    /// object is large, or if it may have expiring fields or timers.
    pub fn plain_fields(&self) -> Option<Vec<(&str, &[u8])>> {
        if !self.record.is_small() || self.partition.has_timers {
            return None;
        }
        let fields: Vec<_> = self.record.fields().collect();
        let has_hidden = fields.first().is_some_and(|it| it.0 < AFTER_HIDDEN_RECORDS);
        (!has_hidden).then_some(fields)
    }

    /// A reader of the same snapshot, for this object. `id` is its parsed id.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn reader(&self, id: &ObjectId) -> Result<Reader, OdgmError> {
        self.partition.reader.clone().pin(self.partition.class, id)
    }
}

/// A position among the objects of one partition.
struct Cursor<'s> {
    partition: &'s PartitionSnapshot,
    records: Records<'s>,
    /// The record of the object whose id is in [`Merge::next_ids`].
    record: Option<ObjectRecord>,
}

impl<'s> Cursor<'s> {
    fn new(partition: &'s PartitionSnapshot, after: &str) -> Self {
        let (class, space) = (partition.class, partition.reader.space());
        let source = partition.reader.scan_source();
        let all = source.prefix(space.objects_prefix(class, ""));
        Self {
            partition,
            records: all.starting_at(end_of_object(space, class, after)),
            record: None,
        }
    }

    /// Reads the record of the next object, and returns its id.
    fn advance(&mut self) -> Result<Option<String>, OdgmError> {
        while let Some((key, value)) = self.records.next_record()? {
            match StateKey::parse(key) {
                Some((space, StateKey::Head { class, object })) => {
                    let record = ObjectRecord::decode(value)?;
                    if !record.is_small() {
                        // A step would load the value of its first field.
                        self.records.seek(end_of_object(space, class, &object));
                    }
                    self.record = Some(record);
                    return Ok(Some(object));
                }
                // The field waits for the garbage collector.
                Some((space, StateKey::Field { class, object, .. })) => {
                    self.records.seek(end_of_object(space, class, &object));
                }
                _ => return Err(OdgmError::corrupt("a state key", "its form")),
            }
        }
        Ok(None)
    }
}

/// A k-way merge of the partitions.
struct Merge<'s> {
    cursors: Vec<Cursor<'s>>,
    /// The next id of each cursor that has one, with the number of the cursor.
    next_ids: BinaryHeap<Reverse<(String, usize)>>,
}

impl Merge<'_> {
    fn advance(&mut self, number: usize) -> Result<(), OdgmError> {
        if let Some(id) = self.cursors[number].advance()? {
            self.next_ids.push(Reverse((id, number)));
        }
        Ok(())
    }
}

impl<'s> Iterator for Merge<'s> {
    type Item = Result<FoundObject<'s>, OdgmError>;

    fn next(&mut self) -> Option<Self::Item> {
        let Reverse((id, number)) = self.next_ids.pop()?;
        let cursor = &mut self.cursors[number];
        let found = FoundObject {
            id,
            record: cursor.record.take()?,
            partition: cursor.partition,
        };
        Some(self.advance(number).map(|()| found))
    }
}
