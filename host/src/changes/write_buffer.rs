//! The fields that a turn has written so far. Reads see them above the committed fields. Pure:
//! committed fields come in as values.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use oprc_odgm::Change;
use oprc_types::catalog::ClassLimits;
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::key_range::{KeyRange, collection_of};
use oprc_types::limits::{CLEARED_COLLECTIONS_MAX, FIELD_VALUE_BYTES_MAX, PAGE_BYTES_MAX};
use oprc_types::wire::{Field, FieldWrite};

use crate::problems::check_limit;

/// The fields that a turn has written so far.
#[derive(Debug, Default, Clone)]
pub(crate) struct WriteBuffer {
    /// The turn deleted the object: no committed field is visible.
    cleared: bool,
    /// The collections whose committed entries the turn has deleted.
    cleared_collections: BTreeSet<String>,
    /// The last write of each field. `None` deletes it.
    writes: BTreeMap<FieldKey, Option<Bytes>>,
    /// Size of keys and values in `writes`.
    bytes: usize,
}

/// A field as buffered writes leave it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// It was written or deleted.
    Buffered(Option<Bytes>),
    /// The committed value counts.
    NotBuffered,
}

/// What happens to an object.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ObjectChange {
    pub(crate) change: Change,
    pub(crate) writes: Vec<FieldWrite>,
    /// The collections that are cleared before the writes.
    pub(crate) cleared: Vec<String>,
}

impl ObjectChange {
    /// The object stays as it is.
    pub(crate) fn none() -> Self {
        Self::new(Change::Keep, Vec::new())
    }

    /// A change that clears no collection.
    pub(crate) fn new(change: Change, writes: Vec<FieldWrite>) -> Self {
        Self {
            change,
            writes,
            cleared: Vec::new(),
        }
    }
}

impl WriteBuffer {
    /// Their size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of written and deleted fields, and of cleared collections.
    pub(crate) fn items(&self) -> usize {
        self.writes.len() + self.cleared_collections.len()
    }

    /// Writes of earlier commits. They are within their limits.
    pub(crate) fn of(writes: BTreeMap<FieldKey, Option<Bytes>>) -> Self {
        Self {
            writes,
            ..Self::default()
        }
    }

    /// Looks up a field.
    pub(crate) fn get(&self, key: &FieldKey) -> Lookup {
        match self.writes.get(key) {
            Some(value) => Lookup::Buffered(value.clone()),
            None if self.hides(key.as_str()) => Lookup::Buffered(None),
            None => Lookup::NotBuffered,
        }
    }

    /// Sets a field.
    ///
    /// # Errors
    /// `payload-too-large` for a value of more than 1 MiB; `write-limit` above the class's
    /// `write_keys` or `write_kib`. The buffer is unchanged then.
    pub(crate) fn set(
        &mut self,
        key: FieldKey,
        value: Bytes,
        limits: &ClassLimits,
    ) -> Result<(), Problem> {
        check_value(key.as_str(), &value)?;
        self.put(key, Some(value), limits)
    }

    /// Deletes a field. The caller has checked that it exists.
    ///
    /// # Errors
    /// `write-limit` above the class's `write_keys` or `write_kib`.
    pub(crate) fn delete(&mut self, key: FieldKey, limits: &ClassLimits) -> Result<(), Problem> {
        if self.hides(key.as_str()) {
            self.forget(&key);
            return Ok(());
        }
        self.put(key, None, limits)
    }

    /// Deletes the entries of a collection. `is_stored` says whether it has committed ones.
    ///
    /// # Errors
    /// `write-limit` if the turn clears too many collections.
    pub(crate) fn clear_collection(&mut self, name: &str, is_stored: bool) -> Result<(), Problem> {
        if is_stored && self.shows_collection(name) {
            if self.cleared_collections.len() == CLEARED_COLLECTIONS_MAX {
                let detail =
                    format!("the turn clears more than {CLEARED_COLLECTIONS_MAX} collections");
                return Err(Problem::new(Code::WriteLimit, detail).hint("clear fewer at once"));
            }
            self.cleared_collections.insert(name.to_owned());
        }

        let entries = KeyRange::of_collection(name);
        let written: Vec<_> = self
            .writes_in(&entries)
            .map(|(key, _)| key.clone())
            .collect();
        for key in &written {
            self.forget(key);
        }
        Ok(())
    }

