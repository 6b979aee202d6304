//! Implements `fermyon:spin/key-value@2.0.0`, the store of Spin's SDKs.

use super::open_bucket::{Handle, Value};
use super::{ImportResult, RejectedOperation, for_guest};
use crate::imports::bindings::spin_key_value::fermyon::spin::key_value::{Error, Host, HostStore};
use crate::instance::StoreData;

/// The result of an import, with the error type of this interface.
type Reply<T> = ImportResult<T, Error>;

impl From<RejectedOperation> for Error {
    fn from(RejectedOperation(reason): RejectedOperation) -> Self {
        Self::Other(reason)
    }
}

impl Host for StoreData {}

impl HostStore for StoreData {
    async fn open(&mut self, name: String) -> Reply<Handle> {
        Ok(self.open_bucket(&name)?.ok_or(Error::NoSuchStore))
    }

    async fn get(&mut self, bucket: Handle, key: String) -> Reply<Value> {
        for_guest(self.bucket_of(&bucket, "store.get")?.get(&key).await)
    }

    async fn set(&mut self, bucket: Handle, key: String, value: Vec<u8>) -> Reply<()> {
        let mut bucket = self.bucket_of(&bucket, "store.set")?;
        for_guest(bucket.set(vec![(key, value)]).await)
    }

    async fn delete(&mut self, bucket: Handle, key: String) -> Reply<()> {
        let mut bucket = self.bucket_of(&bucket, "store.delete")?;
        for_guest(bucket.delete(vec![key]).await)
    }

    async fn exists(&mut self, bucket: Handle, key: String) -> Reply<bool> {
        let value = self.bucket_of(&bucket, "store.exists")?.get(&key).await;
        for_guest(value.map(|value| value.is_some()))
    }

    async fn get_keys(&mut self, bucket: Handle) -> Reply<Vec<String>> {
        for_guest(self.bucket_of(&bucket, "store.get-keys")?.all_keys().await)
    }

    async fn drop(&mut self, bucket: Handle) -> wasmtime::Result<()> {
        self.table.delete(bucket)?;
        Ok(())
    }
}
