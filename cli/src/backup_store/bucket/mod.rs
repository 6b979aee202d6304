//! The files of backups in a bucket of S3, Google Cloud Storage or Azure Blob Storage, through the
//! crate `object_store`.

mod bucket_files;
mod bucket_url;
mod environment;
mod store_error;
mod transport;
mod watchdog;

pub(super) use bucket_files::Bucket;
pub(super) use bucket_url::BucketUrl;
