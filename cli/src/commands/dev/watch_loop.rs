//! Builds and deploys a project after each change of its files.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use oprc_types::id::ClassName;
use oprc_types::manifest::Manifest;
use tokio::sync::watch;
use tokio::time::sleep;

use super::env_file::EnvFile;
use super::target::Target;
use crate::client::Client;
use crate::commands::cluster::grid;
use crate::commands::deploy::{self, DEFAULT_MANIFEST};
use crate::failure::Result;
use crate::project::{DevSession, SourceFiles, build_for_dev};
use crate::terminal::message;

/// Shortest pause between two readings of the files. A build starts after two equal ones.
const PAUSE_MIN: Duration = Duration::from_millis(40);
/// In a large project, the pause is four times as long as a reading, up to this time.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Builds and deploys the project in `dir` now and after each change, without end. Sends the names
/// of the deployed classes to `deployed`. If the build or the deployment fails, prints the error;
/// the previous version keeps running.
///
/// # Errors
/// The project has too many files.
pub(super) async fn run(
    dir: &Path,
    client: &Client,
    target: Target,
    deployed: &watch::Sender<Vec<ClassName>>,
) -> Result<()> {
    let own_port = target.own_port();
    let manifest_file = dir.join(DEFAULT_MANIFEST);
    // The server of this process chooses its mesh endpoints at its start.
    let is_closed_to_workers = own_port.is_some() && !deploy::needs_workers(dir);
    let session = DevSession::begin()
        .inspect_err(|error| {
            message::print(&format!(
                "warning: each build starts from nothing, because TMPDIR cannot hold a socket: {error}"
            ));
        })
        .ok();
    let mut env_file = EnvFile::new(dir, client, target);
    loop {
        // read before the build, so that a change during the build starts another one
        let mut files = SourceFiles::read(dir)?;
        let classes = deploy::read_manifest(&manifest_file).map(|(_, classes)| classes);
        let components: Vec<_> = classes
            .iter()
            .flatten()
            .filter_map(|class| prebuilt_component(dir, class))
            .collect();
        for component in &components {
            files.add(component.clone());
        }
        let assets: Vec<_> = classes
            .iter()
            .flatten()
            .filter_map(|class| Some(class.settings.assets()?.folder.clone()))
            .collect();
        let sites: Vec<_> = classes
            .iter()
            .flatten()
            .filter_map(|class| site_line(class, own_port))
            .collect();
        let result = async {
            let classes = classes?;
            let built = build_for_dev(dir, &classes, session.as_ref()).await;
            // read after the build, which may write them and must not start itself again
            files.refresh_assets(dir, &assets);
            built?;

            if own_port.is_some() {
                grid::create_missing(client, &classes).await?;
            }
            let purpose = target.check(client).await?;
            let configure = async |names: &[ClassName]| env_file.load(names).await;
            deploy::deploy_project(client, dir, purpose, configure).await
        };
        match result.await {
            Ok(names) => {
                for line in &sites {
                    message::print(line);
                }
                if is_closed_to_workers && deploy::needs_workers(dir) {
                    message::print("hint: start `oprc dev` again, so that workers can join");
                }
                deployed.send_replace(names);
            }
            Err(failure) => {
                message::failure(&failure, client.prints_json);
                deployed.send_modify(|_| ()); // the receivers learn of the attempt
            }
        }
        let changed = tokio::select! {
            changed = next_change(dir, &components, &assets, &files) => changed?,
            never = env_file.follow(deployed) => match never {},
        };
        message::print(&format!(
            "\n{} has changed",
            changed.strip_prefix(dir).unwrap_or(&changed).display()
        ));
    }
}

/// Tells where a browser finds a class that has `[class.http]`. Only the server of this process,
/// which listens on `own_port`, gives each class a site.
fn site_line(manifest: &Manifest, own_port: Option<u16>) -> Option<String> {
    manifest.settings.http.as_ref()?;
    let class = manifest.name.as_ref()?;
    let label = class.as_str().to_ascii_lowercase();
    Some(match own_port {
        Some(port) => format!("the site of {class} is on http://{label}.localhost:{port}"),
        None => format!(
            "hint: {class} has a site only if the running server has a flag such as --site {class}=:8081"
        ),
    })
}

/// The component of a class without a build command. Another tool builds it, so it is watched like
/// a source file.
fn prebuilt_component(dir: &Path, manifest: &Manifest) -> Option<PathBuf> {
    let component = manifest
        .component
        .as_ref()
        .filter(|_| manifest.build.is_none() && manifest.needs_component());
    component.map(|component| dir.join(component))
}

/// Waits until files differ from `before` and nothing writes to them any more. Returns one of them.
async fn next_change(
    dir: &Path,
    components: &[PathBuf],
    assets: &[String],
    before: &SourceFiles,
) -> Result<PathBuf> {
    let mut previous: Option<SourceFiles> = None;
    loop {
        let started = Instant::now();
        let mut files = SourceFiles::read(dir)?;
        for component in components {
            files.add(component.clone());
        }
        files.refresh_assets(dir, assets);
        if previous.as_ref() == Some(&files)
            && let Some(file) = before.changed_file(&files)
        {
            return Ok(file.to_owned());
        }
        previous = Some(files);
        sleep((started.elapsed() * 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
