//! Replication: one Raft group for each partition and one for the catalog, run by openraft.
//!
//! [`Group`] is the face of this folder; no type of openraft leaves it. An entry's way: `Group::propose`,
//! `log_store.rs` (append), `network.rs` (to the other replicas), `entry_applier.rs` (apply, reply).

mod append_flow_control;
mod archive_pin;
mod archived_entries;
mod bounded_staleness;
pub(crate) mod checkpoint;
mod config;
#[cfg(test)]
mod cross_partition_tests;
mod destroy_replica;
mod elections;
pub(crate) mod entry_applier;
mod entry_cache;
#[cfg(test)]
mod entry_cache_tests;
mod entry_parts;
#[cfg(test)]
mod fuzz_tests;
mod group;
mod group_clock;
mod group_context;
mod group_health;
mod group_log;
mod health_reports;
mod hibernation;
mod host_heartbeats;
mod leader_lease;
mod leader_verification;
mod leader_watch;
pub(crate) mod log_codec;
#[cfg(test)]
mod log_codec_tests;
mod log_pins;
mod log_reader;
mod log_sizes;
mod log_store;
mod membership;
mod network;
#[cfg(test)]
mod openraft_suite_tests;
mod partition_applier;
mod peer_states;
mod proposal;
mod quorum_contact;
mod rebuild_permit;
mod replayed_logs;
#[cfg(test)]
mod replication_tests;
mod request_handler;
mod restored_log;
mod rollback_detector;
pub(crate) mod rpc;
mod rpc_client;
mod rpc_conversion;
pub(crate) mod rpc_messages;
mod running_tasks;
pub(crate) mod shared_log;
#[cfg(test)]
pub(crate) mod shared_log_tests;
pub(crate) mod snapshot;
mod snapshot_receiver;
mod snapshot_sender;
#[cfg(test)]
mod snapshot_tests;
mod sole_voter;
#[cfg(test)]
mod sole_voter_tests;
mod split_log_start;
#[cfg(test)]
mod split_snapshot_tests;
pub(crate) mod types;

pub(crate) use self::destroy_replica::{
    delete_tombstone, destroy_replica, finish_interrupted as finish_destroying_replicas, is_stored,
    last_entry,
};
pub(crate) use self::entry_applier::GroupKind;
pub(crate) use self::group::Group;
pub(crate) use self::group_context::GroupContext;
pub(crate) use self::health_reports::HealthReport;
pub use self::hibernation::AwakeGuard;
pub(crate) use self::leader_watch::{LeaderStatus, LeaderWatch};
pub(crate) use self::membership::{CAUGHT_UP_ENTRIES, Members};
pub use self::replayed_logs::ReplayedLogs;
pub use self::restored_log::RestoredLog;
pub(crate) use self::rpc::{RaftRpc, RpcReceiver};
pub(crate) use self::sole_voter::{
    become_sole_voter, groups_with_entries, stored_partitions, take_over_logs, unapplied_changes,
};
pub(crate) use self::types::{Command, ProposalError, Reply};
