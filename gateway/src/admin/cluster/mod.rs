//! The cluster: its state, its hosts, grids and groups, the verification of replicas, and backups.

pub(crate) mod archive;
pub(crate) mod backup;
pub(crate) mod backup_times;
mod broken_links;
pub(crate) mod finalize;
pub(crate) mod grids;
pub(crate) mod hosts;
mod join_faults;
mod placement_warnings;
pub(crate) mod resize;
pub(crate) mod status;
pub(crate) mod verify;
pub(crate) mod workers;
