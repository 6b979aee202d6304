//! The uncommitted writes of the runs that wait for a read or a call. The leader of an object is
//! the host that runs its method, so a query of the same session finds them there.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_odgm::PendingWrite;
use oprc_types::id::{ClassId, ObjectId, PartitionId};
use parking_lot::Mutex;

use crate::changes::write_buffer::WriteBuffer;
use crate::mailbox::commit_pipeline::SpeculativeState;
use crate::turn::snapshot::TurnSnapshot;

/// The fields that a turn or transaction has written to one object.
#[derive(Clone)]
pub(crate) struct OwnWrite {
    pub(crate) partition: PartitionId,
    class: ClassId,
    object: ObjectId,
    fields: WriteBuffer,
    /// The commits in flight that the writes build on.
    pub(crate) speculative: Option<SpeculativeState>,
}

impl OwnWrite {
    /// `None` if nothing is written.
    pub(crate) fn new(snapshot: &TurnSnapshot, fields: &WriteBuffer) -> Option<Self> {
        (fields.items() > 0 || !fields.shows_committed()).then(|| Self {
            partition: snapshot.location.partition.id(),
            class: snapshot.location.class,
            object: snapshot.object.clone(),
            fields: fields.clone(),
            speculative: snapshot.speculative.clone(),
        })
    }

    pub(crate) fn into_pending(self) -> Option<PendingWrite> {
        let change = self.fields.into_change()?;
        Some(PendingWrite {
            class: self.class,
            object: self.object.to_string(),
            change: change.change,
            writes: change.writes,
            cleared: change.cleared,
        })
    }
}

/// The writes of the waiting runs on this host, by the id of their session. The runs of one session
/// wait for each other, so there is one write for each run in a chain of calls.
#[derive(Default)]
pub(crate) struct RunningWrites(Mutex<HashMap<String, Vec<OwnWrite>>>);

/// Shows a write to its session until it is dropped.
pub(crate) struct ShownWrite {
    all: Arc<RunningWrites>,
    session: String,
    class: ClassId,
    object: ObjectId,
}

impl RunningWrites {
    pub(crate) fn show(self: &Arc<Self>, session: &str, write: OwnWrite) -> ShownWrite {
        let shown = ShownWrite {
            all: self.clone(),
            session: session.to_owned(),
            class: write.class,
            object: write.object.clone(),
        };
        let mut all = self.0.lock();
        all.entry(session.to_owned()).or_default().push(write);
        shown
    }

    /// The writes of a session to the objects of a class.
    pub(crate) fn of(&self, session: &str, class: ClassId) -> Vec<OwnWrite> {
        let all = self.0.lock();
        let writes = all.get(session).into_iter().flatten();
        writes.filter(|it| it.class == class).cloned().collect()
    }
}

impl Drop for ShownWrite {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        if let Some(writes) = all.get_mut(&self.session) {
            writes.retain(|write| (write.class, &write.object) != (self.class, &self.object));
            if writes.is_empty() {
                all.remove(&self.session);
            }
        }
    }
}
