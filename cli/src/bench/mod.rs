//! `oprc bench`: measures a running server with the same load as a bare HTTP handler, or as the peers of `--compare`.
//!
//! The systems take turns, so that other load on the machine affects all. Their ratios can be compared between
//! machines; the rates cannot. The bare handler is left out for a server on another machine, and for the requests of
//! `--call` and `--post`.

mod bare_handler;
mod connection;
mod endpoint;
mod load;
mod measure;
mod peers;
mod pgbench;
mod processor_time;
mod random_requests;
mod report;
mod run;
mod workload;

pub(crate) use bare_handler::serve as serve_bare_handler;
pub(crate) use run::run;
