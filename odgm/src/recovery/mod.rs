//! What a running host does against the loss of data.
//!
//! - [`replica_verification`] finds a replica whose state differs, and [`replica_repair`] replaces
//!   it.
//! - [`storage_faults`] rebuilds all replicas of the host after a file of a database was damaged.
//! - [`backup`] serves the states from which [`crate::disaster_recovery`] can restore a cluster.

pub(crate) mod backup;
mod replica_repair;
pub(crate) mod replica_verification;
pub(crate) mod storage_faults;
mod verification_schedule;
#[cfg(test)]
pub(crate) mod verification_tests;
