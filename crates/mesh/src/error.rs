//! Errors of the mesh itself, as opposed to failed operations.

/// A failure of the mesh itself, as opposed to a failed operation.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    /// Zenoh rejected a setting.
    #[error("mesh setting {key}: {source}")]
    Setting {
        /// The setting and its value, or the path of the file.
        key: String,
        /// Zenoh's error.
        source: zenoh::Error,
    },
    /// The mesh cannot use an endpoint of this kind.
    #[error("mesh endpoint {endpoint}: {reason}")]
    Endpoint {
        /// The endpoint as configured.
        endpoint: String,
        /// Why not, and what to use instead.
        reason: &'static str,
    },
    /// The mesh secret could not be passed to Zenoh.
    #[error("handing the mesh secret to Zenoh: {source}")]
    Secret {
        /// The system's error.
        source: std::io::Error,
    },
    /// The session could not be opened.
    #[error("opening the mesh (listen: {listen}; connect: {connect}): {source}")]
    Open {
        /// The endpoints to listen on.
        listen: String,
        /// The endpoints to connect to.
        connect: String,
        /// Zenoh's error.
        source: zenoh::Error,
    },
    /// A declaration on the session failed.
    #[error("declaring {key} on the mesh: {source}")]
    Declare {
        /// The key expression.
        key: String,
        /// Zenoh's error.
        source: zenoh::Error,
    },
    /// The send queue of a peer is full. The message was not sent.
    #[error("too much waits to be sent to {peer}")]
    Congested {
        /// The peer, or its key expression.
        peer: String,
    },
    /// The thread that sends could not be started.
    #[error("starting a thread to send from: {source}")]
    Thread {
        /// The system's error.
        source: std::io::Error,
    },
    /// Only a host can do this, and this process has no node id.
    #[error("a process without a host id is no host")]
    NoNode,
    /// This process has left the mesh.
    #[error("this process has left the mesh")]
    Closed,
}
