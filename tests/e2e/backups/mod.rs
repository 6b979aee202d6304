//! Backups and the archive, and what can be restored from them.

mod archive;
mod restore;
mod s3;
