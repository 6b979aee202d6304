//! Many hosts, and what goes wrong between them: one promise per module, which stands at its head.
//! The quick suite has three of them: failover, exactly-once calls and linearizability under kills.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests fail by panicking"
)]

mod activity;
mod async_invocations;
mod atomic_purge;
mod audit;
mod backup;
mod bank;
mod bulk_import;
mod bulk_repair;
mod canary;
mod catalog_leader;
mod class_lifecycle;
mod clock_skew;
mod compiled_code;
mod data_rollback;
mod default_consistency;
mod disk_space;
mod distant_hosts;
mod event_fan_out;
mod events;
mod exactly_once;
mod export;
mod failover;
mod fault_injection;
mod guest_logs;
mod index_rules;
mod indexed_objects;
mod indexes;
mod isolation_races;
mod key_revocation;
mod linearizable;
mod log_split;
mod long_turns;
mod maintenance;
mod mcp_clients;
mod membership;
mod messages;
mod nested_calls;
mod no_quorum;
mod outdated_gateway;
mod output_gate;
mod placement;
mod planned_stop;
mod python_workers;
mod quorum_loss_recovery;
mod redundancy;
mod replica_verification;
mod router;
mod serializability;
mod single_host;
mod snapshot_transfer;
mod soak;
mod stale_reads;
mod tenants;
mod upgrade;
mod write_durability;
mod wrong_cluster_id;
