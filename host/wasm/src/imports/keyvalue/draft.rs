//! Implements `wasi:keyvalue@0.2.0-draft`, which older components use.

use wasmtime::component::Resource;

use super::open_bucket::OpenBucket;
use super::{ImportResult, RejectedOperation, for_guest};
use crate::imports::bindings::keyvalue_draft::wasi::keyvalue::{atomics, batch, store};
use crate::imports::bindings::keyvalue_draft::{Bucket, KeyPage};
use crate::instance::store_data::StoreData;

/// A key with its value.
type Entry = (String, Vec<u8>);

impl From<RejectedOperation> for store::Error {
    fn from(RejectedOperation(reason): RejectedOperation) -> Self {
        Self::Other(reason)
    }
}

impl Bucket {
    /// Returns the last key of the page before a cursor. `None` if the cursor is not that of the last page.
    fn last_key(&self, cursor: Option<u64>) -> Option<&str> {
        let Some(cursor) = cursor else {
            return Some("");
        };
        let page = self
            .last_page
            .as_ref()
            .filter(|page| page.cursor == cursor)?;
        Some(&page.last_key)
    }
}

impl StoreData {
    fn draft_bucket(
        &mut self,
        handle: &Resource<Bucket>,
        operation: &'static str,
    ) -> wasmtime::Result<OpenBucket<'_>> {
        let bucket = self.table.get(handle)?.store.clone();
        Ok(self.bucket(bucket, operation))
    }
}

impl store::Host for StoreData {
    async fn open(&mut self, identifier: String) -> ImportResult<Resource<Bucket>, store::Error> {
        let Some(store) = self.find_bucket(&identifier) else {
            return Ok(Err(store::Error::NoSuchStore));
        };
        Ok(Ok(self.table.push(Bucket {
            store,
            last_page: None,
        })?))
    }
}

impl store::HostBucket for StoreData {
    async fn get(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
    ) -> ImportResult<Option<Vec<u8>>, store::Error> {
        let value = self.draft_bucket(&bucket, "bucket.get")?.get(&key).await;
        for_guest(value.map(|value| value.map(Vec::from)))
    }

    async fn set(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
        value: Vec<u8>,
    ) -> ImportResult<(), store::Error> {
        let mut bucket = self.draft_bucket(&bucket, "bucket.set")?;
        for_guest(bucket.set(vec![(key, value)]).await)
    }

    async fn delete(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
    ) -> ImportResult<(), store::Error> {
        let mut bucket = self.draft_bucket(&bucket, "bucket.delete")?;
        for_guest(bucket.delete(vec![key]).await)
    }

    async fn exists(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
    ) -> ImportResult<bool, store::Error> {
        let value = self.draft_bucket(&bucket, "bucket.exists")?.get(&key).await;
        for_guest(value.map(|value| value.is_some()))
    }

    /// A cursor is a number here, and cannot contain a key. So the bucket stores where its last page ended.
    async fn list_keys(
        &mut self,
        bucket: Resource<Bucket>,
        cursor: Option<u64>,
    ) -> ImportResult<store::KeyResponse, store::Error> {
        let Some(after) = self.table.get(&bucket)?.last_key(cursor).map(str::to_owned) else {
            let reason = "bucket.list-keys accepts only the cursor that its last call on the same bucket returned";
            return Ok(Err(store::Error::Other(reason.to_owned())));
        };
        let listed = self
            .draft_bucket(&bucket, "bucket.list-keys")?
            .list_keys(&after)
            .await;
        let (keys, more) = match for_guest(listed)? {
            Ok(page) => page,
            Err(error) => return Ok(Err(error)),
        };
        let last_page = keys.last().filter(|_| more).map(|key| KeyPage {
            cursor: cursor.unwrap_or_default() + 1,
            last_key: key.clone(),
        });
        let cursor = last_page.as_ref().map(|page| page.cursor);
        self.table.get_mut(&bucket)?.last_page = last_page;
        Ok(Ok(store::KeyResponse { keys, cursor }))
    }

    async fn drop(&mut self, bucket: Resource<Bucket>) -> wasmtime::Result<()> {
        self.table.delete(bucket)?;
        Ok(())
    }
}

impl atomics::Host for StoreData {
    /// Numbers have no sign here, but fields have numbers with a sign. The bits are the same, so a guest can also subtract.
    async fn increment(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
        delta: u64,
    ) -> ImportResult<u64, store::Error> {
        let mut bucket = self.draft_bucket(&bucket, "atomics.increment")?;
        let sum = bucket.increment(&key, delta.cast_signed()).await;
        for_guest(sum.map(i64::cast_unsigned))
    }
}

impl batch::Host for StoreData {
    async fn get_many(
        &mut self,
        bucket: Resource<Bucket>,
        keys: Vec<String>,
    ) -> ImportResult<Vec<Option<Entry>>, store::Error> {
        let values = self
            .draft_bucket(&bucket, "batch.get-many")?
            .get_many(&keys)
            .await;
        for_guest(values.map(|values| {
            let items = keys.into_iter().zip(values);
            items.map(|(key, value)| Some((key, value?))).collect()
        }))
    }

    async fn set_many(
        &mut self,
        bucket: Resource<Bucket>,
        items: Vec<(String, Vec<u8>)>,
    ) -> ImportResult<(), store::Error> {
        for_guest(
            self.draft_bucket(&bucket, "batch.set-many")?
                .set(items)
                .await,
        )
    }

    async fn delete_many(
        &mut self,
        bucket: Resource<Bucket>,
        keys: Vec<String>,
    ) -> ImportResult<(), store::Error> {
        for_guest(
            self.draft_bucket(&bucket, "batch.delete-many")?
                .delete(keys)
                .await,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cursor_of_the_last_page_is_accepted() {
        let mut bucket = Bucket {
            store: crate::imports::bindings::keyvalue::Bucket::Bound,
            last_page: None,
        };
        assert_eq!(
            [None, Some(0), Some(1)].map(|cursor| bucket.last_key(cursor)),
            [Some(""), None, None]
        );
        bucket.last_page = Some(KeyPage {
            cursor: 2,
            last_key: "k".into(),
        });
        let cursors = [None, Some(1), Some(2), Some(3)];
        assert_eq!(
            cursors.map(|cursor| bucket.last_key(cursor)),
            [Some(""), None, Some("k"), None]
        );
    }
}
