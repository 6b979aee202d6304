//! The uncommitted writes of a transaction, which its own queries must see. A query hides the
//! stored rows of these objects, and computes their rows as a scan does.

use std::collections::BTreeMap;

use bytes::Bytes;
use oprc_types::catalog::Index;
use oprc_types::id::{ClassId, ObjectId};
use oprc_types::wire::{FieldWrite, Tag};

use super::rows::{ObjectWrite, keeps_fields};
use crate::error::OdgmError;
use crate::objects::reader::Reader;
use crate::records::{Change, Head};

/// A change of one object that is not applied yet.
#[derive(Debug, Clone)]
pub struct PendingWrite {
    /// The number of the object's class.
    pub class: ClassId,
    /// The id of the object.
    pub object: String,
    /// What happens to the object as a whole.
    pub change: Change,
    /// See [`crate::Commit::writes`].
    pub writes: Vec<FieldWrite>,
    /// See [`crate::Commit::cleared`].
    pub cleared: Vec<String>,
}

impl PendingWrite {
    pub(crate) fn borrowed(&self) -> ObjectWrite<'_> {
        ObjectWrite {
            class: self.class,
            object: &self.object,
            base: Tag::default(),
            change: self.change,
            writes: &self.writes,
            cleared: &self.cleared,
        }
    }

    /// Whether a field keeps its stored value.
    pub fn keeps(&self, key: &str) -> bool {
        self.borrowed().keeps(key)
    }

    /// The value of a field that the write does not [keep](Self::keeps).
    pub fn written(&self, key: &str) -> Option<Bytes> {
        let write = self.writes.iter().rfind(|write| write.key == key)?;
        write.value.clone()
    }
}

impl ObjectWrite<'_> {
    /// Whether a field keeps its stored value.
    pub fn keeps(self, key: &str) -> bool {
        keeps_fields(self.change) && self.value(key).is_none()
    }
}

/// The uncommitted writes to the objects of one class in one partition, by object id.
pub(super) type OwnWrites = BTreeMap<String, PendingWrite>;

/// An object as a query sees it: its stored state, below the uncommitted write if there is one.
pub(super) struct QueriedObject<'a> {
    reader: Reader,
    class: ClassId,
    pub(super) id: ObjectId,
    /// `None` if the write creates the object.
    head: Option<Head>,
    write: Option<&'a PendingWrite>,
    /// Fields that have expired at this time are absent.
    now_ms: u64,
}

impl<'a> QueriedObject<'a> {
    /// `None` if the object does not exist after its uncommitted write.
    pub(super) fn read(
        reader: &Reader,
        own: &'a OwnWrites,
        class: ClassId,
        id: &str,
        now_ms: u64,
    ) -> Result<Option<Self>, OdgmError> {
        let write = own.get(id);
        let id = ObjectId::parse(id).map_err(|error| OdgmError::corrupt("an index row", error))?;
        let reader = reader.clone().pin(class, &id)?;
        let head = reader.head(class, &id)?;
        let exists = write.map_or(head.is_some(), |write| write.change != Change::Delete);
        Ok(exists.then_some(Self {
            reader,
            class,
            id,
            head,
            write,
            now_ms,
        }))
    }

    /// The committed version.
    pub(super) fn tag(&self) -> Tag {
        self.head.map_or_else(Tag::default, |head| head.tag)
    }

    /// The value of a field. `None` if it has expired.
    pub(super) fn value(&self, key: &str) -> Result<Option<Bytes>, OdgmError> {
        match self.time_left_ms([key])? {
            Some(0) => Ok(None),
            _ => self.stored_value(key),
        }
    }

    /// The value of a field, even if it has expired.
    pub(super) fn stored_value(&self, key: &str) -> Result<Option<Bytes>, OdgmError> {
        match (self.write, &self.head) {
            (Some(write), _) if !write.keeps(key) => Ok(write.written(key)),
            (_, Some(head)) => self.reader.value(self.class, &self.id, head, key),
            (_, None) => Ok(None),
        }
    }

    /// The milliseconds until the first of these fields expires. 0 if one has expired: the stored
    /// rows of the object have its old value until the field is deleted.
    pub(super) fn time_left_ms<'k>(
        &self,
        keys: impl IntoIterator<Item = &'k str>,
    ) -> Result<Option<u64>, OdgmError> {
        keys.into_iter().try_fold(None, |first, key| {
            let left_ms = self.expiry_ms(key)?;
            let left_ms = left_ms.map(|at_ms| at_ms.saturating_sub(self.now_ms));
            Ok(left_ms.into_iter().chain(first).min())
        })
    }

    /// Whether the object needs an upgrade because one of these fields is missing, whose initial
    /// values are computed. A transaction's own objects wait for its commit.
    pub(super) fn lacks_any<'k>(
        &self,
        computed: impl IntoIterator<Item = &'k str>,
    ) -> Result<bool, OdgmError> {
        for key in computed.into_iter().filter(|_| self.write.is_none()) {
            if self.value(key)?.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// When a field expires, in milliseconds since the Unix epoch.
    fn expiry_ms(&self, key: &str) -> Result<Option<u64>, OdgmError> {
        match &self.head {
            Some(head) if self.write.is_none_or(|write| write.keeps(key)) => {
                self.reader.field_time(self.class, &self.id, head, key)
            }
            _ => Ok(None),
        }
    }

    /// Whether the object needs an upgrade before `index` can tell where it belongs. A transaction
    /// upgrades each object before it writes to the object.
    pub(super) fn is_outdated_in(&self, index: &Index) -> Result<bool, OdgmError> {
        match (&self.head, self.write) {
            (Some(head), None) => self
                .reader
                .is_outdated_in(index, self.class, &self.id, head),
            _ => Ok(false),
        }
    }
}
