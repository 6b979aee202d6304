//! Implements `oprc:odgm/fields`: the fields of the object that the method runs on.

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::key_range::{COLLECTION_SEPARATOR, KeyRange};
use oprc_types::limits::{
    FIELD_KEY_BYTES_MAX, FIELD_VALUE_BYTES_MAX, PAGE_BYTES_MAX, PAGE_ITEMS_MAX,
};
use serde_json::value::RawValue;
use wasmtime::Result;

use super::arguments::{check_range, field_key, field_keys, page_limit};
use super::bindings::oprc::odgm::fields::{Field, Host, JsonPage, Page};
use crate::call::ObjectAccess;
use crate::error::misuse;
use crate::instance::StoreData;

impl StoreData {
    /// In an upgrade hook, notes that the guest reads or writes the value of a field. `missing` and
    /// `scan-json` do not count, because the SDKs test for keys and list keys with them.
    fn note_known(&mut self, key: &str) {
        if let Some(reads) = &mut self.upgrade_reads {
            reads.add(key);
        }
    }

    fn note_page(&mut self, page: Page) -> Page {
        for field in &page.items {
            self.note_known(&field.key);
        }
        page
    }
}

impl Host for StoreData {
    fn get(&mut self, key: String) -> Result<Option<Vec<u8>>> {
        self.note_known(&key);
        let object = self.bound_object("fields.get")?;
        Ok(object.get(&field_key(&key, "fields.get")?)?.map(Vec::from))
    }

    fn get_text(&mut self, key: String) -> Result<Option<String>> {
        self.note_known(&key);
        let operation = "fields.get-text";
        let object = self.bound_object(operation)?;
        let Some(value) = object.get(&field_key(&key, operation)?)? else {
            return Ok(None);
        };
        let text = String::from_utf8(value.into())
            .map_err(|_| misuse(operation, format!("the field {key} is not UTF-8")))?;
        Ok(Some(text))
    }

    fn get_json(&mut self, prefix: String, mut keys: Vec<String>) -> Result<Option<String>> {
        let operation = "fields.get-json";
        let object = self.bound_object(operation)?;
        check_range(&prefix, "", FIELD_KEY_BYTES_MAX, operation)?;
        // One more is enough for the error about their number.
        for key in keys.iter_mut().take(PAGE_ITEMS_MAX + 1) {
            key.insert_str(0, &prefix);
        }

        let mut values = Vec::new();
        let mut bytes = 0;
        for key in field_keys(&keys, operation)? {
            let Some(value) = object.get(&key)? else {
                return Ok(None);
            };
            bytes += value.len();
            if bytes > PAGE_BYTES_MAX {
                return Ok(None);
            }
            values.push(value);
        }
        for key in &keys {
            self.note_known(key);
        }
        Ok(json_array(values.iter()))
    }

    fn missing(&mut self, keys: Vec<String>) -> Result<Vec<String>> {
        let operation = "fields.missing";
        let object = self.bound_object(operation)?;
        let mut missing = Vec::new();
        for key in field_keys(&keys, operation)? {
            if object.get(&key)?.is_none() {
                missing.push(key.as_str().to_owned());
            }
        }
        Ok(missing)
    }

    fn set(&mut self, key: String, value: Vec<u8>) -> Result<()> {
        self.note_known(&key);
        let object = self.bound_object("fields.set")?;
        Ok(set(object, field_key(&key, "fields.set")?, value.into())?)
    }

    fn set_text(&mut self, key: String, value: String) -> Result<()> {
        self.note_known(&key);
        let operation = "fields.set-text";
        let object = self.bound_object(operation)?;
        Ok(set(object, field_key(&key, operation)?, value.into())?)
    }

    fn initialize(&mut self, key: String, value: Vec<u8>) -> Result<()> {
        self.note_known(&key);
        let operation = "fields.initialize";
        let object = self.bound_object(operation)?;
        Ok(object.initialize(field_key(&key, operation)?, value.into())?)
    }

    fn delete(&mut self, key: String) -> Result<bool> {
        let object = self.bound_object("fields.delete")?;
        let existed = object.delete(&field_key(&key, "fields.delete")?)?;
        if existed && let Some(reads) = &self.upgrade_reads {
            reads.check_deletion(&key, &self.call)?;
        }
        Ok(existed)
    }

    async fn list(&mut self, prefix: String, after: String, limit: u32) -> Result<Page> {
        let operation = "fields.list";
        let object = self.bound_object(operation)?;
        let limit = page_limit(limit, operation)?;
        check_range(&prefix, &after, FIELD_KEY_BYTES_MAX, operation)?;
        let page = scan(object, KeyRange::with_prefix(&prefix).after(&after), limit).await?;
        Ok(self.note_page(page))
    }

    async fn scan(
        &mut self,
        prefix: String,
        start: String,
        end: Option<String>,
        reverse: bool,
        limit: u32,
    ) -> Result<Page> {
        let operation = "fields.scan";
        let object = self.bound_object(operation)?;
        let limit = page_limit(limit, operation)?;
        let keys = key_range(&prefix, &start, end.as_deref(), operation)?;
        let page = scan(object, keys.reversed(reverse), limit).await?;
        Ok(self.note_page(page))
    }

