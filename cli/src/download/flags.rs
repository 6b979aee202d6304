//! Flags of commands that download a component.

use clap::Args;

use crate::arguments::secret::Secret;

/// Flags of commands that download a component.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct DownloadArgs {
    /// The only registry that gets the user name and password, such as `ghcr.io` or
    /// `localhost:5000` (experimental)
    #[arg(
        long,
        env = "OPRC_REGISTRY_HOST",
        value_name = "HOST",
        hide_short_help = true
    )]
    pub(crate) registry_host: Option<String>,
    /// User name for the registry of the component (experimental) [default: the login that `docker
    /// login` has stored]
    #[arg(
        long,
        env = "OPRC_REGISTRY_USER",
        value_name = "NAME",
        hide_short_help = true
    )]
    pub(crate) registry_user: Option<String>,
    /// Password or access token for the registry (experimental)
    ///
    /// Other users of this machine can read the command line: prefer the environment variable.
    #[arg(
        long,
        env = "OPRC_REGISTRY_PASSWORD",
        value_name = "PASSWORD",
        hide_env_values = true,
        hide_default_value = true,
        hide_short_help = true
    )]
    pub(crate) registry_password: Option<Secret>,
    /// Allow downloads over HTTP: of `http://` URLs, and from registries, which are then not
    /// addressed over HTTPS
    ///
    /// Downloads from this machine need no flag.
    #[arg(long, hide_short_help = true)]
    pub(crate) plain_http: bool,
}
