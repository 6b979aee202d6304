//! The times at which fields expire.
//!
//! A timer deletes an expired field, but it can be late. So the time is also stored with the
//! object, and reads compare it with the clock. Its record is a hidden field: the cache, snapshots
//! and backups carry it like any other, and it goes with the object. Its key begins with a control
//! character, so no guest or client can name it, and it sorts before all fields.
//!
//! A second hidden field, the [`DueField`], has the time at the start of its key. So one timer for
//! the whole object finds the fields that are due without reading the others.

use bytes::Bytes;
use oprc_types::id::{ClassId, ObjectId};
use oprc_types::key_range::KeyRange;
use oprc_types::wire::{Field, FieldWrite};

use super::field_range::FieldRange;
use super::reader::Reader;
use crate::error::OdgmError;
use crate::records::{DUE_PREFIX, Head, TIME_PREFIX};
use crate::storage::read_meter::read_within;

/// The hexadecimal digits of the time in a [`DueField::position`].
const TIME_DIGITS: usize = 16;
/// What [`Reader::lacks_field_times`] may read. Any number of deleted times can precede the first
/// record.
const PROBE_BYTES_MAX: u64 = 4 * 1024;

/// An entry in an object's list of expiring fields, which is ordered by time and then by key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueField {
    /// When the field expires, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The key of the field.
    pub key: String,
}

impl DueField {
    /// A string that sorts like the entry.
    pub fn position(&self) -> String {
        format!("{:0TIME_DIGITS$x}{}", self.at_ms, self.key)
    }

    /// The write that adds the entry.
    pub fn insertion(&self) -> FieldWrite {
        FieldWrite {
            value: Some(Bytes::new()),
            ..self.removal()
        }
    }

    /// The write that removes the entry.
    pub fn removal(&self) -> FieldWrite {
        FieldWrite {
            key: [DUE_PREFIX, &self.position()].concat(),
            value: None,
        }
    }

    fn parse(record: &str) -> Option<Self> {
        let position = record.strip_prefix(DUE_PREFIX)?;
        let (time, key) = position.split_at_checked(TIME_DIGITS)?;
        Some(Self {
            at_ms: u64::from_str_radix(time, 16).ok()?,
            key: key.to_owned(),
        })
    }
}

/// The write that sets when a field expires, in milliseconds since the Unix epoch. `None` removes
/// the time.
pub fn time_record(key: &str, at_ms: Option<u64>) -> FieldWrite {
    FieldWrite {
        key: format!("{TIME_PREFIX}{key}"),
        value: at_ms.map(|at_ms| Bytes::copy_from_slice(&at_ms.to_be_bytes())),
    }
}

/// Whether a stored key is that of a time or of a [`DueField`], and not of a field.
pub fn is_time_record(key: &str) -> bool {
    key.starts_with(TIME_PREFIX) || key.starts_with(DUE_PREFIX)
}

/// The key of the field and its time, if `record` is a time.
pub(crate) fn parse_time_record(record: &Field) -> Option<(&str, u64)> {
    Some((
        record.key.strip_prefix(TIME_PREFIX)?,
        parse_time(&record.value)?,
    ))
}

/// The time in the value of a time record.
pub(crate) fn parse_time(value: &[u8]) -> Option<u64> {
    value.try_into().ok().map(u64::from_be_bytes)
}

/// In all methods, `head` is the object's head from the same reader, and times are milliseconds
/// since the Unix epoch. They fail if the database cannot be read.
#[expect(clippy::missing_errors_doc, reason = "it is the same for all")]
impl Reader {
    /// When a field expires. `None` if it has no time.
    pub fn field_time(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        key: &str,
    ) -> Result<Option<u64>, OdgmError> {
        // Each read of a field asks for its time, so the usual case builds no key.
        if let Some(record) = self.small(class, object, head)? {
            return Ok(record.time_of(key).and_then(parse_time));
        }
        let record = self.value(class, object, head, &[TIME_PREFIX, key].concat())?;
        Ok(record.as_deref().and_then(parse_time))
    }

