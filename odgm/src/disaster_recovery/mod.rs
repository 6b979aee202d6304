//! Ways back from a loss that a running cluster cannot repair. An operator starts them.
//!
//! | what is lost | way back |
//! | --- | --- |
//! | a majority of the hosts | [`quorum_loss`] continues with one that is left |
//! | the cluster | [`restored_cluster`] founds a new one from a backup |
//! | the objects of a class | [`backup_objects`] finds them in a backup |
//!
//! The steps that need openraft's types are in `raft/offline`.

mod backup_objects;
mod quorum_loss;
mod restored_cluster;

pub use self::backup_objects::{BackupObjects, ObjectPart};
pub use self::quorum_loss::SurvivingHost;
#[cfg(test)]
pub(crate) use self::quorum_loss::read_catalog;
pub use self::restored_cluster::RestoredCluster;
