//! Whole files in the place where backups are stored.

use std::fmt;
use std::path::Path;

use bytes::Bytes;

use super::bucket::{Bucket, BucketUrl};
use super::directory::Directory;
use super::read_ahead::ReadPosition;
use crate::failure::{Failure, Result, cannot_create, cannot_read};

/// The files of one location. A file is named by its path in the location, such as `pieces/DIGEST`.
#[derive(Clone)]
pub(crate) enum Files {
    Directory(Directory),
    Bucket(Bucket),
}

impl Files {
    /// Opens a directory, or a URL such as `s3://BUCKET/PREFIX`. Nothing is read or written yet.
    ///
    /// # Errors
    /// The URL, or an environment variable of its provider, is invalid.
    pub(crate) fn open(location: &Path) -> Result<Self> {
        match BucketUrl::parse(&location.to_string_lossy())? {
            Some(url) => Bucket::open(url).map(Self::Bucket),
            None => Ok(Self::Directory(Directory::new(location))),
        }
    }

    /// Writes or replaces a file, and creates its folders. Readers see all of it or nothing. It is
    /// durable afterwards.
    pub(crate) async fn put(&self, file: &str, content: Bytes) -> Result<()> {
        let failed = cannot_create(self.full_name(file));
        match self {
            Self::Directory(directory) => directory.put(file, content).await.map_err(failed),
            Self::Bucket(bucket) => bucket.put(file, content).await,
        }
    }

    /// The content of a file; `None` if it does not exist.
    pub(crate) async fn get(&self, file: &str, position: &ReadPosition) -> Result<Option<Bytes>> {
        let failed = cannot_read(self.full_name(file));
        match self {
            Self::Directory(directory) => directory.get(file, position).await.map_err(failed),
            Self::Bucket(bucket) => bucket.get(file, position).await,
        }
    }

    /// The sorted names of the files and folders in a folder. A folder that does not exist has
    /// none.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let failed = cannot_read(self.full_name(folder));
        let mut names = match self {
            Self::Directory(directory) => directory.list(folder).await.map_err(failed)?,
            Self::Bucket(bucket) => bucket.list(folder).await?,
        };
        names.sort_unstable();
        Ok(names)
    }

    /// Deletes a file, if it exists.
    pub(crate) async fn delete(&self, file: &str) -> Result<()> {
        let failed =
            |source| Failure::operation(format!("cannot delete {}", self.full_name(file)), source);
        match self {
            Self::Directory(directory) => directory.delete(file).await.map_err(failed),
            Self::Bucket(bucket) => bucket.delete(file).await,
        }
    }

    /// The name of a file with its location, for messages.
    pub(crate) fn full_name(&self, file: &str) -> String {
        match self {
            Self::Directory(directory) => directory.root().join(file).display().to_string(),
            Self::Bucket(bucket) => format!("{}/{file}", bucket.url()),
        }
    }
}

impl fmt::Display for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(directory) => write!(f, "the directory {}", directory.root().display()),
            Self::Bucket(bucket) => write!(f, "the location {}", bucket.url()),
        }
    }
}
