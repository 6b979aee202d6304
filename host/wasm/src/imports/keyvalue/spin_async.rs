//! Implements `spin:key-value/key-value@3.0.0`, the store of Spin's SDKs for WASI 0.3.

use wasmtime::component::{Accessor, FutureReader, HasSelf, StreamReader};

use super::open_bucket::{Handle, OpenBucket, Value};
use super::{ImportResult, RejectedOperation, for_guest};
use crate::imports::bindings::spin_key_value_async::spin::key_value::key_value::{
    Error, Host, HostStore, HostStoreWithStore,
};
use crate::instance::StoreData;

/// The result of an import, with the error type of this interface.
type Reply<T> = ImportResult<T, Error>;
/// The keys, and whether they are complete.
type Keys = (StreamReader<String>, FutureReader<Result<(), Error>>);
type Store = Accessor<StoreData>;

impl From<RejectedOperation> for Error {
    fn from(RejectedOperation(reason): RejectedOperation) -> Self {
        Self::Other(reason)
    }
}

impl Host for StoreData {}

impl HostStore for StoreData {
    fn drop(&mut self, bucket: Handle) -> wasmtime::Result<()> {
        self.table.delete(bucket)?;
        Ok(())
    }
}

impl HostStoreWithStore<StoreData> for HasSelf<StoreData> {
    async fn open(store: &Store, name: String) -> Reply<Handle> {
        let bucket = store.with(|mut store| store.get().open_bucket(&name))?;
        Ok(bucket.ok_or(Error::NoSuchStore))
    }

    async fn get(store: &Store, bucket: Handle, key: String) -> Reply<Value> {
        let mut bucket = OpenBucket::new(store, &bucket, "store.get")?;
        for_guest(bucket.get(&key).await)
    }

    async fn set(store: &Store, bucket: Handle, key: String, value: Vec<u8>) -> Reply<()> {
        let mut bucket = OpenBucket::new(store, &bucket, "store.set")?;
        for_guest(bucket.set(vec![(key, value)]).await)
    }

    async fn delete(store: &Store, bucket: Handle, key: String) -> Reply<()> {
        let mut bucket = OpenBucket::new(store, &bucket, "store.delete")?;
        for_guest(bucket.delete(vec![key]).await)
    }

    async fn exists(store: &Store, bucket: Handle, key: String) -> Reply<bool> {
        let mut bucket = OpenBucket::new(store, &bucket, "store.exists")?;
        for_guest(bucket.get(&key).await.map(|value| value.is_some()))
    }

    async fn get_keys(store: &Store, bucket: Handle) -> wasmtime::Result<Keys> {
        let mut bucket = OpenBucket::new(store, &bucket, "store.get-keys")?;
        let (keys, outcome) = match for_guest::<_, Error>(bucket.all_keys().await)? {
            Ok(keys) => (keys, Ok(())),
            Err(error) => (Vec::new(), Err(error)),
        };

        store.with(|mut store| {
            let keys = StreamReader::new(&mut store, keys)?;
            let outcome =
                FutureReader::new(&mut store, async { wasmtime::Result::<_>::Ok(outcome) })?;
            Ok((keys, outcome))
        })
    }
}
