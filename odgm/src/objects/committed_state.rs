//! What `apply` reads from a partition's state.

use std::sync::Arc;

use oprc_types::id::ClassId;

use crate::error::OdgmError;
use crate::idempotency::read_outcome;
use crate::records::{ClassIndexes, Head, ObjectRecord, StoredOutcome};
use crate::storage::ReplicaState;

/// The state of a partition after the previous log entry.
pub(crate) trait CommittedState {
    /// The record of an object; `None` if the object does not exist.
    fn object(&self, class: ClassId, object: &str) -> Result<Option<ObjectRecord>, OdgmError>;

    /// An object's version and the place of its fields; `None` if the object does not exist.
    fn head(&self, class: ClassId, object: &str) -> Result<Option<Head>, OdgmError> {
        Ok(self.object(class, object)?.map(|record| record.head))
    }

    /// Passes the value of a field to `read`, without a copy; `None` if the object does not have it
    /// in this field generation.
    fn read_field<R>(
        &self,
        class: ClassId,
        object: &str,
        field_generation: u64,
        key: &str,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, OdgmError>;

    /// Size of a field's value; 0 if the object does not have it.
    fn field_bytes(
        &self,
        class: ClassId,
        object: &str,
        head: Head,
        key: &str,
    ) -> Result<usize, OdgmError> {
        let bytes = |value: Option<&[u8]>| value.map_or(0, <[u8]>::len);
        self.read_field(class, object, head.field_generation, key, bytes)
    }

    /// The indexes of a class.
    fn indexes(&self, class: ClassId) -> Result<Arc<ClassIndexes>, OdgmError>;

    /// The highest revision of the class that a commit was applied for; 0 if there was none.
    fn class_revision(&self, class: ClassId) -> Result<u64, OdgmError>;

    /// The stored outcome of a call that took effect before.
    fn stored_outcome(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError>;
}

impl CommittedState for ReplicaState {
    fn object(&self, class: ClassId, object: &str) -> Result<Option<ObjectRecord>, OdgmError> {
        self.cached.object(class, object, || {
            let key = self.space().head(class, object);
            let stored = self.db.newest().get_bytes(&key)?;
            stored.as_deref().map(ObjectRecord::decode).transpose()
        })
    }

    fn read_field<R>(
        &self,
        class: ClassId,
        object: &str,
        field_generation: u64,
        key: &str,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, OdgmError> {
        if let Some(record) = self.object(class, object)?
            && record.has_fields_of(field_generation)
        {
            return Ok(read(record.field(key)));
        }
        let key = self.space().field(class, object, field_generation, key);
        Ok(read(self.db.newest().get_bytes(&key)?.as_deref()))
    }

    fn indexes(&self, class: ClassId) -> Result<Arc<ClassIndexes>, OdgmError> {
        let load = || {
            let indexes = self.db.newest().get(&self.space().class_indexes(class))?;
            Ok(Arc::new(indexes.unwrap_or_default()))
        };
        self.cached.record(|all| &mut all.indexes, class, load)
    }

    fn class_revision(&self, class: ClassId) -> Result<u64, OdgmError> {
        let load = || self.db.newest().number(&self.space().class_revision(class));
        self.cached.record(|all| &mut all.revisions, class, load)
    }

    fn stored_outcome(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        read_outcome(self, class, object, invocation)
    }
}
