//! Metrics and traces of a process.
//!
//! [`metrics`] records counters and histograms, and writes them in the `OpenMetrics` format.
//! [`trace`] creates spans and passes their context on, within a process and over the mesh.
//! [`failpoint`] lets a test end the process at a named point.
//!
//! This crate depends on `oprc-types`, although a telemetry crate usually knows nothing of its
//! application. Metrics of calls must not grow with names that clients invent, so they need the
//! catalog's list of classes and methods. Outcomes are counted by error code. The trace context is
//! a field of the mesh's requests.

pub mod failpoint;
pub mod metrics;
pub mod planted_bugs;
pub mod trace;
