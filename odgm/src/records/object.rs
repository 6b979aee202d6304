//! The record of an object: its head and, while the object is small, all its fields.
//!
//! ```text
//! large:  head
//! small:  head, 0x22, length of the rest,
//!         (length of key, length of value, key, value) for each field in key order
//! ```
//!
//! Each length has two bytes. To Protocol Buffers, everything after the head is one unknown field
//! with the number 4. So both forms can be decoded as a [`Head`], and fields are found without
//! decoding or allocating.

use std::iter::from_fn;

use bytes::Bytes;
use oprc_types::key_range::collection_of;
use oprc_types::wire::FieldWrite;
use prost::Message as _;

use super::commit::Head;
use super::damaged_value::stored_value;
use crate::error::OdgmError;

/// An object becomes large when [`Head::bytes`] or its record exceeds this. Each commit writes a
/// small object as a whole, so this bounds the cost of a small change. This number is part of the
/// log's meaning.
pub(crate) const SMALL_BYTES_MAX: usize = 4 * 1024;
/// The hidden fields that list the expiring fields in the order of their times begin with this.
/// Needs `Feature::ValueExpiry`.
pub(crate) const DUE_PREFIX: &str = "\0";
/// The hidden field with the time at which a field expires has this before the key of that field.
pub(crate) const TIME_PREFIX: &str = "\u{1}";
/// The hidden field with the [`CollectionSize`] of a collection has this before its name.
pub(crate) const SIZE_PREFIX: &str = "\u{2}";
/// Field 4 of Protocol Buffers, with a length.
const FIELDS_TAG: u8 = 0x22;
/// The tag and the length before the fields.
const HEADER_BYTES: usize = 3;
/// A new record has this much spare memory, so that a value can grow a little without another
/// allocation.
const SPARE_BYTES: usize = 32;

/// The size of a collection in a large object.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct CollectionSize {
    #[prost(uint64, tag = "1")]
    pub(crate) entries: u64,
    /// The size of their keys and values.
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
    /// A commit has assumed what an entry was like, instead of reading it. That lasts until the
    /// collection is cleared.
    #[prost(bool, tag = "3")]
    pub(crate) is_estimated: bool,
}

impl CollectionSize {
    /// Counts a write, by the sizes of the entry's old and new value.
    pub(crate) fn replace(&mut self, key: &str, old: Option<usize>, new: Option<usize>) {
        if let Some(bytes) = new {
            self.entries += 1;
            self.bytes += (key.len() + bytes) as u64;
        }
        if let Some(bytes) = old {
            self.entries = self.entries.saturating_sub(1);
            self.bytes = self.bytes.saturating_sub((key.len() + bytes) as u64);
        }
    }
}

/// Whether the field with this key is an entry of one of these collections.
pub(crate) fn is_entry_of(collections: &[impl AsRef<str>], key: &str) -> bool {
    let has_key = |name: &str| collection_of(key) == Some(name);
    collections.iter().map(AsRef::as_ref).any(has_key)
}

/// The stored record of an object. Clones share its memory.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ObjectRecord {
    pub(crate) head: Head,
    encoded: Bytes,
    /// Where the fields begin in `encoded`. Beyond its end if the object is large.
    fields_at: usize,
}

impl ObjectRecord {
    /// The record of an object whose fields have records of their own.
    pub(crate) fn large(head: Head) -> Self {
        Self::new(head, head.encode_to_vec().into())
    }

    /// The record of an object that has the fields of `kept`, changed by `writes`. `None` if the
    /// object is large then.
    pub(crate) fn small(head: Head, kept: Option<&Self>, writes: &[FieldWrite]) -> Option<Self> {
        if head.bytes > SMALL_BYTES_MAX as u64 {
            return None;
        }
        let kept = kept.map_or(Some(&[][..]), Self::packed)?;
        let start = head.encoded_len() + HEADER_BYTES;
        let mut encoded = Vec::with_capacity(start + kept.len() + SPARE_BYTES);
        head.encode(&mut encoded).ok()?;
        encoded.resize(start, FIELDS_TAG);
        encoded.extend_from_slice(kept);
        for write in writes {
            write_field(&mut encoded, start, write)?;
        }
        // A varint that always has two bytes, because its place was reserved before the length was
        // known.
        let length = encoded.len() - start;
        encoded[start - 2..start].copy_from_slice(&[length as u8 | 0x80, (length >> 7) as u8]);
        encoded.shrink_to(encoded.len() + 2 * SPARE_BYTES); // The cache counts the length.
        Some(Self::new(head, encoded.into()))
    }

