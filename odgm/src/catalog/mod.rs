//! The catalog: the hosts, grids, classes and API keys of the cluster.
//!
//! On the leader of Raft group 0, [`apply_command`] decides what each command does, as a pure
//! function of the state. The group replicates the resulting writes, and [`SharedCatalog`] holds
//! the state in memory on every host. The rest of the host uses it through
//! [`crate::catalog_client`].

mod api_keys;
mod apply_command;
mod audit;
pub(crate) mod audit_log;
mod backup_times;
mod broken_callers;
mod caller_reach;
mod canary;
#[cfg(test)]
mod canary_tests;
mod change_set;
mod class_config;
mod class_grid;
mod class_quota;
mod class_suspension;
mod classes;
#[cfg(test)]
mod classes_tests;
mod cluster_version;
mod compatibility;
mod data_rollback;
mod first_issuer;
mod grids;
#[cfg(test)]
mod grids_tests;
mod initial_placement;
mod lifetimes;
mod lost_hosts;
pub(crate) mod new_revision;
mod nodes;
mod partitions;
#[cfg(test)]
mod partitions_tests;
mod private_methods;
#[cfg(test)]
mod project_tests;
mod record_keys;
pub(crate) mod records;
mod rollback;
#[cfg(test)]
mod rollback_tests;
mod schedule_starts;
mod shared_catalog;
#[cfg(test)]
mod shared_logs_tests;
pub(crate) mod stale_deployments;
#[cfg(test)]
mod stale_deployments_tests;
pub(crate) mod standby_indexes;
mod state;
mod stored;
#[cfg(test)]
pub(crate) mod test_catalog;

pub(crate) use self::change_set::CatalogReply;
pub(crate) use self::classes::version_summary;
pub(crate) use self::data_rollback::{check_start, is_rolled_back, rollback_error};
pub(crate) use self::record_keys::CatalogWrite;
#[cfg(test)]
pub(crate) use self::records::DeployRecord;
pub(crate) use self::records::{
    CatalogChange, CatalogCommand, NodeStateChange, PrepareIndexes, RemoveRecord, SplitGroupCommand,
};
pub(crate) use self::rollback::targets;
pub(crate) use self::shared_catalog::{CatalogContent, SharedCatalog};
pub(crate) use self::state::CatalogState;
pub(crate) use self::stored::put_catalog;
