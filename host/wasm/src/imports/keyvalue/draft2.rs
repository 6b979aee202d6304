//! Implements `wasi:keyvalue@0.2.0-draft2`.

use oprc_types::id::Digest;
use wasmtime::component::Resource;

use super::open_bucket::Swap;
use super::{ImportResult, RejectedOperation, for_guest};
use crate::imports::bindings::keyvalue::wasi::keyvalue::{atomics, batch, store};
use crate::imports::bindings::keyvalue::{Bucket, Cas};
use crate::instance::store_data::StoreData;

impl From<RejectedOperation> for store::Error {
    fn from(RejectedOperation(reason): RejectedOperation) -> Self {
        Self::Other(reason)
    }
}

impl store::Host for StoreData {
    async fn open(&mut self, identifier: String) -> ImportResult<Resource<Bucket>, store::Error> {
        match self.find_bucket(&identifier) {
            Some(bucket) => Ok(Ok(self.table.push(bucket)?)),
            None => Ok(Err(store::Error::NoSuchStore)),
        }
    }
}

impl store::HostBucket for StoreData {
    async fn get(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
    ) -> ImportResult<Option<Vec<u8>>, store::Error> {
        let value = self.bucket_of(&bucket, "bucket.get")?.get(&key).await;
        for_guest(value.map(|value| value.map(Vec::from)))
    }

    async fn set(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
        value: Vec<u8>,
    ) -> ImportResult<(), store::Error> {
        let mut bucket = self.bucket_of(&bucket, "bucket.set")?;
        for_guest(bucket.set(vec![(key, value)]).await)
    }

    async fn delete(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
    ) -> ImportResult<(), store::Error> {
        let mut bucket = self.bucket_of(&bucket, "bucket.delete")?;
        for_guest(bucket.delete(vec![key]).await)
    }

    async fn exists(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
    ) -> ImportResult<bool, store::Error> {
        let value = self.bucket_of(&bucket, "bucket.exists")?.get(&key).await;
        for_guest(value.map(|value| value.is_some()))
    }

    /// The cursor is the last key of the page before.
    async fn list_keys(
        &mut self,
        bucket: Resource<Bucket>,
        cursor: Option<String>,
    ) -> ImportResult<store::KeyResponse, store::Error> {
        let mut bucket = self.bucket_of(&bucket, "bucket.list-keys")?;
        let page = bucket.list_keys(&cursor.unwrap_or_default()).await;
        for_guest(page.map(|(keys, more)| {
            let cursor = keys.last().filter(|_| more).cloned();
            store::KeyResponse { keys, cursor }
        }))
    }

    async fn drop(&mut self, bucket: Resource<Bucket>) -> wasmtime::Result<()> {
        self.table.delete(bucket)?;
        Ok(())
    }
}

impl atomics::Host for StoreData {
    async fn increment(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
        delta: i64,
    ) -> ImportResult<i64, store::Error> {
        let mut bucket = self.bucket_of(&bucket, "atomics.increment")?;
        for_guest(bucket.increment(&key, delta).await)
    }

    async fn swap(
        &mut self,
        cas: Resource<Cas>,
        value: Vec<u8>,
    ) -> ImportResult<(), atomics::CasError> {
        let cas = self.table.delete(cas)?;
        let mut bucket = self.bucket(cas.bucket.clone(), "atomics.swap");
        let swap = bucket.swap(&cas.key, cas.expected, value).await;
        Ok(match for_guest(swap)? {
            Ok(Swap::Done) => Ok(()),
            Ok(Swap::Changed(expected)) => {
                let cas = self.table.push(Cas { expected, ..cas })?;
                Err(atomics::CasError::CasFailed(cas))
            }
            Err(error) => Err(atomics::CasError::StoreError(error)),
        })
    }
}

impl atomics::HostCas for StoreData {
    /// The handle has the digest of the value. It takes little memory, however large the value is.
    async fn new(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
    ) -> ImportResult<Resource<Cas>, store::Error> {
        let bucket = self.table.get(&bucket)?.clone();
        let value = self.bucket(bucket.clone(), "cas.new").get(&key).await;
        let expected = match for_guest(value)? {
            Ok(value) => value.as_deref().map(Digest::of),
            Err(error) => return Ok(Err(error)),
        };
        Ok(Ok(self.table.push(Cas {
            bucket,
            key,
            expected,
        })?))
    }

    async fn current(&mut self, cas: Resource<Cas>) -> ImportResult<Option<Vec<u8>>, store::Error> {
        let handle = self.table.get(&cas)?;
        let bucket = handle.bucket.clone();
        let key = handle.key.clone();
        let is_named = matches!(bucket, Bucket::Named(_));
        let value = self.bucket(bucket, "cas.current").get(&key).await;
        // The guest computes from this value. Others may change it, and restore the one that `new` has read.
        if is_named && let Ok(value) = &value {
            self.table.get_mut(&cas)?.expected = value.as_deref().map(Digest::of);
        }
        for_guest(value.map(|value| value.map(Vec::from)))
    }

    async fn drop(&mut self, cas: Resource<Cas>) -> wasmtime::Result<()> {
        self.table.delete(cas)?;
        Ok(())
    }
}

impl batch::Host for StoreData {
    async fn get_many(
        &mut self,
        bucket: Resource<Bucket>,
        keys: Vec<String>,
    ) -> ImportResult<Vec<(String, Option<Vec<u8>>)>, store::Error> {
        let values = self
            .bucket_of(&bucket, "batch.get-many")?
            .get_many(&keys)
            .await;
        for_guest(values.map(|values| keys.into_iter().zip(values).collect()))
    }

    async fn set_many(
        &mut self,
        bucket: Resource<Bucket>,
        items: Vec<(String, Vec<u8>)>,
    ) -> ImportResult<(), store::Error> {
        for_guest(self.bucket_of(&bucket, "batch.set-many")?.set(items).await)
    }

    async fn delete_many(
        &mut self,
        bucket: Resource<Bucket>,
        keys: Vec<String>,
    ) -> ImportResult<(), store::Error> {
        for_guest(
            self.bucket_of(&bucket, "batch.delete-many")?
                .delete(keys)
                .await,
        )
    }
}
