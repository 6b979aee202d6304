//! Turns a time into a backup: applies the archive to the backup before that time, and stores the
//! result as a temporary backup. So the commands that read backups need not know about archives.
//! Also lists, checks and prunes the archive.

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use indicatif::ProgressBar;
use oprc_odgm::{OdgmConfig, OdgmError, ReplayedLogs, RestoredCluster};
use oprc_types::id::GroupId;

use crate::arguments::past_time::PastTime;
use crate::backup_store::{
    BackupStore, GroupState, Manifest, Piece, ReplayPlan, SegmentName, TimeRange, Timeline,
};
use crate::failure::{Failure, Result, cannot_create};
use crate::terminal::message;
use crate::terminal::output::{self, counted};

/// The arguments that choose a backup or a time.
#[derive(Debug, Args)]
pub(crate) struct BackupChoice {
    /// Location of the backups, as for `oprc backup create`
    pub(super) location: PathBuf,
    /// Name of the backup, as `oprc backup ls` shows it, or `latest`
    ///
    /// Without --at, the changes in the archive after this backup are left out.
    #[arg(long, value_name = "NAME")]
    pub(super) backup: Option<String>,
    /// Restore the state of this time from the archive, such as 2026-12-01T14:05:00Z or '10m ago'
    #[arg(long, value_name = "TIME")]
    pub(super) at: Option<PastTime>,
}

/// As the name of a backup, this selects the newest one.
const LATEST: &str = "latest";

/// A restore point that is older at the requested time is restored only if no group has changed
/// until the next restore point.
const RESTORE_POINT_AGE_MS_MAX: u64 = 60_000;

/// `oprc backup prune-archive`.
#[derive(Debug, Args)]
pub(crate) struct PruneArchiveArgs {
    /// Location of the backups and their archive
    #[arg(value_name = "LOCATION")]
    pub(crate) dir: PathBuf,
    /// The earliest time that must remain, such as '7d ago'
    #[arg(long, value_name = "TIME")]
    pub(crate) before: PastTime,
}

/// The backup that a command reads.
pub(crate) struct SelectedBackup {
    pub(super) store: BackupStore,
    /// For messages: "the backup NAME", or "the state of TIME".
    pub(crate) title: String,
    pub(super) manifest: Manifest,
    _temporary: Option<tempfile::TempDir>,
}

impl SelectedBackup {
    /// Selects what the flags name, and without flags the latest state that can be restored.
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub(super) async fn latest_by_default(choice: BackupChoice) -> Result<Self> {
        if choice.backup.is_some() || choice.at.is_some() {
            return Self::open(&choice.location, choice.backup, choice.at).await;
        }
        let newest = Self::open(&choice.location, None, None).await?;
        let archived = async {
            let timeline = newest.store.timeline().await?;
            let Some(time) = newest.end_of_archive(&timeline) else {
                return Ok(None);
            };
            Self::at(newest.store.clone(), &timeline, time)
                .await
                .map(Some)
        };
        let archived = Box::pin(archived).await.inspect_err(|_: &Failure| {
            message::print(
                "note: the archive cannot be applied; --at selects an earlier time, and \
                 `--backup latest` restores the newest backup without the archive",
            );
        })?;
        Ok(archived.unwrap_or(newest))
    }

    /// Selects what the flags name, and without flags the newest backup unless the archive has
    /// later changes. For single objects, no default is right then: the backup has old values, and
    /// the end of the archive already has the deletion or the damage that a restore is to undo.
    ///
    /// # Errors
    /// The archive continues after the newest backup, and the flags choose nothing; those of
    /// [`Self::open`].
    pub(super) async fn unambiguous(choice: BackupChoice) -> Result<Self> {
        let is_chosen = choice.backup.is_some() || choice.at.is_some();
        let selected = Self::open(&choice.location, choice.backup, choice.at).await?;
        if !is_chosen && let Some(time) = selected.end_of_archive(&selected.store.timeline().await?)
        {
            return Err(Failure::Usage(format!(
                "the archive continues after {}, up to {time}; choose the last time at which the \
                 objects were intact with --at TIME, or the backup with `--backup latest`",
                selected.title
            )));
        }
        Ok(selected)
    }

    /// Without a time, selects the backup with this name, or the newest. With a time, makes a
    /// backup of the last restore point up to it; the name then restricts which backup is
    /// continued.
    ///
    /// # Errors
    /// The time cannot be restored; a file is missing or damaged.
    pub(crate) async fn open(
        location: &Path,
        name: Option<String>,
        time: Option<PastTime>,
    ) -> Result<Self> {
        let store = BackupStore::open(location)?;
        let name = name.filter(|name| name != LATEST);
        let Some(time) = time else {
            return Self::stored(store, name).await;
        };
        let timeline = timeline_from(&store, name.as_deref()).await?;
        Self::at(store, &timeline, time).await
    }