    async fn scan_json(
        &mut self,
        prefix: String,
        start: String,
        end: Option<String>,
        reverse: bool,
        limit: u32,
    ) -> Result<JsonPage> {
        let operation = "fields.scan-json";
        let object = self.bound_object(operation)?;
        let limit = page_limit(limit, operation)?;
        let keys = key_range(&prefix, &start, end.as_deref(), operation)?;
        let (fields, more) = object.scan(keys.reversed(reverse), limit).await?;

        let keys: Vec<_> = fields
            .iter()
            .map(|field| &field.key[prefix.len()..])
            .collect();
        Ok(JsonPage {
            keys: serde_json::to_string(&keys)?,
            values: json_array(fields.iter().map(|field| &field.value)),
            more,
        })
    }

    async fn collection_size(&mut self, name: String) -> Result<u64> {
        let operation = "fields.collection-size";
        let object = self.bound_object(operation)?;
        check_collection(&name, operation)?;
        Ok(object.collection_size(&name).await?)
    }

    async fn clear_collection(&mut self, name: String) -> Result<bool> {
        let operation = "fields.clear-collection";
        self.bound_object(operation)?;
        check_collection(&name, operation)?;
        let object = &mut *self.access;
        if let Some(reads) = &self.upgrade_reads {
            reads.check_clearing(&name, object, &self.call).await?;
        }
        Ok(object.clear_collection(&name)?)
    }

    fn increment(&mut self, key: String, delta: i64) -> Result<i64> {
        self.note_known(&key);
        let operation = "fields.increment";
        let object = self.bound_object(operation)?;
        let key = field_key(&key, operation)?;
        let value = object.get(&key)?;
        let sum = add(&key, value.as_deref(), delta).map_err(|what| misuse(operation, what))?;
        object.set(key, sum.to_string().into())?;
        Ok(sum)
    }

    fn expire(&mut self, key: String, after: Option<u64>) -> Result<()> {
        let object = self.bound_object("fields.expire")?;
        Ok(object.expire(field_key(&key, "fields.expire")?, after)?)
    }

    fn clear(&mut self) -> Result<()> {
        Ok(self.bound_object("fields.clear")?.clear()?)
    }

    fn erase(&mut self) -> Result<()> {
        Ok(self.bound_object("fields.erase")?.erase()?)
    }
}

async fn scan(object: &mut dyn ObjectAccess, keys: KeyRange, limit: usize) -> Result<Page> {
    let (items, more) = object.scan(keys, limit).await?;
    let items = items.into_iter().map(|field| Field {
        key: field.key,
        value: field.value.into(),
    });
    let items = items.collect();
    Ok(Page { items, more })
}

/// The keys with `prefix` from `start` on and before `end`.
fn key_range(
    prefix: &str,
    start: &str,
    end: Option<&str>,
    operation: &str,
) -> Result<KeyRange, Problem> {
    for bound in [start, end.unwrap_or(start)] {
        let bound = bound.strip_suffix('\0').unwrap_or(bound);
        check_range(prefix, bound, FIELD_KEY_BYTES_MAX, operation)?;
    }

    let keys = KeyRange::with_prefix(prefix).starting_at(start);
    Ok(match end {
        Some(end) => keys.before(end),
        None => keys,
    })
}

/// Joins JSON values as they are spelled. None if one is not JSON: with `1,2` in a field, the next
/// keys would get the values of others.
fn json_array<'v>(values: impl Iterator<Item = &'v Bytes>) -> Option<String> {
    let values = values.map(|value| serde_json::from_slice(value).ok());
    serde_json::to_string(&values.collect::<Option<Vec<&RawValue>>>()?).ok()
}

fn check_collection(name: &str, operation: &str) -> Result<(), Problem> {
    field_key(name, operation)?;
    if name.contains(COLLECTION_SEPARATOR) {
        let what =
            format!("{name:?} is no collection: its name ends before the first `/` of a key");
        return Err(misuse(operation, what));
    }
    Ok(())
}

/// Sets a field, if the value is within its limit.
pub(super) fn set(
    object: &mut dyn ObjectAccess,
    key: FieldKey,
    value: Bytes,
) -> Result<(), Problem> {
    if value.len() > FIELD_VALUE_BYTES_MAX {
        let detail = format!(
            "the method set field {key:?} to {} bytes; a value has at most {FIELD_VALUE_BYTES_MAX}",
            value.len()
        );
        return Err(Problem::new(Code::PayloadTooLarge, detail));
    }
    object.set(key, value)
}

/// Returns the sum of `delta` and the number in a field, or why there is none. A missing field
/// counts as 0.
pub(super) fn add(key: &FieldKey, value: Option<&[u8]>, delta: i64) -> Result<i64, String> {
    let value = value.unwrap_or(b"0");
    let current = decimal(value).ok_or_else(|| {
        let shown = String::from_utf8_lossy(&value[..value.len().min(32)]);
        format!("field {key:?} holds {shown:?}, which is not a decimal s64")
    })?;
    current.checked_add(delta).ok_or_else(|| {
        format!("field {key:?} holds {current}; adding {delta} leaves the range of s64")
    })
}

/// Parses a decimal number in ASCII. Accepts only the form that `increment` writes, without a plus
/// sign or leading zeros.
fn decimal(value: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(value).ok()?;
    let number: i64 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}
