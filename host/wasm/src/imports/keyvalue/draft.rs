//! Implements `wasi:keyvalue@0.2.0-draft`, which older components use.

use super::open_bucket::{Entry, Handle, Value};
use super::{ImportResult, RejectedOperation, for_guest};
use crate::imports::bindings::keyvalue_draft::Bucket;
use crate::imports::bindings::keyvalue_draft::wasi::keyvalue::{atomics, batch, store};
use crate::instance::StoreData;

/// The result of an import, with the error type of this interface.
type Reply<T> = ImportResult<T, store::Error>;

impl From<RejectedOperation> for store::Error {
    fn from(RejectedOperation(reason): RejectedOperation) -> Self {
        Self::Other(reason)
    }
}

impl Bucket {
    /// Returns the last key of the page before a cursor. `None` if the cursor is not that of the
    /// last page.
    fn last_key(&self, cursor: Option<u64>) -> Option<&str> {
        match (cursor, &self.last_page) {
            (None, _) => Some(""),
            (Some(cursor), Some((last, key))) if cursor == *last => Some(key),
            _ => None,
        }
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

    /// A cursor is a number here, and cannot contain a key. So the bucket stores where its last
    /// page ended.
    async fn list_keys(
        &mut self,
        bucket: Handle,
        cursor: Option<u64>,
    ) -> Reply<store::KeyResponse> {
        let Some(after) = self.table.get(&bucket)?.last_key(cursor).map(str::to_owned) else {
            let reason = "bucket.list-keys accepts only the cursor that its last call on the same bucket returned";
            return Ok(Err(store::Error::Other(reason.to_owned())));
        };
        let mut open = self.bucket_of(&bucket, "bucket.list-keys")?;
        let (keys, more) = match open.list_keys(&after).await {
            Ok(page) => page,
            Err(problem) => return for_guest(Err(problem)),
        };
        let last_key = keys.last().filter(|_| more).cloned();
        let cursor = last_key.as_ref().map(|_| cursor.unwrap_or_default() + 1);
        self.table.get_mut(&bucket)?.last_page = cursor.zip(last_key);
        Ok(Ok(store::KeyResponse { keys, cursor }))
    }

    async fn drop(&mut self, bucket: Handle) -> wasmtime::Result<()> {
        self.table.delete(bucket)?;
        Ok(())
    }
}

impl atomics::Host for StoreData {
    /// Numbers have no sign here, but fields have numbers with a sign. The bits are the same, so a
    /// guest can also subtract.
    async fn increment(&mut self, bucket: Handle, key: String, delta: u64) -> Reply<u64> {
        let mut bucket = self.bucket_of(&bucket, "atomics.increment")?;
        let sum = bucket.increment(&key, delta.cast_signed()).await;
        for_guest(sum.map(i64::cast_unsigned))
    }
}

impl batch::Host for StoreData {
    async fn get_many(&mut self, bucket: Handle, keys: Vec<String>) -> Reply<Vec<Option<Entry>>> {
        let mut bucket = self.bucket_of(&bucket, "batch.get-many")?;
        let values = bucket.get_many(&keys).await;
        for_guest(values.map(|values| {
            let items = keys.into_iter().zip(values);
            items.map(|(key, value)| Some((key, value?))).collect()
        }))
    }

    async fn set_many(&mut self, bucket: Handle, items: Vec<Entry>) -> Reply<()> {
        let mut bucket = self.bucket_of(&bucket, "batch.set-many")?;
        for_guest(bucket.set(items).await)
    }

    async fn delete_many(&mut self, bucket: Handle, keys: Vec<String>) -> Reply<()> {
        let mut bucket = self.bucket_of(&bucket, "batch.delete-many")?;
        for_guest(bucket.delete(keys).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cursor_of_the_last_page_is_accepted() {
        let mut bucket = Bucket {
            object: None,
            last_page: None,
        };
        assert_eq!(
            [None, Some(0), Some(1)].map(|cursor| bucket.last_key(cursor)),
            [Some(""), None, None]
        );
        bucket.last_page = Some((2, "k".into()));
        let cursors = [None, Some(1), Some(2), Some(3)];
        assert_eq!(
            cursors.map(|cursor| bucket.last_key(cursor)),
            [Some(""), None, Some("k"), None]
        );
    }
}
