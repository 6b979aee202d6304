//! The gateway: a stateless axum application that translates HTTP requests into calls on the mesh.
//! It stores no data. What it knows of the cluster comes from the mesh's directory and may be out
//! of date; the host that receives a call decides.
//!
//! The path of a request:
//! 1. [`server`] accepts the connection and serves it with hyper. It directs a request to a site to
//!    the HTTP handler of its class.
//! 2. [`routes`] lists every route with the scope that it needs, and builds the router.
//! 3. [`layers`] trace the request, reject those of foreign web pages, identify and authorise the
//!    caller, apply the [`limits`], and read the body.
//! 4. The handler takes its extractors from [`http`], and calls one of the [`operations`]. These
//!    reach the cluster through a [`context`], which finds the leader and retries if that is safe.
//!
//! The handlers are in [`rest`] (calls and objects), [`admin`], [`logs`], [`events`] and
//! [`web_socket`]. [`grpc`], [`mcp`] and [`zenoh_api`] call the same operations. [`openapi`]
//! completes the API documents. [`live`] repeats the calls that clients subscribe to.
#![allow(
    rustdoc::private_intra_doc_links,
    reason = "this page is a map for readers of the code"
)]

mod admin;
mod audit;
mod audit_budget;
mod auth;
mod config;
mod context;
mod deadline;
pub mod documents;
mod error;
mod events;
mod file_watcher;
#[cfg(test)]
mod fuzz_tests;
mod grpc;
mod held_connections;
mod http;
mod layers;
mod limits;
mod live;
mod log_budget;
mod logs;
mod mcp;
mod metrics;
mod openapi;
mod operations;
mod redaction;
mod rest;
mod routes;
mod server;
mod spans;
mod state;
#[cfg(test)]
mod test_types;
#[cfg(test)]
mod testing;
mod tls;
mod web_socket;
mod zenoh_api;

pub use auth::{
    Access, IssuerKeysError, JwtConfig, KeySource, KeySourceError, MADE_UP_USER_PREFIX, PublicUrl,
    PublicUrlError, new_token,
};
pub use config::allowed_hosts::{AllowedHosts, HostNameError};
pub use config::cors_origins::{CorsOrigins, OriginError};
pub use config::sites::{Site, SiteAddress, SiteError, Sites};
pub use config::trusted_proxies::{ProxyNetworkError, TrustedProxies};
pub use config::{GatewayConfig, MetricSources};
pub use server::{Gateway, GatewayError};
pub use tls::{TlsError, TlsFiles};
