//! Reads the objects of a backup, for the commands that show or restore them.

use futures::{StreamExt as _, TryStreamExt as _};
use oprc_odgm::{BackupObjects, ObjectPart, OdgmError};
use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::id::{ClassId, ClassName};

use super::point_in_time::SelectedBackup;
use crate::arguments::address::Address;
use crate::backup_store::{BackupStore, GroupState, Manifest};
use crate::failure::{Failure, Result};
use crate::terminal::output;

/// Hands the parts of an object, or of all objects of a class, to `receive` in order.
///
/// # Errors
/// The backup does not have the class or the object, or it is damaged; `receive` fails.
pub(crate) async fn read_objects(
    selected: &SelectedBackup,
    address: &Address,
    mut receive: impl AsyncFnMut(Vec<ObjectPart>) -> Result<()>,
) -> Result<()> {
    let SelectedBackup { store, title, .. } = selected;
    let manifest = &selected.manifest;
    let absent = || Failure::Usage(format!("{title} does not have {address}"));
    let failed = |error: OdgmError| Failure::operation(format!("reading {title}"), error);
    let number = class_number(store, manifest, &address.class, failed)
        .await?
        .ok_or_else(absent)?;
    let progress = output::step_progress("reading", manifest.pieces().count() as u64);
    let mut is_found = false;
    let groups = manifest
        .groups
        .iter()
        .filter(|group| group.group != CATALOG_GROUP);
    let mut all_pieces = store.read_all(groups.clone().flat_map(GroupState::digests));
    for group in groups {
        let mut objects = BackupObjects::new(number, address.object.clone());
        let mut pieces = all_pieces.by_ref().take(group.pieces.len());
        while let Some(piece) = pieces.try_next().await? {
            let parts = objects.add(piece).map_err(failed)?;
            is_found |= !parts.is_empty();
            receive(parts).await?;
            progress.inc(1);
        }
        let last = objects.finish();
        is_found |= last.is_some();
        receive(last.into_iter().collect()).await?;
    }
    progress.finish_and_clear();
    if address.object.is_some() && !is_found {
        return Err(absent());
    }
    Ok(())
}

/// The number of a class in the backup; `None` if the backup does not have the class.
async fn class_number(
    dir: &BackupStore,
    manifest: &Manifest,
    class: &ClassName,
    failed: impl Fn(OdgmError) -> Failure,
) -> Result<Option<ClassId>> {
    let catalog = manifest
        .groups
        .iter()
        .filter(|group| group.group == CATALOG_GROUP);
    for piece in catalog.flat_map(|group| &group.pieces) {
        let number =
            BackupObjects::class_number(dir.read(&piece.digest).await?, class).map_err(&failed)?;
        if number.is_some() {
            return Ok(number);
        }
    }
    Ok(None)
}
