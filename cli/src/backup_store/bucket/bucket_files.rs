//! The file operations on a bucket.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _};
use oprc_types::Backoff;
use tokio::time::sleep;

use super::bucket_url::BucketUrl;
use super::{environment, store_error};
use crate::backup_store::read_ahead::ReadPosition;
use crate::failure::{Failure, Result};

/// How often an operation starts again after a transient error that the library gives up on.
const RESTARTS_MAX: u32 = 3;
const RESTART_BACKOFF: Backoff = Backoff::from_millis(1_000, 4_000);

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
        let path = self.path(file);
        let written = restarting(|| self.client.put(&path, content.clone().into())).await;
        let Err(error) = written else {
            return Ok(());
        };
        // With a retention policy, Google and Azure refuse to replace a file. An attempt whose
        // response was lost may have created this one.
        if matches!(
            error,
            Error::AlreadyExists { .. } | Error::PermissionDenied { .. }
        ) {
            let stored = self.get(file, &ReadPosition::default()).await;
            if stored.is_ok_and(|stored| stored == Some(content)) {
                return Ok(());
            }
        }
        Err(self.failure("create", file, &error))
    }

    pub(crate) async fn get(&self, file: &str, position: &ReadPosition) -> Result<Option<Bytes>> {
        let path = &self.path(file);
        let content = restarting(|| async move {
            let response = self.client.get(path).await?;
            position.wait_for_room(response.meta.size).await;
            response.bytes().await
        });
        if_found(content.await).map_err(|error| self.failure("read", file, &error))
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let path = self.path(folder);
        let listed = restarting(|| self.client.list_with_delimiter(Some(&path))).await;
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
        let path = self.path(file);
        if_found(restarting(|| self.client.delete(&path)).await)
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

/// Runs an idempotent operation, and starts it again with a new signature after a transient error.
///
/// The library retries single requests, but not after S3's `RequestTimeout`, and not a transfer
/// that has run for minutes.
async fn restarting<T, F>(operation: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    for restarts in 0..RESTARTS_MAX {
        match operation().await {
            Err(error) if store_error::is_transient(&error) => {}
            result => return result,
        }
        sleep(RESTART_BACKOFF.delay(restarts)).await;
    }
    operation().await
}

fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if store_error::is_missing_file(&error) => Ok(None),
        result => result.map(Some),
    }
}
