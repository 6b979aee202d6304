//! The operations on a bucket. In a method they belong to its turn. Without an object, each is a
//! read or a commit of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::error::Problem;
use oprc_types::id::{Digest, ObjectId};
use oprc_types::limits::{FIELD_KEY_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::wire::{FieldWrite, Precondition};
use wasmtime::component::Resource;

use super::data_access::DataAccess;
use crate::call::{BucketWrite, ObjectRead, PageRange};
use crate::error::misuse;
use crate::imports::arguments::{check_range, check_values_bytes, field_key, field_keys};
use crate::imports::bindings::keyvalue::Bucket;
use crate::imports::fields;
use crate::imports::objects::field_value;
use crate::instance::StoreData;

/// The bucket that the empty name stands for.
const DEFAULT: &str = "default";

/// The guest's handle of a bucket, in all interfaces.
pub(super) type Handle = Resource<Bucket>;
/// A key with its value.
pub(super) type Entry = (String, Vec<u8>);
/// The value of a key, if it has one.
pub(super) type Value = Option<Vec<u8>>;

/// A bucket, for one call of an import.
pub(super) struct OpenBucket<D> {
    pub(super) data: D,
    /// `None` for the object that the method runs on.
    pub(super) object: Option<ObjectId>,
    /// The import, for error messages.
    pub(super) operation: &'static str,
}

/// The result of a compare-and-swap.
pub(super) enum Swap {
    Done,
    /// The key has the value with this digest, or none.
    Changed(Option<Digest>),
}

impl StoreData {
    /// Opens the bucket with this name, if there is one. A method has only its object; other runs
    /// have the objects of their class.
    ///
    /// A function has no default bucket: a client can call any method as a function, which would
    /// run it without its transaction.
    pub(super) fn open_bucket(&mut self, name: &str) -> wasmtime::Result<Option<Handle>> {
        let name = if name.is_empty() { DEFAULT } else { name };
        let object = match (self.access.object(), ObjectId::parse(name)) {
            (Some(_), _) if name == DEFAULT => None,
            (None, Ok(id)) if name != DEFAULT || self.http_method.is_some() => Some(id),
            _ => return Ok(None),
        };
        let last_page = None;
        Ok(Some(self.table.push(Bucket { object, last_page })?))
    }

    /// Returns the bucket of a handle for `operation`.
    pub(super) fn bucket_of(
        &mut self,
        handle: &Handle,
        operation: &'static str,
    ) -> wasmtime::Result<OpenBucket<&mut Self>> {
        OpenBucket::new(self, handle, operation)
    }
}

impl<D: DataAccess> OpenBucket<D> {
    /// Returns the bucket of a handle for `operation`.
    pub(super) fn new(
        mut data: D,
        handle: &Handle,
        operation: &'static str,
    ) -> wasmtime::Result<Self> {
        let object = data.with_data(|data| data.table.get(handle).map(|it| it.object.clone()))?;
        Ok(Self {
            data,
            object,
            operation,
        })
    }

    /// A key's value.
    pub(super) async fn get(&mut self, name: &str) -> Result<Value, Problem> {
        let key = field_key(name, self.operation)?;
        let Some(object) = self.object.clone() else {
            return self
                .data
                .with_data(|data| Ok(data.access.get(&key)?.map(Vec::from)));
        };

        let call = self.data.with_data(|data| Arc::clone(&data.call));
        let read = ObjectRead::Field(object, key);
        let answer = self
            .data
            .with_data(|data| data.access.read(&call, &call.class, read, data.deadline));
        field_value(answer.await?)
    }

    /// The values of several keys, in their order.
    pub(super) async fn get_many(&mut self, names: &[String]) -> Result<Vec<Value>, Problem> {
        field_keys(names, self.operation)?;
        let mut bytes = 0;
        let mut values = Vec::with_capacity(names.len());
        for name in names {
            let value = self.get(name).await?;
            bytes += value.as_ref().map_or(0, Vec::len);
            check_values_bytes(bytes, self.operation)?;
            values.push(value);
        }
        Ok(values)
    }

    /// Sets keys. Later ones win.
    pub(super) async fn set(&mut self, items: Vec<Entry>) -> Result<(), Problem> {
        let items = items
            .into_iter()
            .map(|(key, value)| (key, Some(value.into())));
        self.write(items.collect(), None).await.map(drop)
    }

    /// Deletes keys, or none if one is invalid.
    pub(super) async fn delete(&mut self, names: Vec<String>) -> Result<(), Problem> {
        field_keys(&names, self.operation)?;
        let items = names.into_iter().map(|key| (key, None));
        self.write(items.collect(), None).await.map(drop)
    }

    /// A page of the keys after `after`, and whether more follow.
    pub(super) async fn list_keys(&mut self, after: &str) -> Result<(Vec<String>, bool), Problem> {
        check_range("", after, FIELD_KEY_BYTES_MAX, self.operation)?;
        let (items, more) = if let Some(object) = self.object.clone() {
            let range = PageRange {
                prefix: String::new(),
                after: after.to_owned(),
                limit: PAGE_ITEMS_MAX,
            };
            let page = self.data.with_data(|data| {
                data.access
                    .read_bucket(&data.call, object, range, data.deadline)
            });
            let page = page.await?.unwrap_or_default();
            (page.items, page.more)
        } else {
            self.data.own_fields(after).await?
        };
        Ok((items.into_iter().map(|field| field.key).collect(), more))
    }

    /// All keys, within the size that [`Self::get_many`] may return.
    pub(super) async fn all_keys(&mut self) -> Result<Vec<String>, Problem> {
        let mut keys: Vec<String> = Vec::new();
        let mut bytes = 0;
        loop {
            let (page, more) = self
                .list_keys(keys.last().map_or("", String::as_str))
                .await?;
            let sizes = page.iter().map(|key| size_of::<String>() + key.len());
            bytes += sizes.sum::<usize>();
            check_values_bytes(bytes, self.operation)?;
            keys.extend(page);
            if !more {
                return Ok(keys);
            }
            tokio::task::yield_now().await; // other tasks run, and the run checks its deadline
        }
    }

    /// Adds `delta` to a number and returns the sum. It retries after each other write to the
    /// object, until the run's deadline.
    pub(super) async fn increment(&mut self, name: &str, delta: i64) -> Result<i64, Problem> {
        let key = field_key(name, self.operation)?;
        loop {
            let (value, unchanged) = self.read_for_update(name).await?;
            let sum = fields::add(&key, value.as_deref(), delta)
                .map_err(|what| misuse(self.operation, what))?;
            let item = (name.to_owned(), Some(sum.to_string().into()));
            if self.write(vec![item], unchanged).await? {
                return Ok(sum);
            }
        }
    }

    /// Sets a key if its value has the `expected` digest.
    pub(super) async fn swap(
        &mut self,
        name: &str,
        expected: Option<Digest>,
        value: Bytes,
    ) -> Result<Swap, Problem> {
        loop {
            let (current, unchanged) = self.read_for_update(name).await?;
            let current = current.as_deref().map(Digest::of);
            if current != expected {
                return Ok(Swap::Changed(current));
            }
            let item = (name.to_owned(), Some(value.clone()));
            if self.write(vec![item], unchanged).await? {
                return Ok(Swap::Done);
            }
        }
    }

    /// Returns a key's value, and the precondition that the object is still as it was then. A
    /// method needs none for its own object, which nothing else changes during its turn.
    async fn read_for_update(
        &mut self,
        name: &str,
    ) -> Result<(Option<Bytes>, Option<Precondition>), Problem> {
        let key = field_key(name, self.operation)?;
        let Some(object) = self.object.clone() else {
            return Ok((self.data.with_data(|data| data.access.get(&key))?, None));
        };
        // unlike the read of a field, a page has the object's version also if the field is missing
        let range = PageRange {
            prefix: key.as_str().to_owned(),
            after: String::new(),
            limit: 1,
        };
        let page = self.data.with_data(|data| {
            data.access
                .read_bucket(&data.call, object, range, data.deadline)
        });
        let page = page.await?;
        let unchanged = Precondition {
            absent: page.is_none(),
            present: false,
            tags: page.iter().map(|page| page.tag).collect(),
        };
        let mut fields = page.into_iter().flat_map(|page| page.items);
        let field = fields.find(|field| field.key == key.as_str());
        Ok((field.map(|field| field.value), Some(unchanged)))
    }

    /// Writes `items` to the turn, or commits them together. One without a value is deleted.
    /// Returns `false` if the precondition fails.
    async fn write(
        &mut self,
        items: Vec<(String, Option<Bytes>)>,
        precondition: Option<Precondition>,
    ) -> Result<bool, Problem> {
        let Some(object) = self.object.clone() else {
            for (name, value) in items {
                let key = field_key(&name, self.operation)?;
                self.data.with_data(|data| match value {
                    Some(value) => fields::set(&mut *data.access, key, value),
                    None => data.access.delete(&key).map(drop),
                })?;
            }
            return Ok(true);
        };
        // a commit has each key once
        let items = BTreeMap::from_iter(items).into_iter();
        let fields = items.map(|(key, value)| FieldWrite { key, value });
        let write = BucketWrite {
            object,
            fields: fields.collect(),
            precondition,
        };
        let written = self
            .data
            .with_data(|data| data.access.write_bucket(&data.call, write, data.deadline));
        written.await
    }
}
