//! Flags of `oprc class config` and `oprc class secret`.

use clap::{Args, ValueEnum};
use oprc_types::id::ClassName;

use super::client::{ClientArgs, Secret};

/// `oprc class config`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class config set Shop CURRENCY=EUR TERMS=@terms.txt\n  oprc class config ls Shop\n  oprc class config rm Shop TERMS"
)]
pub(crate) struct ConfigArgs {
    /// What to do
    #[arg(value_name = "ACTION")]
    pub(crate) action: ConfigAction,
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// With set: the new values, where @FILE reads a file and @- standard input; with rm: the names
    #[arg(value_name = "NAME[=VALUE]", required_if_eq_any([("action", "set"), ("action", "rm")]))]
    pub(crate) values: Vec<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc class secret`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class secret set Shop API_KEY             # asks for the value\n  \
    oprc class secret set Shop API_KEY < api-key\n  oprc class secret ls Shop"
)]
pub(crate) struct SecretArgs {
    /// What to do
    #[arg(value_name = "ACTION")]
    pub(crate) action: ConfigAction,
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// With set and rm: the name of the secret. The value is read from standard input; a terminal does not show it. A single
    /// line loses its line break
    #[arg(value_name = "NAME", required_if_eq_any([("action", "set"), ("action", "rm")]))]
    pub(crate) name: Option<Secret>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc class config` and `oprc class secret`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ConfigAction {
    /// Add or replace
    Set,
    /// List
    Ls,
    /// Remove
    Rm,
}
