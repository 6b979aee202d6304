//! The operations on a bucket. In a method they belong to its turn. Without an object, each is a read or a commit of its own.

use std::collections::BTreeMap;

use bytes::Bytes;
use oprc_types::error::Problem;
use oprc_types::id::{Digest, FieldKey, ObjectId};
use oprc_types::limits::{FIELD_KEY_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::wire::{FieldPage, FieldWrite, Precondition};
use wasmtime::component::Resource;

use crate::call::object_access::{BucketRead, BucketWrite};
use crate::imports::bindings::keyvalue::Bucket;
use crate::instance::object_fields::{
    add, check_count, check_range, check_values_bytes, field_key, field_keys,
};
use crate::instance::store_data::StoreData;

/// The bucket that the empty name stands for.
const DEFAULT: &str = "default";

/// A bucket, for one call of an import.
pub(super) struct OpenBucket<'a> {
    data: &'a mut StoreData,
    /// `None` for the object that the method runs on.
    object: Option<ObjectId>,
    /// The import, for error messages.
    operation: &'static str,
}

/// The result of a compare-and-swap.
pub(super) enum Swap {
    Done,
    /// The key has the value with this digest, or none.
    Changed(Option<Digest>),
}

impl StoreData {
    /// Returns the bucket with this name. A method has only its object; other runs have the objects of their class.
    ///
    /// A function has no default bucket: a client can call any method as a function, which would run it without its transaction.
    pub(super) fn find_bucket(&self, name: &str) -> Option<Bucket> {
        let name = if name.is_empty() { DEFAULT } else { name };
        if self.access.object().is_some() {
            return (name == DEFAULT).then_some(Bucket::Bound);
        }
        if name == DEFAULT && self.http_method.is_none() {
            return None;
        }
        ObjectId::parse(name).ok().map(Bucket::Named)
    }

    /// Returns the bucket of a handle for `operation`.
    pub(super) fn bucket_of(
        &mut self,
        handle: &Resource<Bucket>,
        operation: &'static str,
    ) -> wasmtime::Result<OpenBucket<'_>> {
        let bucket = self.table.get(handle)?.clone();
        Ok(self.bucket(bucket, operation))
    }

    /// Returns `bucket` for `operation`.
    pub(super) fn bucket(&mut self, bucket: Bucket, operation: &'static str) -> OpenBucket<'_> {
        let object = match bucket {
            Bucket::Bound => None,
            Bucket::Named(object) => Some(object),
        };
        OpenBucket {
            data: self,
            object,
            operation,
        }
    }
}

