//! How a host without a cluster gets one: it founds a cluster, alone or with the expected number of
//! hosts, or joins an existing one.
//!
//! [`decision`] chooses the next step from what the hosts report about themselves. [`join_cluster`]
//! collects the reports and carries the step out.

mod decision;
#[cfg(test)]
mod decision_tests;
mod join_cluster;

pub(crate) use self::join_cluster::{Bootstrap, join_cluster, wait_for_rejection};
