//! `oprc backup`: backs up a running cluster to a directory or a bucket, and creates a new cluster from a backup. See
//! [`restore_objects`] for single objects, and [`backup_archive`] for the times between backups.

use std::collections::HashSet;
use std::time::Duration;

use oprc_odgm::{OdgmConfig, OdgmError, RestoredCluster};
use oprc_types::clock::now_ms;

use super::create_backup::{self, size};
use super::point_in_time_restore::{
    SelectedBackup, prune_archive, restorable_times, verify_archive,
};
use super::{backup_archive, restore_objects};
use crate::args::{BackupAction, BackupArgs, BackupDirArgs, RestoreArgs};
use crate::backup_store::BackupStore;
use crate::failure::Failure;
use crate::output;

pub(crate) async fn run(args: BackupArgs) -> Result<(), Failure> {
    match args.action {
        BackupAction::Create(args) => create_backup::run(args).await,
        BackupAction::Archive(args) => backup_archive::run(args).await,
        BackupAction::PruneArchive(args) => prune_archive(&args).await,
        BackupAction::Ls(args) => list(&args).await,
        BackupAction::Verify(args) => verify(&args).await,
        BackupAction::Restore(args) => restore(args).await,
        BackupAction::RestoreObjects(args) => restore_objects::run(args).await,
    }
}

async fn list(args: &BackupDirArgs) -> Result<(), Failure> {
    let dir = BackupStore::open(&args.dir)?;
    let mut rows = Vec::new();
    for name in dir.existing_names().await? {
        let state = match dir.manifest(&name).await {
            Ok(manifest) => size(&manifest).to_string(),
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

async fn verify(args: &BackupDirArgs) -> Result<(), Failure> {
    let dir = BackupStore::open(&args.dir)?;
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

async fn restore(args: RestoreArgs) -> Result<(), Failure> {
    let RestoreArgs {
        dir,
        data_dir,
        backup,
        at,
    } = args;
    let selected = SelectedBackup::open(&dir, backup, at).await?;
    let SelectedBackup {
        store: dir,
        title,
        manifest,
        ..
    } = &selected;
    let operation = format!("restoring {title} into {}", data_dir.display());
    let failed = |error: OdgmError| Failure::operation(&operation, error);
    let age = Duration::from_millis(now_ms().saturating_sub(manifest.created_at_ms));
    let cluster = RestoredCluster::begin(OdgmConfig::new(&data_dir), age).await;
    let mut cluster = cluster.map_err(failed)?;
    for digest in &manifest.components {
        let restored = oprc_host::restore_component(&data_dir, &dir.read(digest).await?);
        restored.map_err(|source| Failure::Create {
            what: format!("component {digest}"),
            source,
        })?;
    }
    let progress = output::step_progress("restoring", manifest.pieces().count() as u64);
    for log in &manifest.logs {
        selected
            .restore_log(log, &mut cluster, &progress, failed)
            .await?;
    }
    cluster.finish().await.map_err(failed)?;
    progress.finish_and_clear();
    output::line(&format!(
        "restored {title}: now start a host with --data-dir {}",
        data_dir.display()
    ))
}
