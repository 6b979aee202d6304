//! `oprc backup`: backs up a running cluster to a directory or a bucket, and creates a new cluster
//! from a backup. See [`restore_objects`] for single objects, and [`archive`] for the times between
//! backups.

mod archive;
mod create;
pub(crate) mod point_in_time;
mod report;
mod restore_objects;
pub(crate) mod stored_objects;

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use futures::{StreamExt as _, stream};
use indicatif::HumanBytes;
use oprc_odgm::{OdgmConfig, OdgmError, RestoredCluster};
use oprc_types::clock::now_ms;

use self::archive::ArchiveArgs;
use self::create::InLocation;
use self::point_in_time::{
    BackupChoice, PruneArchiveArgs, SelectedBackup, prune_archive, restorable_times, verify_archive,
};
use self::restore_objects::{RestoreObjectsArgs, RewindArgs};
use crate::backup_store::BackupStore;
use crate::client::Remote;
use crate::failure::{Failure, Result, cannot_create};
use crate::terminal::output;

/// Subcommands of `oprc backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up the running cluster to a directory or an object store
    ///
    /// Data that an earlier backup in the same location already has is not stored again.
    /// Credentials and endpoint of an object store come from the standard environment variables,
    /// such as `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_ENDPOINT_URL`.
    Create(Remote<InLocation>),
    /// Store the changes since the last backup, so that the times between backups can be restored
    ///
    /// Each run adds a restore point, which is a time that can be restored; --follow adds a restore
    /// point in each interval. If there is no backup yet, or the hosts no longer have all changes,
    /// the command creates a backup.
    Archive(Remote<ArchiveArgs>),
    /// Delete the part of the archive that only earlier times need; this needs no server
    ///
    /// The archive then begins with the last backup before the time. All backups remain.
    PruneArchive(PruneArchiveArgs),
    /// List the backups in a location
    Ls(InLocation),
    /// Check that the backups in a location are complete; this needs no server
    Verify(InLocation),
    /// Create a new cluster from a backup; this needs no server
    ///
    /// Without --backup and --at, it restores the latest time that the backups and their archive
    /// have. Start the host with the new data directory afterwards. Other hosts can join it.
    Restore(RestoreArgs),
    /// Write objects of a backup into the running cluster
    ///
    /// Only their fields are restored. The class must be deployed. Objects that exist are not
    /// changed, unless --overwrite is set. If the archive continues after the newest backup, the
    /// command needs --at or --backup.
    RestoreObjects(Remote<RestoreObjectsArgs>),
    /// Give an object, or all objects of a class, the fields that they had at an earlier time
    ///
    /// This needs the archive of `oprc backup archive`. Objects that were deleted since are created
    /// again. Objects that did not exist at that time are not changed.
    Rewind(Remote<RewindArgs>),
}

/// `oprc backup restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    source: BackupChoice,
    /// Data directory of the first host of the new cluster; it must be empty, or not exist
    #[arg(long, env = "OPRC_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
}

pub(crate) async fn run(command: BackupCommand) -> Result<()> {
    match command {
        BackupCommand::Create(command) => command.run(create::run).await,
        BackupCommand::Archive(command) => command.run(archive::run).await,
        BackupCommand::PruneArchive(args) => prune_archive(&args).await,
        BackupCommand::Ls(args) => list(&args).await,
        BackupCommand::Verify(args) => verify(&args).await,
        BackupCommand::Restore(args) => restore(args).await,
        BackupCommand::RestoreObjects(command) => command.run(restore_objects::run).await,
        BackupCommand::Rewind(command) => command.run(restore_objects::rewind).await,
    }
}

async fn list(args: &InLocation) -> Result<()> {
    let dir = BackupStore::open(&args.location)?;
    let mut rows = Vec::new();
    let names = dir.existing_names().await?;
    let mut manifests = dir.manifests(&names).zip(stream::iter(names.clone()));
    while let Some((manifest, name)) = manifests.next().await {
        let state = match manifest {
            Ok(manifest) => HumanBytes(manifest.bytes()).to_string(),
            Err(failure @ Failure::ObjectStore { .. }) => return Err(failure),
            Err(_) => "unreadable: see `oprc backup verify`".to_owned(),
        };
        rows.push([name, state]);
    }
    output::line(&output::table(["backup", "size"], rows))?;
    let timeline = dir.timeline().await?;
    if timeline.segments.is_empty() {
        return Ok(());
    }
    output::line(&format!("\n{}", restorable_times(&timeline)))
}

async fn verify(args: &InLocation) -> Result<()> {
    let dir = BackupStore::open(&args.location)?;
    // Backups share pieces.
    let mut intact = HashSet::new();
    let mut damage = None;
    for name in dir.existing_names().await? {
        match dir.verify(&name, &mut intact).await {
            Ok(()) => output::line(&format!("{name}: complete"))?,
            // It says nothing about this backup, and the next one would wait as long.
            Err(failure @ Failure::ObjectStore { .. }) => return Err(failure),
            Err(failure) => {
                output::line(&format!("{name}: {failure}"))?;
                damage = Some(failure);
            }
        }
    }
    verify_archive(&dir).await?;
    damage.map_or(Ok(()), Err)
}

async fn restore(args: RestoreArgs) -> Result<()> {
    let RestoreArgs { source, data_dir } = args;
    let selected = SelectedBackup::latest_by_default(source).await?;
    let title = &selected.title;
    let manifest = &selected.manifest;
    let operation = format!("restoring {title} into {}", data_dir.display());
    let failed = |error: OdgmError| Failure::operation(&operation, error);
    let age = Duration::from_millis(now_ms().saturating_sub(manifest.created_at_ms));
    let cluster = RestoredCluster::begin(OdgmConfig::new(&data_dir), age).await;
    let cluster = cluster.map_err(failed)?;
    let digests = &manifest.components;
    let mut components = selected.store.read_all(digests).zip(stream::iter(digests));
    while let Some((component, digest)) = components.next().await {
        let restored = oprc_host::restore_component(&data_dir, &component?);
        restored.map_err(cannot_create(format!("component {digest}")))?;
    }
    let progress = output::step_progress("restoring", manifest.pieces().count() as u64);
    let groups: Vec<_> = manifest.groups.iter().collect();
    selected
        .restore_groups(&groups, &cluster, &progress, failed)
        .await?;
    cluster.finish().await.map_err(failed)?;
    progress.finish_and_clear();
    output::line(&format!(
        "restored {title}: now start a host with --data-dir {}",
        data_dir.display()
    ))
}
