//! The uncommitted writes of a transaction, which its own queries must see. A query hides the
//! stored rows of these objects, and computes their rows as a scan does.

use std::collections::BTreeMap;

use bytes::Bytes;
use oprc_types::catalog::{Index, STATE_VERSION_FIELD};
use oprc_types::id::{ClassId, ObjectId};
use oprc_types::indexes::ComputedPath;
use oprc_types::wire::{FieldWrite, Tag};

use super::outdated_rows::{is_outdated, version_in};
use super::rows::{ObjectWrite, keeps_fields};
use crate::error::OdgmError;
use crate::objects::field_times::parse_time;
use crate::objects::reader::Reader;
use crate::records::{Change, ObjectRecord, TIME_PREFIX};
use crate::storage::read_meter;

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
    /// Reads the fields of a large object.
    pub(super) reader: &'a Reader,
    pub(super) class: ClassId,
    pub(super) id: &'a str,
    /// `None` if the write creates the object.
    pub(super) record: Option<ObjectRecord>,
    pub(super) write: Option<&'a PendingWrite>,
    /// Fields that have expired at this time are absent.
    pub(super) now_ms: u64,
}

impl QueriedObject<'_> {
    /// The parsed id.
    pub(super) fn id(&self) -> Result<ObjectId, OdgmError> {
        ObjectId::parse(self.id).map_err(|error| OdgmError::corrupt("an index row", error))
    }

    /// The committed version.
    pub(super) fn tag(&self) -> Tag {
        let record = self.record.as_ref();
        record.map_or_else(Tag::default, |record| record.head.tag)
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
        match self.write {
            Some(write) if !write.keeps(key) => Ok(write.written(key)),
            _ => self.committed_value(key),
        }
    }

    fn committed_value(&self, key: &str) -> Result<Option<Bytes>, OdgmError> {
        let Some(record) = &self.record else {
            return Ok(None);
        };
        if record.is_small() {
            read_meter::check()?;
            let value = record.field(key).map(|it| record.encoded().slice_ref(it));
            read_meter::count(key.len() + value.as_ref().map_or(0, Bytes::len));
            return Ok(value);
        }
        let (space, generation) = (self.reader.space(), record.head.field_generation);
        let key = space.field(self.class, self.id, generation, key);
        Ok(self.reader.get(&key)?.map(|it| Bytes::copy_from_slice(&it)))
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

    /// Whether the object needs an upgrade because one of these computed values is missing. A
    /// transaction's own objects wait for its commit.
    pub(super) fn lacks_any<'k>(
        &self,
        computed: impl IntoIterator<Item = ComputedPath<'k>>,
    ) -> Result<bool, OdgmError> {
        for path in computed.into_iter().filter(|_| self.write.is_none()) {
            if path.is_missing_in(self.value(path.key)?.as_deref()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// When a field expires, in milliseconds since the Unix epoch.
    fn expiry_ms(&self, key: &str) -> Result<Option<u64>, OdgmError> {
        match &self.record {
            _ if self.write.is_some_and(|write| !write.keeps(key)) => Ok(None),
            Some(record) if record.is_small() => Ok(record.time_of(key).and_then(parse_time)),
            _ => {
                let time = self.committed_value(&[TIME_PREFIX, key].concat())?;
                Ok(time.as_deref().and_then(parse_time))
            }
        }
    }

    /// Whether the object needs an upgrade before `index` can tell where it belongs. A transaction
    /// upgrades each object before it writes to the object.
    pub(super) fn is_outdated_in(&self, index: &Index) -> Result<bool, OdgmError> {
        if index.state_version == 0 || self.record.is_none() || self.write.is_some() {
            return Ok(false);
        }
        let version = self.committed_value(STATE_VERSION_FIELD)?;
        Ok(is_outdated(version_in(version.as_deref()), index))
    }
}