    /// Makes a backup of the last restore point up to `time`.
    async fn at(store: BackupStore, timeline: &Timeline, time: PastTime) -> Result<Self> {
        let Some(plan) = timeline.plan(time.0) else {
            let ranges = restorable_times(timeline);
            return Err(Failure::Usage(format!(
                "{} cannot restore {time}; {ranges}",
                store.files
            )));
        };
        check_restore_point_age(&store, &plan, time).await?;
        let base = Self::stored(store, Some(plan.base.name.clone())).await?;
        match plan.segments.last() {
            None => Ok(base),
            Some(last) => Box::pin(base.continued(&plan.segments, last)).await,
        }
    }

    async fn stored(store: BackupStore, name: Option<String>) -> Result<Self> {
        let (name, manifest) = store.select(name).await?;
        Ok(Self {
            store,
            title: format!("the backup {name}"),
            manifest,
            _temporary: None,
        })
    }

    /// The latest time that the location can restore, if that time is after this backup.
    fn end_of_archive(&self, timeline: &Timeline) -> Option<PastTime> {
        let newest = timeline.ranges().pop();
        let later = newest.filter(|range| range.last_ms > self.manifest.origin.time_ms);
        later.map(|range| PastTime(range.last_ms))
    }

    /// Applies segments, which end with `last`, to this backup.
    async fn continued(&self, segments: &[&SegmentName], last: &SegmentName) -> Result<Self> {
        let mut manifest = self.store.segment(last).await?.restore_point;
        let temporary = tempfile::Builder::new()
            .prefix("oprc-replay-")
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir()
            .map_err(cannot_create("a temporary directory"))?;
        let data_dir = temporary.path().join("data");
        let replayed = self.replay(segments, &manifest, &data_dir).await?;
        let store = BackupStore::open(&temporary.path().join("backup"))?;
        for group in &mut manifest.groups {
            replayed
                .check_end(group.group, group.term, group.index)
                .map_err(|error| self.failed(error))?;
            let mut after = Bytes::new();
            while let Some(piece) = replayed
                .next_piece(group.group, &mut after)
                .map_err(|error| self.failed(error))?
            {
                group.pieces.push(Piece {
                    bytes: piece.len() as u64,
                    digest: store.put(piece).await?,
                    end: String::new(), // No later backup is compared with this one.
                });
            }
        }
        let mut components = self.store.archived_components(manifest.components.iter());
        while let Some(component) = components.try_next().await? {
            store.put(component).await?;
        }
        drop(components);
        Ok(Self {
            store,
            title: format!("the state of {}", PastTime(last.to_ms)),
            manifest,
            _temporary: Some(temporary),
        })
    }

    /// Restores the groups that still exist at `restore_point` into `data_dir`, and applies
    /// segments to them.
    async fn replay(
        &self,
        segments: &[&SegmentName],
        restore_point: &Manifest,
        data_dir: &Path,
    ) -> Result<ReplayedLogs> {
        let failed = |error| self.failed(error);
        let cluster = RestoredCluster::begin(OdgmConfig::new(data_dir), Duration::ZERO).await;
        let cluster = cluster.map_err(failed)?;
        let groups: Vec<GroupId> = restore_point
            .groups
            .iter()
            .map(|group| group.group)
            .collect();
        let steps = self.manifest.pieces().count() + segments.len();
        let progress = output::step_progress("replaying", steps as u64);
        let remaining: Vec<&GroupState> = self
            .manifest
            .groups
            .iter()
            .filter(|group| groups.contains(&group.group))
            .collect();
        self.restore_groups(&remaining, &cluster, &progress, failed)
            .await?;
        let mut replayed = cluster.replay(&groups).map_err(failed)?;
        let mut files = Vec::new();
        let mut contents = self
            .store
            .segments(segments.iter().copied())
            .zip(stream::iter(segments));
        while let Some((segment, &name)) = contents.next().await {
            let digests = segment?.entries;
            progress.inc_length(digests.len() as u64);
            files.extend(digests.into_iter().map(|digest| (name, digest)));
            progress.inc(1);
        }
        let mut all_entries = self.store.all_entries(&files);
        while let Some(entries) = all_entries.try_next().await? {
            replayed.apply(entries).map_err(failed)?;
            progress.inc(1);
        }
        progress.finish_and_clear();
        Ok(replayed)
    }

