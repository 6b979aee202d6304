//! Implements `fermyon:spin/key-value@2.0.0`, the store of Spin's SDKs.

use wasmtime::component::Resource;

use super::{ImportResult, RejectedOperation, for_guest};
use crate::imports::bindings::keyvalue::Bucket;
use crate::imports::bindings::spin_key_value::fermyon::spin::key_value::{Error, Host, HostStore};
use crate::instance::store_data::StoreData;

impl From<RejectedOperation> for Error {
    fn from(RejectedOperation(reason): RejectedOperation) -> Self {
        Self::Other(reason)
    }
}

impl Host for StoreData {}

impl HostStore for StoreData {
    async fn open(&mut self, label: String) -> ImportResult<Resource<Bucket>, Error> {
        match self.find_bucket(&label) {
            Some(bucket) => Ok(Ok(self.table.push(bucket)?)),
            None => Ok(Err(Error::NoSuchStore)),
        }
    }

    async fn get(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
    ) -> ImportResult<Option<Vec<u8>>, Error> {
        let value = self.bucket_of(&bucket, "store.get")?.get(&key).await;
        for_guest(value.map(|value| value.map(Vec::from)))
    }

    async fn set(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
        value: Vec<u8>,
    ) -> ImportResult<(), Error> {
        let mut bucket = self.bucket_of(&bucket, "store.set")?;
        for_guest(bucket.set(vec![(key, value)]).await)
    }

    async fn delete(&mut self, bucket: Resource<Bucket>, key: String) -> ImportResult<(), Error> {
        let mut bucket = self.bucket_of(&bucket, "store.delete")?;
        for_guest(bucket.delete(vec![key]).await)
    }

    async fn exists(&mut self, bucket: Resource<Bucket>, key: String) -> ImportResult<bool, Error> {
        let value = self.bucket_of(&bucket, "store.exists")?.get(&key).await;
        for_guest(value.map(|value| value.is_some()))
    }

    async fn get_keys(&mut self, bucket: Resource<Bucket>) -> ImportResult<Vec<String>, Error> {
        for_guest(self.bucket_of(&bucket, "store.get-keys")?.all_keys().await)
    }

    async fn drop(&mut self, bucket: Resource<Bucket>) -> wasmtime::Result<()> {
        self.table.delete(bucket)?;
        Ok(())
    }
}
