//! Flags of the commands about classes and their versions.

use std::path::PathBuf;

use clap::Args;
use oprc_types::canary::CANARY_PERCENT_MAX;
use oprc_types::id::ClassName;

use super::client::ClientArgs;
use super::download::DownloadArgs;

/// Commands about one class.
#[derive(Debug, Args)]
pub(crate) struct ClassArgs {
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc deploy`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc deploy                                # reads oprc.toml in the current directory\n  \
    oprc deploy counter.wasm --class Counter\n  oprc deploy oci://ghcr.io/acme/counter:1.2\n  \
    oprc deploy --manifest counter/oprc.toml\n  \
    oprc deploy --dry-run                      # shows what would change\n  \
    oprc deploy --canary 10                    # for 10% of the objects, until oprc class promote or oprc class rollback"
)]
pub(crate) struct DeployArgs {
    /// The component: a file, `https://HOST/PATH.wasm` or `oci://HOST/REPOSITORY:TAG` [default: the one that the
    /// manifest names]
    ///
    /// With `@sha256:DIGEST` at the end, a remote component is deployed only if it has this digest.
    #[arg(value_name = "FILE.wasm|URL")]
    pub(crate) component: Option<PathBuf>,
    /// Name of the class [default: all classes of the manifest, or the name of the file]
    #[arg(long, value_name = "CLASS")]
    pub(crate) class: Option<ClassName>,
    /// The manifest [default: oprc.toml in the current directory, if it exists]
    #[arg(long, value_name = "FILE")]
    pub(crate) manifest: Option<PathBuf>,
    /// Deploy even if methods of the running version are missing or have other types, or stored values would be lost
    ///
    /// Also compiles a component again that the server refused before.
    #[arg(long)]
    pub(crate) force: bool,
    /// Deploy as a canary for this percentage of the class's objects, 1 to 99; repeat with another number to
    /// change it
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=i64::from(CANARY_PERCENT_MAX)))]
    pub(crate) canary: Option<u32>,
    /// Check the deployment, show what it would change, and deploy nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) download: DownloadArgs,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl DeployArgs {
    /// The flags that deploy what a manifest names.
    pub(crate) fn of_manifest(manifest: PathBuf, client: ClientArgs) -> Self {
        Self {
            component: None,
            class: None,
            manifest: Some(manifest),
            force: false,
            canary: None,
            dry_run: false,
            download: DownloadArgs::default(),
            client,
        }
    }
}

/// `oprc class promote`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class promote Counter")]
pub(crate) struct PromoteArgs {
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc class rollback`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class rollback Counter\n  oprc class rollback Counter --to 3"
)]
pub(crate) struct RollbackArgs {
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// Version to restore, as `oprc class versions` lists it
    ///
    /// The default is the version before the current one. While the class has a canary, the default is the
    /// current version, which ends the canary.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) to: Option<u64>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
