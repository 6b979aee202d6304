//! Transfers the state of a group in pieces: to a replica that needs purged entries, or to a
//! backup.

mod backup_piece;
mod snapshot_receiver;
pub(crate) mod snapshot_sender;
#[cfg(test)]
mod snapshot_tests;
#[cfg(test)]
mod split_snapshot_tests;

pub(crate) use self::backup_piece::BackupPiece;
pub(crate) use self::snapshot_receiver::SnapshotReceiver;
pub(crate) use self::snapshot_sender::{SnapshotReceiverGuard, SnapshotSenders};
