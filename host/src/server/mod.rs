//! The running host, and what it serves to other processes.
//!
//! [`host`] starts and stops all parts. [`operation_dispatch`] serves the mesh, [`health_endpoint`]
//! the HTTP port, and [`metrics_exporter`] the metrics.

mod health_endpoint;
mod host;
mod metrics_exporter;
mod operation_dispatch;

pub use host::{Host, HostConfig, HostError};
