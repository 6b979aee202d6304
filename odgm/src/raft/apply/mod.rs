//! openraft's state machine: applies committed entries to the catalog or to partitions, builds and
//! installs snapshots, and computes the checksums by which replicas are compared.

#[cfg(test)]
mod cross_partition_tests;
#[cfg(test)]
mod direct_message_tests;
mod entry_applier;
#[cfg(test)]
mod fixture_tests;
mod partition_applier;
mod replica_verifier;
mod shared_log;
#[cfg(test)]
pub(crate) mod shared_log_tests;
mod snapshot;
mod state_checksum;
mod verification_state;

pub(crate) use self::entry_applier::{EntryApplier, GroupKind};
pub(crate) use self::partition_applier::numbers;
#[cfg(test)]
pub(crate) use self::replica_verifier::pending;
pub(crate) use self::replica_verifier::{BegunVerification, ReplicaVerifier};
pub(crate) use self::shared_log::StatesByPartition;
pub(crate) use self::snapshot::{
    PartitionTarget, Snapshot, SnapshotData, SnapshotTarget, snapshot_meta, split_key,
};
#[cfg(test)]
pub(crate) use self::verification_state::begin_quarantine;
pub(crate) use self::verification_state::{end_quarantine, last_verification};
