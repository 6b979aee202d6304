//! Backups, restores, and the repair of damaged replicas.

pub(crate) mod backup;
pub(crate) mod backup_objects;
pub(crate) mod backup_piece;
pub(crate) mod quorum_loss;
pub(crate) mod replica_repair;
pub(crate) mod replica_verification;
pub(crate) mod replica_verifier;
pub(crate) mod restored_cluster;
pub(crate) mod state_checksum;
pub(crate) mod verification_schedule;
pub(crate) mod verification_state;
#[cfg(test)]
pub(crate) mod verification_tests;