impl OpenBucket<'_> {
    /// A key's value.
    pub(super) async fn get(&mut self, name: &str) -> Result<Option<Bytes>, Problem> {
        let data = &mut *self.data;
        let Some(object) = &self.object else {
            return data.object_fields(self.operation)?.get(name);
        };
        let key = field_key(name, self.operation)?;
        let objects = data.access.remote_objects(&data.call);
        let read = objects.read(&data.call.class, object, &key, data.deadline);
        let value = read.await?;
        Ok(value)
    }

    /// The values of several keys, in their order.
    pub(super) async fn get_many(
        &mut self,
        names: &[String],
    ) -> Result<Vec<Option<Vec<u8>>>, Problem> {
        field_keys(names, self.operation)?;
        let mut bytes = 0;
        let mut values = Vec::with_capacity(names.len());
        for name in names {
            let value = self.get(name).await?;
            bytes += value.as_ref().map_or(0, Bytes::len);
            check_values_bytes(bytes, self.operation)?;
            values.push(value.map(Vec::from));
        }
        Ok(values)
    }

    /// Sets keys. Later ones win.
    pub(super) async fn set(&mut self, items: Vec<(String, Vec<u8>)>) -> Result<(), Problem> {
        let Some(object) = self.object.clone() else {
            return self.data.object_fields(self.operation)?.set_many(items);
        };
        let items = items
            .into_iter()
            .map(|(key, value)| (key, Some(value.into())));
        self.commit(object, items.collect(), None).await.map(drop)
    }

    /// Deletes keys.
    pub(super) async fn delete(&mut self, names: Vec<String>) -> Result<(), Problem> {
        let Some(object) = self.object.clone() else {
            let mut fields = self.data.object_fields(self.operation)?;
            return fields.delete_many(&names);
        };
        check_count(&names, self.operation)?;
        let items = names.into_iter().map(|key| (key, None));
        self.commit(object, items.collect(), None).await.map(drop)
    }

    /// A page of the keys after `after`, and whether more follow.
    pub(super) async fn list_keys(&mut self, after: &str) -> Result<(Vec<String>, bool), Problem> {
        let (items, more) = if let Some(object) = self.object.clone() {
            check_range("", after, FIELD_KEY_BYTES_MAX, self.operation)?;
            let read = BucketRead {
                object,
                prefix: String::new(),
                after: after.to_owned(),
                limit: PAGE_ITEMS_MAX,
            };
            let page = self.read(read).await?.unwrap_or_default();
            (page.items, page.more)
        } else {
            let mut fields = self.data.object_fields(self.operation)?;
            fields.list("", after, PAGE_ITEMS_MAX).await?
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

    /// Adds `delta` to a number and returns the sum. It begins again after each other write to the object, until the run's deadline.
    pub(super) async fn increment(&mut self, name: &str, delta: i64) -> Result<i64, Problem> {
        let Some(object) = self.object.clone() else {
            return self
                .data
                .object_fields(self.operation)?
                .increment(name, delta);
        };
        let key = field_key(name, self.operation)?;
        loop {
            let (value, unchanged) = self.read_for_update(&object, &key).await?;
            let sum = add(&key, value.as_deref(), delta, self.operation)?;
            let item = [(name.to_owned(), Some(sum.to_string().into()))];
            if self
                .commit(object.clone(), item.into(), Some(unchanged))
                .await?
            {
                return Ok(sum);
            }
        }
    }

    /// Sets a key if its value has the `expected` digest.
    pub(super) async fn swap(
        &mut self,
        name: &str,
        expected: Option<Digest>,
        value: Vec<u8>,
    ) -> Result<Swap, Problem> {
        let Some(object) = self.object.clone() else {
            let mut fields = self.data.object_fields(self.operation)?;
            let current = fields.get(name)?.as_deref().map(Digest::of);
            if current != expected {
                return Ok(Swap::Changed(current));
            }
            return fields.set(name, value).map(|()| Swap::Done);
        };
        let key = field_key(name, self.operation)?;
        let value = Bytes::from(value);
        loop {
            let (current, unchanged) = self.read_for_update(&object, &key).await?;
            let current = current.map(|current| Digest::of(&current));
            if current != expected {
                return Ok(Swap::Changed(current));
            }
            let item = [(name.to_owned(), Some(value.clone()))];
            if self
                .commit(object.clone(), item.into(), Some(unchanged))
                .await?
            {
                return Ok(Swap::Done);
            }
        }
    }

    /// Returns a key's value, and the precondition that the object is still as it was then.
    async fn read_for_update(
        &mut self,
        object: &ObjectId,
        key: &FieldKey,
    ) -> Result<(Option<Bytes>, Precondition), Problem> {
        // unlike the read of a field, a page has the object's version also if the field is missing
        let read = BucketRead {
            object: object.clone(),
            prefix: key.as_str().to_owned(),
            after: String::new(),
            limit: 1,
        };
        let page = self.read(read).await?;
        let unchanged = Precondition {
            absent: page.is_none(),
            present: false,
            tags: page.iter().map(|page| page.tag).collect(),
        };
        let mut fields = page.into_iter().flat_map(|page| page.items);
        let field = fields.find(|field| field.key == key.as_str());
        Ok((field.map(|field| field.value), unchanged))
    }

    async fn read(&mut self, read: BucketRead) -> Result<Option<FieldPage>, Problem> {
        let data = &mut *self.data;
        let page = data.access.read_bucket(&data.call, read, data.deadline);
        let page = page.await?;
        Ok(page)
    }

    /// Writes all `items` or none; one without a value is deleted. Returns `false` if the precondition fails.
    async fn commit(
        &mut self,
        object: ObjectId,
        items: BTreeMap<String, Option<Bytes>>,
        precondition: Option<Precondition>,
    ) -> Result<bool, Problem> {
        let fields: Vec<_> = items
            .into_iter()
            .map(|(key, value)| FieldWrite { key, value })
            .collect();
        let data = &mut *self.data;
        let write = BucketWrite {
            object,
            fields,
            precondition,
        };
        let written = data.access.write_bucket(&data.call, write, data.deadline);
        written.await
    }
}
