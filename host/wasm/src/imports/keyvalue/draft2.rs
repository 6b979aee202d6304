//! Implements `wasi:keyvalue@0.2.0-draft2`.

use oprc_types::id::Digest;
use wasmtime::component::Resource;

use super::open_bucket::{Entry, Handle, OpenBucket, Swap, Value};
use super::{ImportResult, RejectedOperation, for_guest};
use crate::imports::bindings::keyvalue::Cas;
use crate::imports::bindings::keyvalue::wasi::keyvalue::{atomics, batch, store};
use crate::instance::StoreData;

/// The result of an import, with the error type of this interface.
type Reply<T> = ImportResult<T, store::Error>;

impl From<RejectedOperation> for store::Error {
    fn from(RejectedOperation(reason): RejectedOperation) -> Self {
        Self::Other(reason)
    }
}

impl store::Host for StoreData {
    async fn open(&mut self, name: String) -> Reply<Handle> {
        Ok(self.open_bucket(&name)?.ok_or(store::Error::NoSuchStore))
    }
}

impl store::HostBucket for StoreData {
    async fn get(&mut self, bucket: Handle, key: String) -> Reply<Value> {
        for_guest(self.bucket_of(&bucket, "bucket.get")?.get(&key).await)
    }

    async fn set(&mut self, bucket: Handle, key: String, value: Vec<u8>) -> Reply<()> {
        let mut bucket = self.bucket_of(&bucket, "bucket.set")?;
        for_guest(bucket.set(vec![(key, value)]).await)
    }

    async fn delete(&mut self, bucket: Handle, key: String) -> Reply<()> {
        let mut bucket = self.bucket_of(&bucket, "bucket.delete")?;
        for_guest(bucket.delete(vec![key]).await)
    }

    async fn exists(&mut self, bucket: Handle, key: String) -> Reply<bool> {
        let value = self.bucket_of(&bucket, "bucket.exists")?.get(&key).await;
        for_guest(value.map(|value| value.is_some()))
    }

    /// The cursor is the last key of the page before.
    async fn list_keys(
        &mut self,
        bucket: Handle,
        cursor: Option<String>,
    ) -> Reply<store::KeyResponse> {
        let mut bucket = self.bucket_of(&bucket, "bucket.list-keys")?;
        let page = bucket.list_keys(&cursor.unwrap_or_default()).await;
        for_guest(page.map(|(keys, more)| {
            let cursor = keys.last().filter(|_| more).cloned();
            store::KeyResponse { keys, cursor }
        }))
    }

    async fn drop(&mut self, bucket: Handle) -> wasmtime::Result<()> {
        self.table.delete(bucket)?;
        Ok(())
    }
}

impl atomics::Host for StoreData {
    async fn increment(&mut self, bucket: Handle, key: String, delta: i64) -> Reply<i64> {
        let mut bucket = self.bucket_of(&bucket, "atomics.increment")?;
        for_guest(bucket.increment(&key, delta).await)
    }

    async fn swap(
        &mut self,
        cas: Resource<Cas>,
        value: Vec<u8>,
    ) -> ImportResult<(), atomics::CasError> {
        let cas = self.table.delete(cas)?;
        let mut bucket = OpenBucket {
            data: &mut *self,
            object: cas.object.clone(),
            operation: "atomics.swap",
        };
        let swap = bucket.swap(&cas.key, cas.expected, value.into()).await;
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
    async fn new(&mut self, bucket: Handle, key: String) -> Reply<Resource<Cas>> {
        let object = self.table.get(&bucket)?.object.clone();
        let value = self.bucket_of(&bucket, "cas.new")?.get(&key).await;
        let expected = match for_guest(value)? {
            Ok(value) => value.as_deref().map(Digest::of),
            Err(error) => return Ok(Err(error)),
        };
        Ok(Ok(self.table.push(Cas {
            object,
            key,
            expected,
        })?))
    }

    async fn current(&mut self, cas: Resource<Cas>) -> Reply<Value> {
        let handle = self.table.get(&cas)?;
        let key = handle.key.clone();
        let is_named = handle.object.is_some();
        let mut bucket = OpenBucket {
            object: handle.object.clone(),
            data: &mut *self,
            operation: "cas.current",
        };
        let value = bucket.get(&key).await;
        // The guest computes its new value from this one, so the swap must expect this one. Other
        // writers may have changed it since `new`.
        if is_named && let Ok(value) = &value {
            self.table.get_mut(&cas)?.expected = value.as_deref().map(Digest::of);
        }
        for_guest(value)
    }

    async fn drop(&mut self, cas: Resource<Cas>) -> wasmtime::Result<()> {
        self.table.delete(cas)?;
        Ok(())
    }
}

impl batch::Host for StoreData {
    async fn get_many(&mut self, bucket: Handle, keys: Vec<String>) -> Reply<Vec<(String, Value)>> {
        let mut bucket = self.bucket_of(&bucket, "batch.get-many")?;
        let values = bucket.get_many(&keys).await;
        for_guest(values.map(|values| keys.into_iter().zip(values).collect()))
    }

    async fn set_many(&mut self, bucket: Handle, items: Vec<Entry>) -> Reply<()> {
        for_guest(self.bucket_of(&bucket, "batch.set-many")?.set(items).await)
    }

    async fn delete_many(&mut self, bucket: Handle, keys: Vec<String>) -> Reply<()> {
        let mut bucket = self.bucket_of(&bucket, "batch.delete-many")?;
        for_guest(bucket.delete(keys).await)
    }
}
