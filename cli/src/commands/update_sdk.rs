//! `oprc update-sdk`: gives a project the SDK and the WIT of this program.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use clap::Args;
use tokio::process::Command;

use crate::failure::{Failure, Result, during};
use crate::project::{PackageManager, SdkCopies};
use crate::server::version::VERSION;
use crate::terminal::{message, output};

/// `oprc update-sdk`.
#[derive(Debug, Args)]
pub(crate) struct UpdateSdkArgs {
    /// Directory of the project
    #[arg(value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,
}

/// How the packages that an SDK needs are installed. Cargo does that in each build.
struct Installation {
    manager: PackageManager,
    /// A file that shows that this command has installed them before.
    sign: &'static str,
    command: &'static str,
}

const INSTALLATIONS: [Installation; 2] = [
    Installation {
        manager: PackageManager::Npm,
        sign: "node_modules/.package-lock.json",
        command: "npm install",
    },
    Installation {
        manager: PackageManager::Pip,
        sign: ".venv/bin/pip",
        command: ".venv/bin/python -m pip install -r requirements.txt",
    },
];

pub(crate) async fn run(args: &UpdateSdkArgs) -> Result<()> {
    let dir = &args.dir;
    let copies = SdkCopies::find(dir);
    if copies.is_empty() {
        let detail = format!(
            "{} has no copy of an SDK in vendor/ or oprc_sdk/",
            dir.display()
        );
        let hint = "name a project of `oprc new`; update an installed SDK with its package \
                    manager, and the WIT of a component without an SDK with `oprc wit`";
        return Err(Failure::Unsuccessful(detail, hint));
    }

    let outdated = copies.outdated().join(", ");
    if outdated.is_empty() {
        output::line(&format!("the project has the SDK of oprc {VERSION}"))?;
    } else {
        let backup = copies.update().map_err(|error| {
            let hint = "nothing is lost; run the command again to finish the update";
            Failure::Unsuccessful(format!("cannot update {outdated}: {error}"), hint)
        })?;
        output::line(&format!(
            "updated {outdated} to oprc {VERSION}\nthe previous files, with any change of yours, are in {}",
            backup.display()
        ))?;
    }

    // Also without a change, because the last run may have failed here.
    for installation in INSTALLATIONS.iter().filter(|it| copies.uses(it.manager)) {
        installation.run(dir).await?;
    }
    Ok(())
}

/// Prints a warning if the project has other SDKs than this program.
pub(super) fn warn_if_outdated(dir: &Path) {
    let outdated = SdkCopies::find(dir).outdated().join(", ");
    if !outdated.is_empty() {
        message::print(&format!(
            "warning: the project has another SDK than oprc {VERSION}, in {outdated}\n\
             hint: `oprc update-sdk` replaces it"
        ));
    }
}

impl Installation {
    /// Leaves a project alone whose packages another tool has installed, or none.
    async fn run(&self, dir: &Path) -> Result<()> {
        let command = self.command;
        if !dir.join(self.sign).exists() {
            message::print("hint: install the packages of the project before its next build");
            return Ok(());
        }

        message::print(&format!("running `{command}`"));
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).current_dir(dir);
        let status = shell.stdin(Stdio::null()).stdout(io::stderr()).status();
        let status = status.await.map_err(during("installing the packages"))?;
        if status.success() {
            return Ok(());
        }
        let hint = "the SDK is up to date; run `oprc update-sdk` again to install its packages";
        let detail = format!("`{command}` failed: {status}");
        Err(Failure::Unsuccessful(detail, hint))
    }
}
