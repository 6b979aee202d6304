//! Flags of `oprc class client`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use oprc_types::id::ClassName;

use super::client::ClientArgs;

/// `oprc class client`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  oprc class client Counter --lang python --out counter_client.py"
)]
pub(crate) struct ClientCodeArgs {
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// Programming language of the client
    #[arg(long, value_name = "LANG")]
    pub(crate) lang: ClientLanguage,
    /// File to write, which is replaced if it exists [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Programming language of a generated client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClientLanguage {
    /// TypeScript for browsers, Node.js, Deno and Bun
    Ts,
    /// Python with the standard library only
    Python,
    /// Rust with reqwest and serde
    Rust,
}
