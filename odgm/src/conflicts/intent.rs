//! Writes that are not applied yet.

use std::sync::{Arc, OnceLock};

use oprc_types::id::ClassId;
use oprc_types::wire::TurnAge;

use crate::error::OdgmError;
use crate::index::extent::Footprint;
use crate::index::own_writes::PendingWrite;
use crate::index::rows::ObjectWrite;
use crate::objects::CommittedState as _;
use crate::records::{Change, ClassIndexes, Commit};
use crate::storage::ReplicaState;

/// Reads the turn of an object lock. Returns the transaction and its change, if the lock is that of
/// a prepared transaction. The host defines this format.
pub type PreparedDecoder = fn(&[u8]) -> Option<(IntentOwner, Commit)>;

/// The run that an intent belongs to.
#[derive(Debug, Clone)]
pub struct IntentOwner {
    /// The id of its session.
    pub id: String,
    /// Decides which of two runs waits for the other run.
    pub age: TurnAge,
}

/// The state of an intent.
#[derive(Debug, Clone)]
pub enum IntentKind {
    /// The commit is queued for the log, and waits for no run.
    Submitted,
    /// Its owner checks whether the unique keys of the writes are free.
    Claim(IntentOwner),
    /// Its owner is a transaction across groups, which others may have seen as committed.
    Serialized(IntentOwner),
}

/// The writes of one commit or transaction in one group.
pub struct Intent {
    pub(super) kind: IntentKind,
    pub(super) writes: Vec<IntentWrite>,
    /// Computed at the first use, because most intents meet no session.
    footprints: OnceLock<Vec<Footprint>>,
}

/// The write to one object.
pub(crate) struct IntentWrite {
    state: Arc<ReplicaState>,
    indexes: Arc<ClassIndexes>,
    /// It has only the fields that are in `indexes`.
    write: PendingWrite,
}

impl IntentWrite {
    /// `None` if the write leaves its object as it is.
    pub(crate) fn new(
        state: &Arc<ReplicaState>,
        write: ObjectWrite<'_>,
    ) -> Result<Option<Self>, OdgmError> {
        if write.change == Change::Keep {
            return Ok(None);
        }
        let indexes = state.indexes(write.class)?;
        let is_indexed = |key: &str| {
            let mut fields = (indexes.items.iter()).flat_map(|it| it.definition.parsed_fields());
            fields.any(|field| field.key() == key)
        };
        let relevant = write.writes.iter().filter(|write| is_indexed(&write.key));
        let write = PendingWrite {
            class: write.class,
            object: write.object.to_owned(),
            change: write.change,
            writes: relevant.cloned().collect(),
            cleared: write.cleared.to_vec(),
        };
        Ok(Some(Self {
            state: state.clone(),
            indexes,
            write,
        }))
    }

    fn has_same_object(&self, other: &Self) -> bool {
        self.write.class == other.write.class && self.write.object == other.write.object
    }
}

impl Intent {
    pub(super) fn new(kind: IntentKind, writes: Vec<IntentWrite>) -> Self {
        Self {
            kind,
            writes,
            footprints: OnceLock::new(),
        }
    }

    /// The run that can still take the intent back.
    pub fn owner(&self) -> Option<&IntentOwner> {
        match &self.kind {
            IntentKind::Submitted => None,
            IntentKind::Claim(owner) | IntentKind::Serialized(owner) => Some(owner),
        }
    }

    pub(super) fn is_serialized(&self) -> bool {
        matches!(self.kind, IntentKind::Serialized(_))
    }

    pub(super) fn belongs_to(&self, session: &str) -> bool {
        self.owner().is_some_and(|owner| owner.id == session)
    }

    /// Computes what the writes touch, unless that is known. `earlier` are the intents that were
    /// published before this one.
    ///
    /// The caller holds the mutex of the table. So the rows are either computed from the state
    /// before the writes, or the write log has the footprints of their entry.
    pub(super) fn compute<'a>(
        &self,
        earlier: impl Iterator<Item = &'a Arc<Self>> + Clone,
    ) -> Result<(), OdgmError> {
        if self.footprints.get().is_some() {
            return Ok(());
        }
        let submitted = earlier.filter(|intent| matches!(intent.kind, IntentKind::Submitted));
        let mut footprints = Vec::with_capacity(2 * self.writes.len());
        for own in &self.writes {
            let PendingWrite { class, object, .. } = &own.write;
            footprints.push(Footprint::of_object(*class, object.clone()));

            let writes = submitted.clone().flat_map(|intent| &intent.writes);
            let before = writes.filter(|other| other.has_same_object(own));
            footprints.push(Footprint::of_pending_rows(
                &own.state,
                own.indexes.clone(),
                before.map(|other| other.write.borrowed()),
                own.write.borrowed(),
            )?);
        }
        self.footprints.get_or_init(|| footprints);
        Ok(())
    }

    /// What the writes touch. Empty before [`Self::compute`].
    pub(super) fn footprints(&self) -> &[Footprint] {
        self.footprints.get().map_or(&[], Vec::as_slice)
    }

    /// Whether one of the writes is to a class for which `is_read` holds.
    pub(super) fn writes_to(&self, is_read: impl Fn(ClassId) -> bool) -> bool {
        self.writes.iter().any(|own| is_read(own.write.class))
    }
}
