//! The fields that a turn has written so far. Reads see them above the committed fields. Pure:
//! committed fields come in as values.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use oprc_odgm::Change;
use oprc_types::catalog::ClassLimits;
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, PAGE_BYTES_MAX};
use oprc_types::wire::{Field, FieldWrite};

use crate::problems::check_limit;

/// The fields that a turn has written so far.
#[derive(Debug, Default, Clone)]
pub(crate) struct WriteBuffer {
    /// The turn deleted the object: no committed field is visible.
    cleared: bool,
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
}

impl ObjectChange {
    /// The object stays as it is.
    pub(crate) fn none() -> Self {
        Self {
            change: Change::Keep,
            writes: Vec::new(),
        }
    }
}

impl WriteBuffer {
    /// Their size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of written and deleted fields.
    pub(crate) fn items(&self) -> usize {
        self.writes.len()
    }

    /// Writes of earlier commits. They are within their limits.
    pub(crate) fn of(writes: BTreeMap<FieldKey, Option<Bytes>>) -> Self {
        Self {
            cleared: false,
            bytes: 0,
            writes,
        }
    }

    /// Looks up a field.
    pub(crate) fn get(&self, key: &FieldKey) -> Lookup {
        match self.writes.get(key) {
            Some(value) => Lookup::Buffered(value.clone()),
            None if self.cleared => Lookup::Buffered(None),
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
        if self.cleared {
            if let Some(Some(value)) = self.writes.remove(&key) {
                self.bytes -= key.as_str().len() + value.len();
            }
            return Ok(());
        }
        self.put(key, None, limits)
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

    /// Merges a page of committed fields with the writes into at most `limit` items. The page is in
    /// key order; its keys are greater than `after` and begin with `prefix`. `more` says whether
    /// other committed fields follow.
    pub(crate) fn merge(
        &self,
        page: &[Field],
        more: bool,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> MergedPage {
        let horizon = page.last().filter(|_| more).map(|field| field.key.as_str());
        let mut merged: BTreeMap<&str, Bytes> = BTreeMap::new();
        if !self.cleared {
            merged.extend(
                page.iter()
                    .map(|field| (field.key.as_str(), field.value.clone())),
            );
        }

        let mut beyond = false;
        let mut written = 0;
        for (key, value) in self.range(prefix, after) {
            if horizon.is_some_and(|horizon| key > horizon) {
                beyond |= value.is_some();
                break;
            }
            match value {
                Some(value) => merged.insert(key, value.clone()),
                None => merged.remove(key),
            };
            // The page is full with these values alone, so later writes cannot change it.
            written += usize::from(value.is_some());
            if written > limit {
                break;
            }
        }

        let found = merged.len();
        let mut bytes = 0;
        let mut items = Vec::new();
        for (key, value) in merged.into_iter().take(limit) {
            bytes += key.len() + value.len();
            if bytes > PAGE_BYTES_MAX && !items.is_empty() {
                break;
            }
            let key = key.to_owned();
            items.push(Field { key, value });
        }

        let whole = items.len() == found;
        let resume = horizon
            .filter(|_| whole && items.len() < limit)
            .map(str::to_owned);
        MergedPage {
            more: more || beyond || !whole,
            items,
            resume,
        }
    }

    fn range<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Option<Bytes>)> + 'a {
        let start = if after >= prefix {
            Bound::Excluded(after)
        } else {
            Bound::Included(prefix)
        };
        self.writes
            .range::<str, _>((start, Bound::Unbounded))
            .map(|(key, value)| (key.as_str(), value))
            .take_while(move |(key, _)| key.starts_with(prefix))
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
        let change = match (self.cleared, writes.is_empty()) {
            (true, true) => Change::Delete,
            (true, false) => Change::Recreate,
            (false, true) => return None,
            (false, false) => Change::Merge,
        };
        Some(ObjectChange { change, writes })
    }
}

/// A page of [`WriteBuffer::merge`].
#[derive(Debug, PartialEq)]
pub(crate) struct MergedPage {
    /// In key order.
    pub(crate) items: Vec<Field>,
    /// More fields follow after the last item.
    pub(crate) more: bool,
    /// Set if deletions made the page shorter than `limit`: its rest is found after this key.
    pub(crate) resume: Option<String>,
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

    /// Pages through committed fields like the database.
    fn page_of(
        committed: &BTreeMap<String, Bytes>,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> (Vec<Field>, bool) {
        let mut rest = committed
            .iter()
            .filter(|(key, _)| key.starts_with(prefix) && key.as_str() > after);
        let items: Vec<_> = rest
            .by_ref()
            .take(limit)
            .map(|(key, value)| Field {
                key: key.clone(),
                value: value.clone(),
            })
            .collect();
        (items, rest.next().is_some())
    }

    fn list(
        buffer: &WriteBuffer,
        committed: &BTreeMap<String, Bytes>,
        prefix: &str,
        limit: usize,
    ) -> Vec<String> {
        let mut after = String::new();
        let mut keys = Vec::new();
        loop {
            let (page, more) = page_of(committed, prefix, &after, limit);
            let merged = buffer.merge(&page, more, prefix, &after, limit);
            assert!(
                merged.items.len() == limit || !merged.more || merged.resume.is_some(),
                "{merged:?}"
            );
            assert!(merged.items.len() <= limit, "{merged:?}");
            keys.extend(merged.items.iter().map(|field| field.key.clone()));
            let last = merged
                .items
                .last()
                .filter(|_| merged.more)
                .map(|field| field.key.clone());
            let Some(next) = merged.resume.or(last) else {
                return keys;
            };
            after = next;
        }
    }

    proptest! {
        /// Listing page by page equals a map with the writes applied.
        #[test]
        fn listing_equals_the_map_with_the_writes_applied(
            committed in prop::collection::btree_set("[ab]{1,3}", 0..12),
            writes in prop::collection::vec(("[ab]{1,3}", any::<bool>()), 0..12),
            cleared in any::<bool>(), prefix in "[ab]{0,1}", limit in 1usize..5,
        ) {
            let committed: BTreeMap<String, Bytes> = committed.into_iter().map(|key| (key, Bytes::new())).collect();
            let mut expected = if cleared { BTreeMap::new() } else { committed.clone() };
            let mut buffer = WriteBuffer::default();
            if cleared { buffer.clear(); }
            for (name, set) in writes {
                if set {
                    buffer.set(key(&name), Bytes::new(), &limits()).unwrap();
                    expected.insert(name, Bytes::new());
                } else {
                    buffer.delete(key(&name), &limits()).unwrap();
                    expected.remove(&name);
                }
            }
            let committed = if buffer.shows_committed() { committed } else { BTreeMap::new() };
            let expected: Vec<_> = expected.into_keys().filter(|key| key.starts_with(&prefix)).collect();
            prop_assert_eq!(list(&buffer, &committed, &prefix, limit), expected);
        }
    }
}
