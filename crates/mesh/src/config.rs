//! The configuration of a process on the mesh.

use std::path::PathBuf;

use crate::mesh_secret::MeshSecret;
use oprc_types::id::NodeId;

/// How a process joins the mesh. Without `listen`, `connect` and `zenoh_config` it has no network
/// connection, and only calls to itself work.
#[derive(Debug, Clone, Default)]
pub struct MeshConfig {
    /// The id of the host in this process, if there is one.
    pub node: Option<NodeId>,
    /// Separates clusters on one network; may be empty.
    pub cluster: String,
    /// Zenoh endpoints to listen on, such as `tcp/127.0.0.1:7447`.
    pub listen: Vec<String>,
    /// Zenoh endpoints to connect to. Zenoh retries without limit.
    pub connect: Vec<String>,
    /// The file in which the process keeps the addresses of the hosts that it has known, to find
    /// them after a restart.
    pub address_file: Option<PathBuf>,
    /// Host names and IP addresses by which others reach this process, besides those in `listen`.
    /// Its certificate contains them, if that is derived from the secret.
    pub names: Vec<String>,
    /// A Zenoh configuration file for other settings, such as TLS.
    pub zenoh_config: Option<PathBuf>,
    /// The secret that other processes must have to connect. Without one, any process can connect.
    pub secret: Option<MeshSecret>,
    /// How many open files connections with an unfinished handshake may take, if the process has
    /// few.
    pub handshakes_max: Option<usize>,
    /// How many open files established links may take. `None` means no limit.
    pub links_max: Option<usize>,
}

#[cfg(test)]
impl MeshConfig {
    /// A process with a secret that listens on loopback.
    pub(crate) fn on_free_quic_port() -> Self {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        Self {
            listen: vec![format!("quic/{}", socket.local_addr().unwrap())],
            secret: Some(MeshSecret::parse(&"s".repeat(32)).unwrap()),
            ..Self::default()
        }
    }
}
