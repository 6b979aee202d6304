//! Time that is replicated: what leaders stamp log entries with.
//!
//! Times in entries decide when messages run and when stored outcomes expire, so one wrong clock
//! must not spoil them. [`HostClock`] follows the majority of the hosts' clocks, and
//! [`PartitionClock`] continues the clock of the partition from where the last leader left it.

mod host_clock;
mod partition_clock;
mod sleeper;

pub(crate) use self::host_clock::HostClock;
pub(crate) use self::partition_clock::PartitionClock;
pub use self::sleeper::{Sleeper, advance_clock};