    /// Drops the write of a field.
    fn forget(&mut self, key: &FieldKey) {
        if let Some(value) = self.writes.remove(key) {
            self.bytes -= key.as_str().len() + value.map_or(0, |value| value.len());
        }
    }

    fn put(
        &mut self,
        key: FieldKey,
        value: Option<Bytes>,
        limits: &ClassLimits,
    ) -> Result<(), Problem> {
        let size =
            |value: &Option<Bytes>| key.as_str().len() + value.as_ref().map_or(0, Bytes::len);
        let old = self.writes.get(&key);
        let keys = self.writes.len() + usize::from(old.is_none());
        let bytes = self.bytes - old.map_or(0, size) + size(&value);

        let excess = |max| format!("the turn writes more than write_keys = {max} fields");
        check_limit(keys, limits.write_keys, excess, "write less")?;
        let excess = |max| format!("the turn writes more than write_kib = {max} KiB");
        check_limit(bytes.div_ceil(1024), limits.write_kib, excess, "write less")?;

        self.bytes = bytes;
        self.writes.insert(key, value);
        Ok(())
    }

    /// Deletes the object: the committed fields and all buffered writes.
    pub(crate) fn clear(&mut self) {
        *self = Self {
            cleared: true,
            ..Self::default()
        };
    }

    /// Whether committed fields are visible.
    pub(crate) fn shows_committed(&self) -> bool {
        !self.cleared
    }

    /// Whether the committed entries of a collection are visible.
    pub(crate) fn shows_collection(&self, name: &str) -> bool {
        !self.cleared && !self.cleared_collections.contains(name)
    }

    /// Whether a committed field is deleted with its object or its collection.
    fn hides(&self, key: &str) -> bool {
        self.cleared || self.cleared_collection_of(key).is_some()
    }

    fn cleared_collection_of<'k>(&self, key: &'k str) -> Option<&'k str> {
        collection_of(key).filter(|name| self.cleared_collections.contains(*name))
    }

    /// Merges the first committed fields of `keys` with the writes into at most `limit` items.
    /// `more` says whether other committed fields follow that page.
    pub(crate) fn merge(
        &self,
        page: Vec<Field>,
        more: bool,
        keys: &KeyRange,
        limit: usize,
    ) -> MergedPage {
        // All visible committed fields of `known` are in the page.
        let (known, rest) = match page.last().filter(|_| more) {
            Some(last) => {
                let (known, rest) = match self.cleared_collection_of(&last.key) {
                    Some(name) => keys.split_behind_collection(name),
                    None => keys.split_behind(&last.key),
                };
                (known, Some(rest).filter(|rest| !rest.is_empty()))
            }
            None => (keys.clone(), None),
        };

        let mut items = if self.shows_committed() && self.items() == 0 {
            page
        } else {
            self.overlay(&page, &known, limit)
        };
        let mut bytes = 0;
        let too_large = items.iter().position(|field| {
            bytes += field.key.len() + field.value.len();
            bytes > PAGE_BYTES_MAX
        });
        let fitting = too_large.map_or(limit, |position| position.max(1).min(limit));
        let whole = items.len() <= fitting;
        items.truncate(fitting);
        MergedPage {
            more: rest.is_some() || !whole,
            resume: rest.filter(|_| whole && items.len() < limit),
            items,
        }
    }

    /// The first fields of `known` after the writes, up to one more than `limit`. `page` has all
    /// visible committed fields of `known`.
    fn overlay(&self, page: &[Field], known: &KeyRange, limit: usize) -> Vec<Field> {
        let visible = page.iter().filter(|field| !self.hides(&field.key));
        let mut merged: BTreeMap<&str, &Bytes> = visible
            .map(|field| (field.key.as_str(), &field.value))
            .collect();

        let mut written = 0;
        for (key, value) in self.writes_in(known) {
            match value {
                Some(value) => merged.insert(key.as_str(), value),
                None => merged.remove(key.as_str()),
            };
            // The page is full with these values alone, so later writes cannot change it.
            written += usize::from(value.is_some());
            if written > limit {
                break;
            }
        }

        let first = known
            .in_order(merged.into_iter())
            .take(limit.saturating_add(1));
        let field = |(key, value): (&str, &Bytes)| Field {
            key: key.to_owned(),
            value: value.clone(),
        };
        first.map(field).collect()
    }

    /// The writes of these keys, in their order.
    pub(crate) fn writes_in<'a>(
        &'a self,
        keys: &KeyRange,
    ) -> impl Iterator<Item = (&'a FieldKey, &'a Option<Bytes>)> + use<'a> {
        keys.in_order(self.writes.range::<str, _>(keys.bounds()))
    }

    /// The change to commit. `None` if there is none. A deletion counts even if the object has no
    /// fields, because it can have timers, tasks and a history.
    pub(crate) fn into_change(self) -> Option<ObjectChange> {
        let writes: Vec<_> = self
            .writes
            .into_iter()
            .map(|(key, value)| FieldWrite {
                key: key.as_str().to_owned(),
                value,
            })
            .collect();
        let cleared = Vec::from_iter(self.cleared_collections);
        let change = match (self.cleared, writes.is_empty() && cleared.is_empty()) {
            (true, true) => Change::Delete,
            (true, false) => Change::Recreate,
            (false, true) => return None,
            (false, false) => Change::Merge,
        };
        Some(ObjectChange {
            change,
            writes,
            cleared,
        })
    }
}

