//! Flags about the mesh, the network between hosts, gateways and routers.

use std::path::PathBuf;

use clap::Args;

use super::client::Secret;

/// Heading of these flags in help texts.
pub(super) const MESH_HEADING: &str = "Mesh";

/// How a host or gateway joins the mesh.
#[derive(Debug, Args)]
#[command(next_help_heading = MESH_HEADING)]
pub(crate) struct MeshArgs {
    #[command(flatten)]
    pub(crate) links: LinkArgs,
    /// Name that separates clusters on one network
    #[arg(
        long,
        env = "OPRC_CLUSTER",
        value_name = "NAME",
        default_value = "",
        hide_short_help = true
    )]
    pub(crate) cluster: String,
}

/// Where a host or router accepts connections.
#[derive(Debug, Args)]
#[command(next_help_heading = MESH_HEADING)]
pub(crate) struct MeshListenArgs {
    /// Mesh endpoint on which this process accepts connections; can be repeated
    ///
    /// The default is tcp/127.0.0.1:7447, or the endpoints of the file that --zenoh-config names.
    #[arg(
        long,
        env = "OPRC_MESH_LISTEN",
        value_name = "ENDPOINT",
        value_delimiter = ','
    )]
    pub(crate) mesh_listen: Vec<String>,
}

/// How a process connects to others.
#[derive(Debug, Args)]
#[command(next_help_heading = MESH_HEADING)]
pub(crate) struct LinkArgs {
    /// Mesh endpoint of another process to connect to, such as quic/10.0.0.1:7447; can be repeated
    #[arg(
        long,
        env = "OPRC_JOIN",
        value_name = "ENDPOINT",
        value_delimiter = ','
    )]
    pub(crate) join: Vec<String>,
    /// Further host name or IP address by which others reach the quic/ endpoints of this process; can be repeated
    #[arg(
        long,
        env = "OPRC_MESH_NAME",
        value_name = "NAME",
        value_delimiter = ',',
        hide_short_help = true
    )]
    pub(crate) mesh_name: Vec<String>,
    /// Zenoh configuration file, for your own certificates on the mesh
    #[arg(
        long,
        env = "OPRC_ZENOH_CONFIG",
        value_name = "FILE",
        hide_short_help = true
    )]
    pub(crate) zenoh_config: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) secret: MeshSecretArgs,
}

/// Authentication on the mesh.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = MESH_HEADING)]
pub(crate) struct MeshSecretArgs {
    /// Secret that all processes of the mesh share
    ///
    /// Other users of this machine can read the command line: prefer the environment variable or
    /// --mesh-secret-file.
    #[arg(
        long,
        env = "OPRC_MESH_SECRET",
        value_name = "SECRET",
        hide_env_values = true,
        hide_default_value = true,
        hide_short_help = true
    )]
    pub(crate) mesh_secret: Option<Secret>,
    /// File with the secret, readable by its owner only; overrides --mesh-secret
    #[arg(
        long,
        env = "OPRC_MESH_SECRET_FILE",
        value_name = "FILE",
        hide_short_help = true
    )]
    pub(crate) mesh_secret_file: Option<PathBuf>,
    /// Accept mesh connections without a secret, even from other machines or with --auth
    #[arg(long, env = "OPRC_ALLOW_ANONYMOUS_MESH", hide_short_help = true)]
    pub(crate) allow_anonymous_mesh: bool,
}
