//! Flags for authentication: of a gateway, and of `oprc key`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use oprc_gateway::TlsFiles;
use oprc_types::access::Scope;
use oprc_types::id::KeyName;
use oprc_types::limits::{BURST, CALLS_PER_S, CONCURRENCY, PAYLOAD_KIB};

use super::client::ClientArgs;
use super::jwt::JwtArgs;
use super::limit_values::up_to;
use crate::duration;
use crate::failure::Failure;

/// Authentication of a gateway's clients.
#[derive(Debug, Args)]
#[command(next_help_heading = "Authentication")]
pub(crate) struct AccessArgs {
    /// Require an API key or a JWT with each request; `oprc key` manages the keys
    #[arg(long, env = "OPRC_AUTH")]
    pub(crate) auth: bool,
    /// File with the root token, which allows everything
    ///
    /// It is needed to create the first keys. `oprc key token` prints a new one. Only its owner may have access to
    /// it. With `oprc up` the default is the file root-key in the data directory, which is created at the first start.
    #[arg(
        long,
        env = "OPRC_ROOT_KEY_FILE",
        value_name = "FILE",
        hide_short_help = true
    )]
    pub(crate) root_key_file: Option<PathBuf>,
    /// Serve other machines without --auth
    #[arg(long, env = "OPRC_ALLOW_ANONYMOUS", hide_short_help = true)]
    pub(crate) allow_anonymous: bool,
    #[command(flatten)]
    pub(crate) jwt: JwtArgs,
}

/// TLS of a gateway.
#[derive(Debug, Args)]
#[command(next_help_heading = "TLS")]
#[allow(
    clippy::struct_field_names,
    reason = "the fields are named after the flags"
)]
pub(crate) struct TlsArgs {
    /// PEM file with the certificate chain; enables HTTPS
    ///
    /// The files are checked for changes every second, so they can be replaced while the server runs.
    #[arg(long, env = "OPRC_TLS_CERT", value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM file with the private key
    #[arg(long, env = "OPRC_TLS_KEY", value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// PEM file with the authorities that must have signed the clients' certificates; enables mutual TLS
    #[arg(
        long,
        env = "OPRC_TLS_CLIENT_CA",
        value_name = "FILE",
        hide_short_help = true
    )]
    pub(crate) tls_client_ca: Option<PathBuf>,
}

impl TlsArgs {
    /// The files to serve TLS with, or `None` for plain HTTP. Checked here because the parser of flags does
    /// not see values from the settings file.
    ///
    /// # Errors
    /// A flag is given without the ones that it needs.
    pub(crate) fn files(self) -> Result<Option<TlsFiles>, Failure> {
        let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
        match (self.tls_cert, self.tls_key, self.tls_client_ca) {
            (None, None, None) => Ok(None),
            (Some(certificate), Some(key), client_ca) => Ok(Some(TlsFiles {
                certificate,
                key,
                client_ca,
            })),
            (Some(_), None, _) => usage("--tls-cert needs --tls-key"),
            (None, Some(_), _) => usage("--tls-key needs --tls-cert"),
            (None, None, Some(_)) => usage("--tls-client-ca needs --tls-cert and --tls-key"),
        }
    }
}

/// `oprc key`.
#[derive(Debug, Args)]
pub(crate) struct KeyArgs {
    #[command(subcommand)]
    pub(crate) action: KeyAction,
}

/// Subcommands of `oprc key`.
#[derive(Debug, Subcommand)]
pub(crate) enum KeyAction {
    /// Create a key and print its token, which is shown only once
    Create(CreateKeyArgs),
    /// List the keys
    Ls(ClientArgs),
    /// Replace the token of a key and print the new one, which is shown only once
    Rotate(RotateKeyArgs),
    /// Make a key valid that was created while the gateway ran without --auth
    ///
    /// `oprc key ls` marks these keys as unconfirmed. Anyone who could reach the gateway can have created them.
    Confirm(KeyNameArgs),
    /// Revoke a key; it stops working within a second
    Revoke(RevokeKeyArgs),
    /// Print a new token for --root-key-file without sending a request
    Token,
}

/// `oprc key create`.
#[derive(Debug, Args)]
pub(crate) struct CreateKeyArgs {
    /// Name of the key
    #[arg(value_name = "NAME")]
    pub(crate) name: KeyName,
    /// What the key allows: read, call, invoke, deploy, http, metrics or admin; can be repeated
    ///
    /// `call` runs methods; `invoke` can also write objects directly.
    /// `read:Counter` is limited to one class, `read:Shop*` to the classes
    /// whose names begin with Shop. `http:https://api.example.com` lets the classes that the key deploys send
    /// requests there.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', required = true, value_parser = scope)]
    pub(crate) scopes: Vec<String>,
    /// Time after which the key expires, such as 12h or 90d [default: never]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) expires_in: Option<Duration>,
    /// Maximum rate of calls at each gateway [default: no limit]
    #[arg(long, value_name = "CALLS_PER_S", value_parser = up_to(CALLS_PER_S))]
    pub(crate) rate: Option<u64>,
    /// Maximum burst of calls after a pause [default: the calls of one second]
    #[arg(long, value_name = "CALLS", requires = "rate", value_parser = up_to(BURST))]
    pub(crate) burst: Option<u64>,
    /// Maximum number of concurrent calls at each gateway [default: no limit]
    #[arg(long, value_name = "CALLS", value_parser = up_to(CONCURRENCY))]
    pub(crate) concurrency: Option<u64>,
    /// Maximum body of a call, in KiB [default: the limit of the class]
    #[arg(long, value_name = "KIB", value_parser = up_to(PAYLOAD_KIB))]
    pub(crate) payload_kib: Option<u64>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc key rotate`.
#[derive(Debug, Args)]
pub(crate) struct RotateKeyArgs {
    /// Name of the key
    #[arg(value_name = "NAME")]
    pub(crate) name: KeyName,
    /// Time during which the old token stays valid, such as 1h [default: none]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) grace: Option<Duration>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc key revoke`.
#[derive(Debug, Args)]
pub(crate) struct RevokeKeyArgs {
    /// Name of the key
    #[arg(value_name = "NAME")]
    pub(crate) name: KeyName,
    /// Also stop the code of a stolen key: remove all classes that the key can deploy
    ///
    /// Their objects stay, and return when you deploy the classes again. These are then read-only, until
    /// `oprc class read-only CLASS off`. Not for a key that can deploy all classes.
    #[arg(long)]
    pub(crate) remove_classes: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc key confirm`.
#[derive(Debug, Args)]
pub(crate) struct KeyNameArgs {
    /// Name of the key
    #[arg(value_name = "NAME")]
    pub(crate) name: KeyName,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl KeyAction {
    /// The flags that name the server, if the action sends requests to one.
    pub(crate) fn client(&self) -> Option<&ClientArgs> {
        match self {
            Self::Create(args) => Some(&args.client),
            Self::Ls(client) => Some(client),
            Self::Rotate(args) => Some(&args.client),
            Self::Confirm(args) => Some(&args.client),
            Self::Revoke(args) => Some(&args.client),
            Self::Token => None,
        }
    }
}

fn scope(text: &str) -> Result<String, String> {
    Scope::parse(text)
        .map(|scope| scope.to_string())
        .map_err(|error| error.to_string())
}
