//! Tasks that concern the stored data of a group as a whole.

mod automatic_split;
mod load_monitor;
mod replica_repair;
mod replica_verification;
mod shared_logs;
mod stall_monitor;
mod verification_schedule;
#[cfg(test)]
mod verification_tests;

pub(crate) use self::load_monitor::LoadMonitor;
pub(crate) use self::replica_verification::{ReplicaVerification, begin_verification};
pub(crate) use self::shared_logs::manage_logs;
pub(crate) use self::stall_monitor::monitor_stalls;
