//! `oprc dev`.

use std::path::PathBuf;

use clap::Args;

use super::client::ClientArgs;

/// `oprc dev`.
#[derive(Debug, Args)]
#[command(
    after_help = "At the prompt:\n  alice.increment {\"by\": 5}    # calls a method of an object\n  \
    total                        # calls a function of the class\n  \
    Stock/tea.count              # calls another class of the project\n  \
    :logs                        # shows recent output of the class\n  :quit"
)]
pub(crate) struct DevArgs {
    /// Directory of the project, which contains its oprc.toml
    #[arg(value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
