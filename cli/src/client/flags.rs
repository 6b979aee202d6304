//! Flags of every client command: the server, the credentials and the output format.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use reqwest::Url;

use crate::arguments::secret::Secret;
use crate::failure::Result;
use crate::terminal::output::Format;

/// The server that client commands use by default.
pub(crate) const DEFAULT_SERVER: &str = "http://127.0.0.1:8080";

/// Flags of every client command.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct ClientArgs {
    /// URL of the server, or several of one cluster with commas between them
    #[arg(long, env = "OPRC_SERVER", value_name = "URL", default_value = DEFAULT_SERVER)]
    pub(crate) server: Servers,
    /// API key or JWT, or dev.NAME for a made-up user of `oprc dev`
    ///
    /// Other users of this machine can read the command line: prefer the environment variable or
    /// --key-file.
    #[arg(
        long,
        env = "OPRC_KEY",
        value_name = "TOKEN",
        hide_env_values = true,
        hide_default_value = true,
        hide_short_help = true
    )]
    pub(crate) key: Option<Secret>,
    /// File with the API key or JWT, instead of --key
    #[arg(long, env = "OPRC_KEY_FILE", value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// PEM file with authorities to trust in addition to those of the system
    #[arg(long, env = "OPRC_CA", value_name = "FILE", hide_short_help = true)]
    pub(crate) ca: Option<PathBuf>,
    /// PEM file with the client's certificate and its private key, for mutual TLS
    #[arg(
        long,
        env = "OPRC_CLIENT_CERT",
        value_name = "FILE",
        hide_short_help = true
    )]
    pub(crate) client_cert: Option<PathBuf>,
    /// Output format
    #[arg(
        long,
        env = "OPRC_OUTPUT",
        value_name = "FORMAT",
        default_value = "table"
    )]
    pub(crate) output: Format,
}

impl ClientArgs {
    /// The flags for a server that needs no credentials.
    pub(crate) fn of_server(server: Url) -> Self {
        Self {
            server: Servers(vec![server]),
            key: None,
            key_file: None,
            ca: None,
            client_cert: None,
            output: Format::Table,
        }
    }
}

/// The gateways of one cluster: at least one.
#[derive(Debug, Clone)]
pub(crate) struct Servers(Vec<Url>);

impl Servers {
    pub(crate) fn first(&self) -> &Url {
        &self.0[0]
    }

    pub(crate) fn all(&self) -> &[Url] {
        &self.0
    }
}

impl FromStr for Servers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let urls: Vec<Url> = text.split(',').map(server_url).collect::<Result<_, _>>()?;
        let is_alike = |url: &Url| url.scheme() == urls[0].scheme() && url.path() == urls[0].path();
        if !urls.iter().all(is_alike) {
            return Err("the URLs may differ only in host and port".to_owned());
        }
        Ok(Self(urls))
    }
}

impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let urls: Vec<_> = self.0.iter().map(Url::as_str).collect();
        f.write_str(&urls.join(","))
    }
}

fn server_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
    url.ok_or_else(|| "expected a URL such as http://127.0.0.1:8080".to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn server_needs_a_scheme() {
        for text in ["http://localhost:8080", "https://localhost"] {
            assert!(server_url(text).is_ok());
        }
        for text in [
            "localhost:8080",
            "127.0.0.1:8080",
            "ftp://localhost",
            "http://",
            "",
        ] {
            assert!(server_url(text).unwrap_err().contains("http://"), "{text}");
        }
    }
}