    /// The record without the entries of these collections. Its head stays the same.
    pub(crate) fn without(self, collections: &[String]) -> Self {
        if collections.is_empty() || !self.is_small() {
            return self;
        }
        let deletions: Vec<_> = self
            .fields()
            .filter(|(key, _)| is_entry_of(collections, key))
            .map(|(key, _)| FieldWrite {
                key: key.to_owned(),
                value: None,
            })
            .collect();
        Self::small(self.head, Some(&self), &deletions).unwrap_or(self)
    }

    /// Reads a stored record. Fails if it is damaged.
    pub(crate) fn decode(stored: &[u8]) -> Result<Self, OdgmError> {
        let head = Head::decode(stored).map_err(|error| OdgmError::corrupt("an object", error))?;
        let record = Self::new(head, Bytes::copy_from_slice(stored));
        let mut rest = record.packed().unwrap_or_default();
        while !rest.is_empty() {
            take_field(&mut rest).ok_or_else(|| OdgmError::corrupt("an object", "its fields"))?;
        }
        Ok(record)
    }

    fn new(head: Head, encoded: Bytes) -> Self {
        Self {
            head,
            encoded,
            fields_at: head.encoded_len() + HEADER_BYTES,
        }
    }

    /// The record as it is stored. The values of its fields are slices of this.
    pub(crate) fn encoded(&self) -> &Bytes {
        &self.encoded
    }

    /// Whether the record contains the object's fields.
    pub(crate) fn is_small(&self) -> bool {
        self.packed().is_some()
    }

    /// Whether the record contains the fields of this generation.
    pub(crate) fn has_fields_of(&self, field_generation: u64) -> bool {
        self.is_small() && self.head.field_generation == field_generation
    }

    /// The keys and values in the record, in key order. There are none if the object is large.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let mut rest = self.packed().unwrap_or_default();
        from_fn(move || take_field(&mut rest))
    }

    /// The value of one of [`Self::fields`].
    pub(crate) fn field(&self, key: &str) -> Option<&[u8]> {
        let mut fields = self.raw_fields();
        fields.find_map(|(other, value)| (other == key.as_bytes()).then_some(value))
    }

    /// The value of the hidden field with the time at which the field `key` expires.
    pub(crate) fn time_of(&self, key: &str) -> Option<&[u8]> {
        let (prefix, key) = (TIME_PREFIX.as_bytes(), key.as_bytes());
        let fields = self.raw_fields();
        let mut hidden = fields.take_while(|(other, _)| other.first() <= prefix.first());
        hidden.find_map(|(other, time)| (other.strip_prefix(prefix)? == key).then_some(time))
    }

    /// Like [`Self::fields`], without the check that each key is UTF-8.
    fn raw_fields(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = self.packed().unwrap_or_default();
        from_fn(move || take_raw_field(&mut rest))
    }

    fn packed(&self) -> Option<&[u8]> {
        self.encoded.get(self.fields_at..)
    }
}

/// Sets or deletes one of the fields, which begin at `start`. `None` if the record has no space for
/// it.
fn write_field(encoded: &mut Vec<u8>, mut start: usize, write: &FieldWrite) -> Option<()> {
    let key = write.key.as_str();
    let mut rest = &encoded[start..];
    let mut end = start;
    while let Some((other, _)) = take_field(&mut rest).filter(|(other, _)| *other <= key) {
        end = encoded.len() - rest.len();
        if other < key {
            start = end;
        }
    }
    encoded.drain(start..end);
    let following = encoded.len() - start;
    if let Some(value) = &write.value {
        encoded.extend(u16::try_from(key.len()).ok()?.to_be_bytes());
        encoded.extend(u16::try_from(value.len()).ok()?.to_be_bytes());
        encoded.extend_from_slice(key.as_bytes());
        encoded.extend_from_slice(&stored_value(value));
        encoded[start..].rotate_left(following);
    }
    (encoded.len() <= SMALL_BYTES_MAX).then_some(())
}

/// Removes the first field. `None` at the end, or if it is damaged.
fn take_field<'r>(rest: &mut &'r [u8]) -> Option<(&'r str, &'r [u8])> {
    let (key, value) = take_raw_field(rest)?;
    Some((str::from_utf8(key).ok()?, value))
}

fn take_raw_field<'r>(rest: &mut &'r [u8]) -> Option<(&'r [u8], &'r [u8])> {
    let lengths = rest.split_off(..4)?;
    let length = |at: usize| usize::from(u16::from_be_bytes([lengths[at], lengths[at + 1]]));
    let key = rest.split_off(..length(0))?;
    Some((key, rest.split_off(..length(2))?))
}
