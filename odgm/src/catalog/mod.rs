//! The catalog: the hosts, grids, classes and API keys of the cluster.
//!
//! Raft group 0 replicates its commands. [`apply_command`] decides what each of them does, as a pure function
//! of the state, and [`SharedCatalog`] holds the resulting state in memory on every host. [`client::Catalog`]
//! is the interface for the rest of the host: it reads the local copy, and sends commands to the leader of
//! the group.

mod api_keys;
mod apply_command;
mod audit;
pub(crate) mod audit_log;
mod caller_reach;
mod canary;
#[cfg(test)]
mod canary_tests;
mod change_set;
mod class_config;
mod class_quota;
mod class_suspension;
mod classes;
#[cfg(test)]
mod classes_tests;
pub(crate) mod client;
mod command_router;
mod compatibility;
mod initial_placement;
mod leader_search;
mod lost_hosts;
pub(crate) mod new_revision;
mod nodes;
mod old_copies;
mod partitions;
#[cfg(test)]
mod partitions_tests;
mod record_keys;
pub(crate) mod records;
mod rollback;
#[cfg(test)]
mod rollback_tests;
mod schedule_starts;
mod shared_catalog;
#[cfg(test)]
mod shared_logs_tests;
mod stale_deployments;
#[cfg(test)]
mod stale_deployments_tests;
mod state;
#[cfg(test)]
pub(crate) mod test_catalog;
mod voter_changes;

pub(crate) use self::change_set::CatalogReply;
pub(crate) use self::old_copies::{check_start, is_rolled_back, old_copy};
pub(crate) use self::record_keys::{CatalogKey, CatalogWrite};
pub(crate) use self::shared_catalog::{CatalogContent, SharedCatalog};
pub(crate) use self::state::CATALOG_GROUP;
