//! Backups and the archive, and what can be restored from them.

mod archive;
mod defaults;
mod mock_bucket;
mod providers;
mod restore;
mod s3;
mod slow_bucket;
