//! Decides on which hosts the replicas of each partition should be, and which of them should lead.
//!
//! This is a pure function of the hosts, their zones and states, the hosts that each grid admits,
//! and the current placement. It moves as little as possible, in this order: replicas whose host is
//! down, draining or removed; replicas that their grid no longer wants; replicas that share a zone;
//! replicas of hosts that hold more than others; preferred leaders. Once the grids' wishes are met,
//! the result is stable: applied to itself, it changes nothing. So the caller may carry out a few
//! changes at a time, and decide again.

mod assignment;
mod catalog_members;
mod partition_placement;
mod preferred_leaders;
mod rebalance;
#[cfg(test)]
mod tests;

pub(crate) use self::assignment::{Freedom, PartitionPlacement};
pub(crate) use self::catalog_members::catalog_members;
pub(crate) use self::partition_placement::place_partitions;