    /// Gives a new cluster the states of these groups of the backup. Each piece is a step of
    /// `progress`.
    pub(super) async fn restore_groups(
        &self,
        groups: &[&GroupState],
        cluster: &RestoredCluster,
        progress: &ProgressBar,
        failed: impl Fn(OdgmError) -> Failure,
    ) -> Result<()> {
        let mut all_pieces = self
            .store
            .read_all(groups.iter().flat_map(|group| group.digests()));
        for group in groups {
            let mut state = cluster.begin_group(group.group).await.map_err(&failed)?;
            let mut pieces = all_pieces.by_ref().take(group.pieces.len());
            while let Some(piece) = pieces.try_next().await? {
                state.add(piece).await.map_err(&failed)?;
                progress.inc(1);
            }
            state
                .finish(group.term, group.index)
                .await
                .map_err(&failed)?;
        }
        Ok(())
    }

    fn failed(&self, error: OdgmError) -> Failure {
        Failure::operation(format!("applying the archive to {}", self.title), error)
    }
}

/// The timeline of a store. With a name, only this backup is continued.
async fn timeline_from(store: &BackupStore, name: Option<&str>) -> Result<Timeline> {
    let mut timeline = store.timeline().await?;
    timeline
        .bases
        .retain(|base| name.is_none_or(|name| name == base.name));
    Ok(timeline)
}

/// Fails if the state of a plan may lack much of what happened before `time`, as when the archiver
/// was not running.
async fn check_restore_point_age(
    store: &BackupStore,
    plan: &ReplayPlan<'_>,
    time: PastTime,
) -> Result<()> {
    let last = plan.segments.last();
    let restore_point_ms = last.map_or(plan.base.origin.time_ms, |last| last.to_ms);
    let Some(next) = plan
        .next
        .filter(|_| time.0 - restore_point_ms > RESTORE_POINT_AGE_MS_MAX)
    else {
        return Ok(());
    };
    // Not the entries of the next segment: they may begin before a backup.
    let restore_point = match last {
        Some(last) => store.segment(last).await?.restore_point,
        None => store.manifest(&plan.base.name).await?,
    };
    let indexes = |restore_point: Manifest| -> BTreeMap<GroupId, u64> {
        restore_point
            .groups
            .iter()
            .map(|group| (group.group, group.index))
            .collect()
    };
    if indexes(restore_point) == indexes(store.segment(next).await?.restore_point) {
        return Ok(());
    }
    Err(Failure::Usage(format!(
        "{} cannot restore {time}: the last state before it is more than a minute older, and changes followed; \
         name the time of that state, {}, or of the next restore point, {}",
        store.files,
        PastTime(restore_point_ms),
        PastTime(next.to_ms)
    )))
}

/// Says which times can be restored.
pub(super) fn restorable_times(timeline: &Timeline) -> String {
    let text = |&TimeRange { first_ms, last_ms }: &TimeRange| {
        if first_ms == last_ms {
            format!("  {}", PastTime(first_ms))
        } else {
            format!("  {} to {}", PastTime(first_ms), PastTime(last_ms))
        }
    };
    if timeline.bases.is_empty() {
        return "there is no backup that an archive can continue".to_owned();
    }
    let ranges: Vec<String> = timeline.ranges().iter().map(text).collect();
    format!("these times can be restored:\n{}", ranges.join("\n"))
}

/// `oprc backup prune-archive`.
pub(super) async fn prune_archive(args: &PruneArchiveArgs) -> Result<()> {
    let store = BackupStore::open(&args.dir)?;
    store.existing_names().await?;
    let deleted = match store.timeline().await?.first_needed(args.before.0) {
        Some(base) => {
            // If this backup is damaged, only the older segments lead to the times after it.
            store.verify(&base.name, &mut HashSet::new()).await?;
            store.delete_segments(base.origin.time_ms).await?
        }
        None => 0,
    };
    let times = restorable_times(&store.timeline().await?);
    let segments = counted(deleted as u64, "segment");
    output::line(&format!("deleted {segments} of the archive; {times}"))
}

/// Checks all files of the archive, if there is one, and prints the result. Fails with the last
/// damage.
pub(super) async fn verify_archive(store: &BackupStore) -> Result<()> {
    let names = store.timeline().await?.segments;
    let mut damage = None;
    let mut files = Vec::new();
    // Each component with the first segment that needs it.
    let mut components = BTreeMap::new();
    let segments = store.segments(&names);
    check_files(segments, &names, &mut damage, |name, segment| {
        files.extend(segment.entries.into_iter().map(|digest| (name, digest)));
        for digest in segment.restore_point.components {
            components.entry(digest).or_insert(name);
        }
    })
    .await?;
    let owners = files.iter().map(|(name, _)| *name);
    check_files(store.all_entries(&files), owners, &mut damage, |_, _| ()).await?;
    let contents = store.archived_components(components.keys());
    check_files(
        contents,
        components.values().copied(),
        &mut damage,
        |_, _| (),
    )
    .await?;
    match damage {
        Some(damage) => Err(damage),
        None if names.is_empty() => Ok(()),
        None => output::line("archive: intact"),
    }
}

