//! Takes a snapshot of one class in several partitions of a group.

use std::iter::once;
use std::slice;
use std::sync::Arc;

use oprc_types::error::Problem;
use oprc_types::id::ClassId;
use oprc_types::wire::Consistency;

use super::handle::Partition;
use super::problems::not_leader;
use crate::objects::class_snapshot::{ClassSnapshot, PartitionSnapshot};
use crate::objects::reader::Reader;
use crate::storage::database_snapshot::DatabaseSnapshot;

impl Partition {
    /// Takes a snapshot of a class in this partition, and in those `others` that share its group.
    /// The caller must have confirmed this partition's leadership with `consistency`.
    ///
    /// # Errors
    /// `not-leader` if the confirmation no longer holds; the database cannot be read.
    pub fn class_snapshot(
        self: &Arc<Self>,
        class: ClassId,
        others: &[Arc<Self>],
        consistency: Consistency,
    ) -> Result<ClassSnapshot, Problem> {
        // Before the snapshot: a lock that has ended is then missing only if the snapshot has its
        // change, and the snapshot contains each generation.
        let before = once(self).chain(others).map(|partition| {
            let state = partition.state();
            (partition, state.space(), state.locks.of_transactions())
        });
        let before: Vec<_> = before.collect();
        let snapshot = Arc::new(DatabaseSnapshot::take(self.state().db()));

        let mut taken = ClassSnapshot {
            partitions: Vec::with_capacity(before.len()),
            undecided: Vec::new(),
        };
        for (partition, space, locks) in before {
            // After the snapshot, which may lack the state of a partition that has left.
            let confirmed = self.confirmed_states(slice::from_ref(partition), consistency);
            if confirmed.is_empty() {
                continue;
            }
            let reader = Reader::in_snapshot(snapshot.clone(), space);
            let part = PartitionSnapshot::new(partition.id(), class, reader)?;
            taken.partitions.push(part);
            let locked = locks.into_iter().filter(|(_, (of, _))| *of == class);
            taken.undecided.extend(locked.map(|(_, (_, id))| id));
        }
        if !taken.includes(self.id()) {
            return Err(not_leader(None));
        }
        Ok(taken)
    }
}
