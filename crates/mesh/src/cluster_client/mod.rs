//! Sends operations to the host that can serve them, wherever it is, and retries where that is
//! safe.
//!
//! [`client`] holds the loop: it builds the operation, asks [`host_selection`] for a host, sends,
//! learns from the response, and asks [`retry`] what follows a failure. [`catalog_refresh`] reads
//! the catalog from a host if the own copy is too old.
//!
//! [`attempts`] decides which of several hosts is asked, and for how long. Requests that do not
//! pass this client, such as those between the grids of hosts, use it too.

mod attempts;
mod catalog_refresh;
mod client;
mod host_selection;
mod retry;

pub use attempts::{Attempts, Candidates};
pub use client::{ClusterClient, ClusterRequest};
pub use host_selection::Target;
pub use retry::{Idempotency, is_retriable, no_host};
