//! The mesh: the network of hosts, gateways and routers, over Zenoh.
//!
//! The path of a call:
//! 1. [`cluster_client`] finds the host that can serve an operation, and retries where that is
//!    safe.
//! 2. [`Mesh::call`] sends the operation to that host. If the host is this process, its
//!    [`OperationHandler`] runs the operation directly.
//! 3. [`node`] sends a [`oprc_types::wire::Request`] with a correlation id and waits for the
//!    [`oprc_types::wire::Reply`]. On the other side it passes the operation to the host's
//!    [`OperationHandler`].
//! 4. [`transport`] combines all messages that wait for the same receiver into one frame, and
//!    publishes it.
//!
//! Local and remote calls have the same results and the same [`oprc_types::error::Problem`]s.
//!
//! Hosts also send each other datagrams ([`PeerNetwork::send_datagram`]), which have no response;
//! Raft uses them. The [`Directory`] contains what this process knows of the cluster. The feature
//! `testing` adds a network within one process.
#![allow(
    rustdoc::private_intra_doc_links,
    reason = "this page is a map for readers of the code"
)]

pub mod cluster_client;
mod cluster_directory;
mod config;
mod error;
pub mod listings;
mod mesh;
mod mesh_secret;
mod metrics;
mod node;
mod operation_handler;
mod peer_network;
mod routing;
#[cfg(feature = "testing")]
pub mod testing;
mod transport;
mod zenoh_clients;

pub use cluster_directory::Directory;
pub use config::MeshConfig;
pub use error::MeshError;
pub use mesh::Mesh;
pub use mesh_secret::{MeshSecret, SecretError};
pub use node::request_server::request_cancelled;
pub use node::worker_directory::{ExternalFunction, Worker};
pub use operation_handler::OperationHandler;
pub use peer_network::{DatagramReceiver, PeerNetwork, Priority};
pub use routing::router::Router;
pub use transport::connection::{OnMessage, SimulatedSession};
pub use transport::open_endpoints::OpenEndpoint;
pub use transport::session::OnToken;
pub use zenoh_clients::client_queries::{ClientQuery, ClientReply, QueryHandler, QueryServer};
pub use zenoh_clients::event_publisher::EventPublisher;