    /// Whether the time of a field is over at `now_ms`.
    pub fn is_expired(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        key: &str,
        now_ms: u64,
    ) -> Result<bool, OdgmError> {
        Ok(self
            .field_time(class, object, head, key)?
            .is_some_and(|at_ms| at_ms <= now_ms))
    }

    /// Whether any field of the object has a time.
    pub fn has_field_times(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
    ) -> Result<bool, OdgmError> {
        let first = FieldRange {
            keys: &KeyRange::with_prefix(TIME_PREFIX),
            ..FieldRange::first(1, 0)
        };
        Ok(!self.records(class, object, head, first)?.0.is_empty())
    }

    /// Whether a short search proves that no field of the object has a time.
    pub fn lacks_field_times(&self, class: ClassId, object: &ObjectId, head: &Head) -> bool {
        let probe = || self.has_field_times(class, object, head);
        matches!(read_within(PROBE_BYTES_MAX, probe), Some(Ok(false)))
    }

    /// The keys that begin with `prefix` and have a time, with that time.
    pub fn field_times(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        prefix: &str,
    ) -> Result<Vec<(String, u64)>, OdgmError> {
        let all = FieldRange {
            keys: &KeyRange::with_prefix(&[TIME_PREFIX, prefix].concat()),
            ..FieldRange::first(usize::MAX, usize::MAX)
        };
        let (records, _) = self.records(class, object, head, all)?;
        let times = records.iter().filter_map(parse_time_record);
        Ok(times.map(|(key, at_ms)| (key.to_owned(), at_ms)).collect())
    }

    /// The expiring fields from the [position](DueField::position) `from` on, earliest first: at
    /// most `items`, with positions of about `bytes` in all. Also returns whether more follow.
    pub fn due_fields(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        from: &str,
        items: usize,
        bytes: usize,
    ) -> Result<(Vec<DueField>, bool), OdgmError> {
        let keys = &KeyRange::with_prefix(DUE_PREFIX).starting_at(&[DUE_PREFIX, from].concat());
        let range = FieldRange { keys, items, bytes };
        let (records, more) = self.records(class, object, head, range)?;
        let parse = |record: &Field| {
            DueField::parse(&record.key)
                .ok_or_else(|| OdgmError::corrupt("an expiring field", "its key"))
        };
        Ok((records.iter().map(parse).collect::<Result<_, _>>()?, more))
    }

    /// Like [`Self::field`], but `None` if the field has expired at `now_ms`.
    pub fn live_field(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        key: &str,
        now_ms: u64,
    ) -> Result<Option<Bytes>, OdgmError> {
        match self.value(class, object, head, key)? {
            Some(_) if self.is_expired(class, object, head, key, now_ms)? => Ok(None),
            value => Ok(value),
        }
    }

    /// Like [`Self::fields`], without those that have expired at `now_ms`. The page is empty only
    /// if no more follow.
    pub fn live_fields(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        range: FieldRange<'_>,
        now_ms: u64,
    ) -> Result<(Vec<Field>, bool), OdgmError> {
        let page = |keys: &KeyRange| self.fields(class, object, head, FieldRange { keys, ..range });
        self.live_page(class, object, head, range.keys, now_ms, page)
    }

    /// Reads a page of fields with `page`, which gets the keys that remain, and removes those
    /// that have expired at `now_ms`. Reads further pages until one has a field or is the last.
    pub fn live_page<E: From<OdgmError>>(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        keys: &KeyRange,
        now_ms: u64,
        page: impl Fn(&KeyRange) -> Result<(Vec<Field>, bool), E>,
    ) -> Result<(Vec<Field>, bool), E> {
        if !self.has_field_times(class, object, head)? {
            return page(keys);
        }
        let mut rest = keys.clone();
        loop {
            let (fields, more) = page(&rest)?;
            let mut live = Vec::with_capacity(fields.len());
            for field in fields {
                if self.is_expired(class, object, head, &field.key, now_ms)? {
                    (_, rest) = rest.split_behind(&field.key);
                } else {
                    live.push(field);
                }
            }
            if !live.is_empty() || !more {
                return Ok((live, more));
            }
        }
    }
}
