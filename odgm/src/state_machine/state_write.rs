//! The writes that `apply` returns, and how they are stored.

use oprc_types::id::ClassId;
use prost::Message as _;
use rocksdb::WriteBatch;

use crate::error::OdgmError;
use crate::events::StoredEvent;
use crate::idempotency::{OutcomeWrite, put_outcomes};
use crate::index::put_list_bits;
use crate::index::rows::RowWrite;
use crate::locks::{LockWrite, put_lock};
use crate::objects::apply::EntryObject;
use crate::records::{ClassUsage, NumberRecord};
use crate::storage::ReplicaState;

/// One write to a partition's state. Changes of messages are separate: see
/// [`crate::messaging::MessageTransaction`].
#[derive(Debug, PartialEq)]
pub(crate) enum StateWrite<'a> {
    /// Stores an object as the last commit of the entry has left it.
    Object(EntryObject<'a>),
    IndexRow(RowWrite<'a>),
    SetClassRevision {
        class: ClassId,
        revision: u64,
    },
    Outcome(OutcomeWrite<'a>),
    Lock(Box<LockWrite<'a>>),
    /// Appends an event to the event log, which assigns its number.
    AppendEvent(StoredEvent),
}

impl<'a> StateWrite<'a> {
    /// The event that this write appends.
    pub(crate) fn event(&self) -> Option<&StoredEvent> {
        match self {
            Self::AppendEvent(event) => Some(event),
            _ => None,
        }
    }

    fn outcome(&self) -> Option<&OutcomeWrite<'a>> {
        match self {
            Self::Outcome(write) => Some(write),
            _ => None,
        }
    }

    fn index_row(&self) -> Option<&RowWrite<'a>> {
        match self {
            Self::IndexRow(row) => Some(row),
            _ => None,
        }
    }

    /// The class whose counters this write changes, and the change.
    fn usage(&self) -> Option<(ClassId, ClassUsage)> {
        match self {
            Self::Object(object) => {
                Some((object.class, ClassUsage::of_objects(object.added_bytes())))
            }
            Self::Outcome(write) => write.usage(),
            _ => None,
        }
    }
}

/// Adds the writes that an entry makes to a partition's state to its batch, except for events. The
/// earlier entries must be written.
///
/// # Errors
/// The database cannot be read.
pub(crate) fn put_writes(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    writes: &[StateWrite<'_>],
) -> Result<(), OdgmError> {
    let space = state.space();
    for write in writes {
        match write {
            StateWrite::Object(object) => {
                object.put(state, batch);
                let record = object.record.clone();
                state.cached.stage_object(object.class, object.id, record);
            }
            StateWrite::IndexRow(row) => row.put(state, batch)?,
            StateWrite::SetClassRevision { class, revision } => {
                state.cached.begin_write().revisions.remove(class);
                let record = NumberRecord { value: *revision };
                batch.put(space.class_revision(*class), record.encode_to_vec());
            }
            StateWrite::Lock(write) => put_lock(state, batch, write),
            StateWrite::AppendEvent(_) | StateWrite::Outcome(_) => {}
        }
    }

    put_list_bits(
        state,
        batch,
        writes.iter().filter_map(StateWrite::index_row),
    )?;

    let usage = writes.iter().filter_map(StateWrite::usage);
    state.usage.put(batch, space, usage);
    put_outcomes(state, batch, writes.iter().filter_map(StateWrite::outcome))
}