/// Reads `files`. Each file belongs to the segment at the same position in `owners`. Passes an
/// intact file to `receive`. Prints the damage of any other file, and keeps the last in `damage`.
///
/// # Errors
/// The bucket fails, which says nothing about the archive.
async fn check_files<'n, T>(
    files: impl Stream<Item = Result<T>> + Unpin,
    owners: impl IntoIterator<Item = &'n SegmentName>,
    damage: &mut Option<Failure>,
    mut receive: impl FnMut(&'n SegmentName, T),
) -> Result<()> {
    let mut files = files.zip(stream::iter(owners));
    while let Some((file, name)) = files.next().await {
        match file {
            Ok(content) => receive(name, content),
            Err(failure @ Failure::ObjectStore { .. }) => return Err(failure),
            Err(failure) => {
                output::line(&format!("archive at {}: {failure}", PastTime(name.to_ms)))?;
                *damage = Some(failure);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::catalog::CATALOG_GROUP;
    use oprc_types::id::Digest;

    use super::*;
    use crate::backup_store::{Origin, Segment};

    const HOUR_MS: u64 = 3_600_000;

    fn manifest(time_ms: u64, index: u64) -> Manifest {
        let cluster = "a".to_owned();
        Manifest {
            cluster_version: oprc_types::version::ClusterVersion::NEWEST.0,
            created_at_ms: time_ms,
            origin: Origin { cluster, time_ms },
            groups: vec![GroupState {
                group: CATALOG_GROUP,
                term: 1,
                index,
                pieces: Vec::new(),
            }],
            components: Vec::new(),
        }
    }

    /// A backup at the time 0, and a restore point after each of three hours. The group does not
    /// change in the second hour.
    async fn hourly_archive(dir: &Path) -> BackupStore {
        let store = BackupStore::open(dir).unwrap();
        store.add("first", &manifest(0, 5)).await.unwrap();
        for (hour, index) in [(1, 6), (2, 6), (3, 7)] {
            let to_ms = hour * HOUR_MS;
            let name = SegmentName {
                to_ms,
                from_ms: to_ms - HOUR_MS,
                cluster: "a".to_owned(),
            };
            let segment = Segment {
                restore_point: manifest(to_ms, index),
                entries: Vec::new(),
            };
            store.add_segment(&name, &segment).await.unwrap();
        }
        store
    }

    #[tokio::test]
    async fn old_restore_point_is_refused_if_changes_followed() {
        let temp = tempfile::tempdir().unwrap();
        let store = hourly_archive(temp.path()).await;
        let timeline = store.timeline().await.unwrap();
        for time_ms in [
            RESTORE_POINT_AGE_MS_MAX,
            2 * HOUR_MS - 1,
            2 * HOUR_MS + RESTORE_POINT_AGE_MS_MAX,
            3 * HOUR_MS,
        ] {
            let plan = timeline.plan(time_ms).unwrap();
            check_restore_point_age(&store, &plan, PastTime(time_ms))
                .await
                .unwrap();
        }
        for restore_point_ms in [0, 2 * HOUR_MS] {
            let time = PastTime(restore_point_ms + RESTORE_POINT_AGE_MS_MAX + 1);
            let opened = SelectedBackup::open(temp.path(), None, Some(time)).await;
            let error = opened.err().unwrap().to_string();
            let advice = format!(
                "name the time of that state, {}",
                PastTime(restore_point_ms)
            );
            assert!(error.contains(&advice), "{error}");
        }
    }

    #[tokio::test]
    async fn segments_before_a_damaged_backup_are_not_pruned() {
        let temp = tempfile::tempdir().unwrap();
        let store = hourly_archive(temp.path()).await;
        let mut damaged = manifest(3 * HOUR_MS, 7);
        damaged.components.push(Digest::of(b"missing").to_string());
        store.add("second", &damaged).await.unwrap();
        let args = PruneArchiveArgs {
            dir: temp.path().to_owned(),
            before: PastTime(3 * HOUR_MS),
        };
        let pruned = prune_archive(&args).await;
        assert!(matches!(pruned, Err(Failure::DamagedBackup(_))));
        assert_eq!(store.timeline().await.unwrap().segments.len(), 3);
    }
}
