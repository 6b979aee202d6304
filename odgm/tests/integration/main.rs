//! Tests of the store through its public interface, with hosts in one process.

#![allow(clippy::unwrap_used)]

mod backup;
mod catalog;
mod class_limits;
mod cluster;
mod common;
mod damage;
mod data_dir;
mod data_rollback;
mod disk_space;
mod fair_log;
mod fences;
mod group_commit;
mod indexes;
mod kill;
mod messages;
mod no_lost_update;
mod restart;
mod schedules;
mod shared_logs;
mod throughput;
