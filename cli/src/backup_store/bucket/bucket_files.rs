//! The file operations on a bucket.

use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _};

use super::bucket_url::BucketUrl;
use super::{environment, store_error};
use crate::failure::{Failure, Result};

/// The files below a prefix in a bucket. Each is written by one request, which all providers apply
/// as a whole or not at all.
#[derive(Clone)]
pub(crate) struct Bucket {
    url: BucketUrl,
    client: Arc<dyn ObjectStore>,
}

impl Bucket {
    /// Reads credentials and endpoint from the environment. It sends no request.
    pub(crate) fn open(url: BucketUrl) -> Result<Self> {
        environment::client(&url).map(|client| Self { url, client })
    }

    pub(crate) fn url(&self) -> &BucketUrl {
        &self.url
    }

    pub(crate) async fn put(&self, file: &str, content: Bytes) -> Result<()> {
        let written = self.client.put(&self.path(file), content.into()).await;
        written
            .map(drop)
            .map_err(|error| self.failure("create", file, &error))
    }

    pub(crate) async fn get(&self, file: &str) -> Result<Option<Bytes>> {
        let content = async { self.client.get(&self.path(file)).await?.bytes().await };
        if_found(content.await).map_err(|error| self.failure("read", file, &error))
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let path = self.path(folder);
        let listed = self.client.list_with_delimiter(Some(&path)).await;
        let listed = listed.map_err(|error| self.failure("list", folder, &error))?;
        let files = listed.objects.iter().map(|object| &object.location);
        // Some tools mark a folder by an empty object with its name.
        let entries = files
            .chain(&listed.common_prefixes)
            .filter(|entry| **entry != path);
        Ok(entries
            .filter_map(Path::filename)
            .map(str::to_owned)
            .collect())
    }

    pub(crate) async fn delete(&self, file: &str) -> Result<()> {
        if_found(self.client.delete(&self.path(file)).await)
            .map(drop)
            .map_err(|error| self.failure("delete", file, &error))
    }

    fn path(&self, file: &str) -> Path {
        let file = Path::from(file);
        self.url.prefix.parts().chain(file.parts()).collect()
    }

    fn failure(&self, verb: &str, file: &str, error: &Error) -> Failure {
        let operation = format!("cannot {verb} {}/{file}", self.url);
        store_error::failure(self.url.provider, &operation, error, None)
    }
}

fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if store_error::is_missing_file(&error) => Ok(None),
        result => result.map(Some),
    }
}
