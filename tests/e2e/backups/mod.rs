//! Backups and the archive, and what can be restored from them.

mod archive;
mod defaults;
mod restore;
mod s3;
