//! Replication with openraft. One Raft group has the catalog, and each other group has one or more
//! partitions, which share its log.
//!
//! [`Group`] is the face of this folder; no type of openraft leaves it. An entry is proposed in
//! [`group`], appended in [`log`], sent to the other replicas in [`network`], and applied and
//! answered in [`apply`].

mod apply;
mod config;
#[cfg(test)]
mod fuzz_tests;
pub(crate) mod group;
mod leadership;
mod log;
mod network;
mod offline;
#[cfg(test)]
mod openraft_suite_tests;
mod rpc;
mod snapshots;
pub(crate) mod types;

pub(crate) use self::apply::{
    BegunVerification, GroupKind, end_quarantine, last_verification, split_key,
};
#[cfg(test)]
pub(crate) use self::apply::{begin_quarantine, pending};
pub(crate) use self::group::{CAUGHT_UP_ENTRIES, Group, GroupContext, Members};
pub use self::leadership::{AwaitedCall, AwakeGuard, Handover};
pub(crate) use self::leadership::{ClosedGroup, LeaderStatus, LeaderWatch};
pub(crate) use self::network::{RaftRpc, RpcReceiver};
pub use self::offline::{ReplayedLogs, RestoredGroup};
pub(crate) use self::offline::{
    become_sole_voter, delete_tombstone, destroy_replica, finish_destroying_replicas,
    groups_with_entries, is_stored, last_entry, stored_partitions, take_over_groups,
    unapplied_changes,
};
pub(crate) use self::rpc::{HealthReport, Pair};
pub(crate) use self::snapshots::BackupPiece;
pub(crate) use self::types::{Command, ProposalError, Reply};