/// A page of [`WriteBuffer::merge`].
#[derive(Debug, PartialEq)]
pub(crate) struct MergedPage {
    /// In the order of the scan.
    pub(crate) items: Vec<Field>,
    /// More fields follow after the last item.
    pub(crate) more: bool,
    /// Set if deletions made the page shorter than `limit`: its rest is among these keys.
    pub(crate) resume: Option<KeyRange>,
}

/// Size of the keys and values, in bytes.
pub(crate) fn writes_bytes(writes: &[FieldWrite]) -> usize {
    let field = |write: &FieldWrite| write.key.len() + write.value.as_ref().map_or(0, Bytes::len);
    writes.iter().map(field).sum()
}

/// Checks the size of the value of a field.
///
/// # Errors
/// `payload-too-large`
pub(crate) fn check_value(key: &str, value: &[u8]) -> Result<(), Problem> {
    let bytes = value.len();
    if bytes <= FIELD_VALUE_BYTES_MAX {
        return Ok(());
    }
    let detail =
        format!("{key}: a value of {bytes} bytes; a field may have {FIELD_VALUE_BYTES_MAX}");
    Err(Problem::new(Code::PayloadTooLarge, detail))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn limits() -> ClassLimits {
        ClassLimits {
            write_keys: 1_000,
            write_kib: 4_096,
            ..ClassLimits::default()
        }
    }

    fn key(text: &str) -> FieldKey {
        FieldKey::parse(text).unwrap()
    }

    #[test]
    fn buffered_writes_hide_committed_fields() {
        let mut buffer = WriteBuffer::default();
        assert_eq!(buffer.get(&key("a")), Lookup::NotBuffered);
        buffer.set(key("a"), "1".into(), &limits()).unwrap();
        assert_eq!(buffer.get(&key("a")), Lookup::Buffered(Some("1".into())));
        buffer.delete(key("a"), &limits()).unwrap();
        assert_eq!(buffer.get(&key("a")), Lookup::Buffered(None));
    }

    #[test]
    fn committed_fields_are_hidden_after_clear() {
        let mut buffer = WriteBuffer::default();
        buffer.set(key("a"), "1".into(), &limits()).unwrap();
        buffer.clear();
        assert_eq!(buffer.get(&key("a")), Lookup::Buffered(None));
        buffer.set(key("b"), "2".into(), &limits()).unwrap();
        let change = buffer.into_change().unwrap();
        assert_eq!((change.change, change.writes.len()), (Change::Recreate, 1));
    }

    #[test]
    fn clear_without_writes_is_a_deletion() {
        assert!(WriteBuffer::default().into_change().is_none());
        let mut buffer = WriteBuffer::default();
        buffer.clear();
        assert_eq!(buffer.into_change().unwrap().change, Change::Delete);
    }

    #[test]
    fn writes_are_limited() {
        let limits = ClassLimits {
            write_keys: 2,
            write_kib: 1,
            ..ClassLimits::default()
        };
        let mut buffer = WriteBuffer::default();
        buffer.set(key("a"), vec![0; 1022].into(), &limits).unwrap();
        assert_eq!(
            buffer
                .set(key("b"), vec![0; 1].into(), &limits)
                .unwrap_err()
                .kind(),
            Code::WriteLimit
        );
        buffer.set(key("b"), Bytes::new(), &limits).unwrap(); // 1,024 bytes in all
        buffer.set(key("a"), Bytes::new(), &limits).unwrap(); // a smaller value frees bytes
        assert_eq!(
            buffer
                .set(key("c"), Bytes::new(), &limits)
                .unwrap_err()
                .kind(),
            Code::WriteLimit
        );
        let value = |bytes| Bytes::from(vec![0; bytes]);
        let limits = self::limits();
        buffer
            .set(key("a"), value(FIELD_VALUE_BYTES_MAX), &limits)
            .unwrap();
        let problem = buffer
            .set(key("a"), value(FIELD_VALUE_BYTES_MAX + 1), &limits)
            .unwrap_err();
        assert_eq!(problem.kind(), Code::PayloadTooLarge);
    }

    /// Lists `keys` page by page, above committed fields that are read like those of the database.
    /// Also returns the number of pages.
    fn list(
        buffer: &WriteBuffer,
        committed: &BTreeSet<String>,
        mut keys: KeyRange,
        limit: usize,
    ) -> (Vec<String>, usize) {
        let mut listed = Vec::new();
        for pages in 1..100 {
            let mut stored = keys.in_order(committed.range::<str, _>(keys.bounds()));
            let field = |key: &String| Field {
                key: key.clone(),
                value: Bytes::new(),
            };
            let page: Vec<_> = stored.by_ref().take(limit).map(field).collect();
            let merged = buffer.merge(page, stored.next().is_some(), &keys, limit);
            assert!(
                merged.items.len() == limit || !merged.more || merged.resume.is_some(),
                "{merged:?}"
            );
            assert!(merged.items.len() <= limit, "{merged:?}");

            listed.extend(merged.items.iter().map(|field| field.key.clone()));
            let last = merged.items.last().filter(|_| merged.more);
            let rest = last.map(|field| keys.split_behind(&field.key).1);
            match merged.resume.or(rest) {
                Some(rest) => keys = rest,
                None => return (listed, pages),
            }
        }
        panic!("the listing does not end");
    }

    #[test]
    fn listing_passes_a_cleared_collection_with_one_page() {
        let mut committed: BTreeSet<_> = (0..1_000).map(|n| format!("b/{n}")).collect();
        committed.extend(["a", "c"].map(String::from));
        let mut buffer = WriteBuffer::default();
        buffer.clear_collection("b", true).unwrap();
        buffer.set(key("b/5"), Bytes::new(), &limits()).unwrap();

        let (listed, pages) = list(&buffer, &committed, KeyRange::ALL, 10);
        assert_eq!((listed.join(" ").as_str(), pages), ("a b/5 c", 2));
        let (listed, pages) = list(&buffer, &committed, KeyRange::ALL.reversed(true), 10);
        assert_eq!((listed.join(" ").as_str(), pages), ("c b/5 a", 2));
    }

    proptest! {
        /// Listing page by page equals a map with the writes applied.
        #[test]
        fn listing_equals_the_map_with_the_writes_applied(
            committed in prop::collection::btree_set("[ab][ab/]{0,2}", 0..16),
            writes in prop::collection::vec(("[ab][ab/]{0,2}", 0..8), 0..12),
            prefix in "[ab/]{0,2}", end in "[abc]{1,2}", is_reversed in any::<bool>(),
            limit in 1usize..5,
        ) {
            let mut expected = committed.clone();
            let mut buffer = WriteBuffer::default();
            for (name, operation) in writes {
                match operation {
                    0..4 => {
                        buffer.set(key(&name), Bytes::new(), &limits()).unwrap();
                        expected.insert(name);
                    }
                    4..6 => {
                        buffer.delete(key(&name), &limits()).unwrap();
                        expected.remove(&name);
                    }
                    _ => {
                        buffer.clear_collection(&name[..1], true).unwrap();
                        expected.retain(|key| collection_of(key) != Some(&name[..1]));
                    }
                }
            }

            expected.retain(|key| key.starts_with(&prefix) && *key < end);
            let keys = KeyRange::with_prefix(&prefix).before(&end).reversed(is_reversed);
            let expected: Vec<_> = keys.in_order(expected.into_iter()).collect();
            prop_assert_eq!(list(&buffer, &committed, keys, limit).0, expected);
        }
    }
}
