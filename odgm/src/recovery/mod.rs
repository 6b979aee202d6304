//! Backups, restores, and the repair of damaged replicas.
//!
//! | what is lost | way back |
//! | --- | --- |
//! | the state of one replica | [`replica_verification`] finds it by checksums, and [`replica_repair`] replaces it |
//! | a file of a database | [`storage_faults`] rebuilds all replicas of the host |
//! | a majority of the hosts | [`quorum_loss`] continues with one that is left |
//! | the cluster | [`restored_cluster`] founds a new one from a [`backup`] |
//!
//! The steps that need openraft's types are in `raft/`: `restored_log.rs`, `replayed_logs.rs` and `sole_voter.rs`.

pub(crate) mod backup;
pub(crate) mod backup_objects;
pub(crate) mod backup_piece;
pub(crate) mod quorum_loss;
mod replica_repair;
pub(crate) mod replica_verification;
pub(crate) mod replica_verifier;
pub(crate) mod restored_cluster;
pub(crate) mod state_checksum;
pub(crate) mod storage_faults;
mod verification_schedule;
pub(crate) mod verification_state;
#[cfg(test)]
pub(crate) mod verification_tests;
