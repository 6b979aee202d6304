//! This process as a node of the mesh: its calls to others, the requests that it serves, and the
//! liveness of other nodes.

mod caller_versions;
pub(crate) mod detours;
pub(crate) mod directory_updates;
mod failure_detector;
pub(crate) mod join_check;
mod lost_replies;
pub(crate) mod mesh_node;
mod peer_processes;
mod pending_calls;
pub(crate) mod reachability_logging;
pub(crate) mod reconnection;
mod reply_route;
pub(crate) mod request_server;
pub(crate) mod worker_directory;
