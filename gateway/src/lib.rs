//! The gateway: a stateless server that translates HTTP requests into calls on the mesh, and their outcomes
//! into HTTP responses. It stores no data. What it knows of the cluster comes from the mesh's directory and
//! may be out of date; the host that receives a call decides.
//!
//! The path of a REST request:
//! 1. [`server`] accepts the connection.
//! 2. [`http`] applies CORS, traces the request, rejects those of foreign web pages, and finds resource and handler.
//! 3. [`auth`] identifies the caller and checks its permission; [`admission`] rejects the request if the
//!    gateway is overloaded.
//! 4. The handler in [`handlers`] parses the request, and calls the cluster through the shared
//!    `GatewayState`, which finds the leader and retries where that is safe.
//! 5. [`response_buffer`] limits the memory of responses that clients have not read yet.
//!
//! [`grpc`] and [`zenoh_api`] parse their requests into the same types and call the same functions.
//! [`event_stream`] distributes events to subscribers, [`openapi`] generates the API documents.
#![allow(
    rustdoc::private_intra_doc_links,
    reason = "this page is a map for readers of the code"
)]

mod admission;
mod auth;
mod config;
mod event_stream;
mod fair_share;
mod file_watcher;
#[cfg(test)]
mod fuzz_tests;
mod grpc;
mod handlers;
mod http;
mod internal_error_log;
mod line_budget;
mod metrics;
mod openapi;
mod response_buffer;
mod server;
mod shared_state;
mod subject_shares;
#[cfg(test)]
mod testing;
mod zenoh_api;

pub use auth::{Access, IssuerKeysError, JwtConfig, KeySource, KeySourceError, new_token};
pub use config::{GatewayConfig, MetricSources};
pub use http::allowed_hosts::{AllowedHosts, HostNameError};
pub use http::client_address::{ProxyNetworkError, TrustedProxies};
pub use http::cors::{CorsOrigins, OriginError};
pub use server::listener::{Gateway, GatewayError};
pub use server::tls::{TlsError, TlsFiles};
