//! The harness of the end-to-end tests. It runs the real `oprc` binary, and uses only its public
//! interfaces.
//!
//! - [`embedded!`] generates a test against `oprc up`, and [`both!`] one for each [`Kind`] of
//!   server.
//! - [`Server`] runs the processes, and prints their logs if the test fails. [`guests`] builds the
//!   components.
//! - [`Http`] sends requests, and [`Reply`] checks responses. [`Class`] and [`Object`] build the
//!   paths.
//! - [`Cluster`] runs several hosts, whose links can be cut.
//! - [`Ledger`] finds lost and duplicated writes, [`Registers`] checks linearizability, and
//!   [`Bank`] checks calls between objects.
//!
//! Tests wait for conditions ([`eventually`]), never for a time. They use [`seed::rng`], which
//! prints its seed. A test that needs more than the build tools has `#[ignore]`, and calls
//! [`require`].

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test harness fails by panicking"
)]

mod bank;
mod binary;
pub mod box_office;
mod browser;
mod class;
mod cluster;
mod cluster_conditions;
mod cluster_plan;
mod cluster_status;
mod databases;
mod events;
mod failure_output;
mod file_server;
mod files;
pub mod grpc;
pub mod guests;
pub mod heavy_components;
mod http;
mod http_origin;
pub mod jwt_issuer;
pub mod linearizability;
mod links;
mod load;
mod load_balancer;
mod message_ledger;
pub mod metrics;
mod minio;
mod model_server;
mod namespaces;
pub mod openapi;
mod page_review;
mod page_server;
pub mod page_steps;
mod process;
pub mod protocols;
mod proxy;
pub mod raw_http;
mod registers;
mod reply;
mod requirements;
mod resources;
mod runtime;
mod s3_server;
pub mod saga;
pub mod scripted;
pub mod seed;
mod server;
pub mod svg_chart;
mod terminal;
mod test_dirs;
mod trace_collector;
pub mod values;
mod waiting;
mod web_page;
pub mod zenoh_client;

pub use bank::{Bank, TransferKind};
pub use binary::{built_program, oprc, root};
pub use browser::Browser;
pub use class::{Class, Object, encode, multipart, unique};
pub use cluster::Cluster;
pub use cluster_plan::Plan;
pub use cluster_status::{ClusterStatus, PartitionStatus};
pub use databases::Databases;
pub use events::{Block, Events, brief};
pub use file_server::{FileServer, ServedFile};
pub use files::{copy, tool_dir, write_secret};
pub use http::{Call, ConnectionLost, Http, Ingress};
pub use http_origin::{HttpOrigin, ReceivedRequest};
pub use links::Party;
pub use load::{BackgroundLoad, LoadStopped};
pub use load_balancer::{LoadBalancer, Traffic};
pub use message_ledger::Ledger;
pub use minio::Minio;
pub use model_server::{ModelRequest, ModelServer};
pub use page_review::review_page;
pub use page_server::PageServer;
pub use process::{Cli, Process};
pub use proxy::{Flow, LINK_LEASE, Proxy};
pub use registers::{AccessPath, Consistency, Registers};
pub use reply::{Reply, tag};
pub use requirements::{require, require_program};
pub use resources::Resources;
pub use runtime::{TestArgument, run, run_on};
pub use s3_server::S3Server;
pub use server::{Kind, STOP_PATIENCE, Server};
pub use terminal::in_terminal;
pub use test_dirs::free_port;
pub use trace_collector::{Collector, Span};
pub use waiting::{PATIENCE, eventually, within};
pub use web_page::{Frames, Key, WebPage};

// Only tests and benches use these crates. As dev-dependencies, they would make `cargo build` and
// `cargo test` choose different features: see Cargo.toml.
use {
    criterion as _, proptest as _, syn as _, tokio_rustls as _, tonic_health as _,
    tonic_reflection as _, wat as _, wit_parser as _,
};
