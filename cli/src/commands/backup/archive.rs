//! `oprc backup archive`: stores the entries of all groups beside the backups, so that the times
//! between them can be restored.
//!
//! Each round finds a restore point, which is a consistent position of all groups, and stores the
//! entries up to it as a segment.

use std::collections::{BTreeSet, HashMap};
use std::convert::Infallible;
use std::future::Future;
use std::mem;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use oprc_gateway::documents::{GroupStateDocument, RestorePointDocument};
use oprc_types::Backoff;
use oprc_types::id::{Digest, GroupId};
use reqwest::Method;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::create::{BegunBackup, PIECE_END, download_component, manifest_of};
use super::report::{Stored, report};
use crate::arguments::duration;
use crate::arguments::past_time::PastTime;
use crate::backup_store::{BackupStore, GroupState, Manifest, Segment, SegmentName, TRANSFERS_MAX};
use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::terminal::{message, output};

const PATH: [&str; 2] = ["cluster", "archive"];
/// A file of entries ends when it reaches this size.
const FILE_BYTES: usize = 4 * 1024 * 1024;
/// Rounds that may fail before the first one succeeds. A group may have no leader at the moment, or
/// be split.
const FAILED_ROUNDS_MAX: u32 = 20;
/// Pause after such a round.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often the pin is set again during a backup or a round. It ends after ten minutes.
const PIN_INTERVAL: Duration = Duration::from_mins(1);
/// The shortest time between two reports to the cluster. Each report changes the catalog, which
/// all processes then read.
const REPORT_INTERVAL: Duration = Duration::from_mins(5);
/// The longest pause between backups that end in a gap.
const BACKUP_PAUSE_MAX: Duration = Duration::from_hours(1);

/// `oprc backup archive`.
#[derive(Debug, Args)]
pub(crate) struct ArchiveArgs {
    /// Location of the backups, as for `oprc backup create`
    #[arg(value_name = "LOCATION")]
    pub(crate) dir: PathBuf,
    /// Continue until the command is interrupted
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// With --follow, the interval between restore points; at each restore point, writes wait for
    /// some milliseconds
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse)]
    pub(crate) interval: Duration,
}

/// Why a round has stored no segment.
enum RoundError {
    /// The groups do not continue the backup or restore point, for this reason.
    Gap(String),
    Failed(Failure),
}

impl From<Failure> for RoundError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

struct Archiver {
    client: Client,
    store: BackupStore,
    /// The pause between two restore points.
    interval: Duration,
    /// The backups and restore points that the archive can continue; the last one is tried first.
    starts: Vec<Manifest>,
    /// The components of the last restore point, which the archive is known to have.
    components: Mutex<BTreeSet<String>>,
    /// The new backups that ended in a gap since the last segment.
    backups_with_gap: u32,
    /// When the cluster has last recorded a segment of this archiver.
    reported_at: Option<Instant>,
}

pub(super) async fn run(client: &Client, args: ArchiveArgs) -> Result<()> {
    let store = BackupStore::open(&args.dir)?;
    let mut archiver = Archiver {
        client: client.clone(),
        starts: starts(&store).await?,
        store,
        interval: args.interval,
        components: Mutex::default(),
        backups_with_gap: 0,
        reported_at: None,
    };
    let mut failed_rounds = 0;
    let first = loop {
        match archiver.round().await {
            Err(failure) if failure.is_transient() && failed_rounds < FAILED_ROUNDS_MAX => {
                failed_rounds += 1;
            }
            result => break result?,
        }
        sleep(RETRY_PAUSE).await;
    };
    output::line(&format!("archived up to {first}"))?;
    if args.follow {
        archiver.follow().await?;
    }
    Ok(())
}

/// The newest backup, and the last usable restore point. The restore point comes first, so that its
/// range of times continues.
async fn starts(store: &BackupStore) -> Result<Vec<Manifest>> {
    let timeline = store.timeline().await?;
    let mut starts = Vec::new();
    let last = timeline
        .segments
        .iter()
        .rfind(|last| timeline.plan(last.to_ms).is_some());
    if let Some(base) = timeline.bases.last()
        && last.is_none_or(|last| last.to_ms < base.origin.time_ms)
    {
        starts.push(store.manifest(&base.name).await?);
    }
    if let Some(last) = last {
        match store.segment(last).await {
            Ok(segment) => starts.push(segment.restore_point),
            Err(damage @ Failure::DamagedBackup(_)) => {
                warn_of_gap(last.from_ms, &damage.to_string());
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(starts)
}

fn warn_of_retry(failure: &Failure) {
    message::print(&format!(
        "warning: archiving is tried again: {}",
        failure.with_sources()
    ));
}

fn warn_of_gap(after_ms: u64, reason: &str) {
    message::print(&format!(
        "warning: the archive has a gap after {}: {reason}; it continues with a later backup",
        PastTime(after_ms)
    ));
}

impl Archiver {
    /// Archives until the key is refused, or this program is too old. All other errors may pass,
    /// and the hosts keep the entries meanwhile.
    async fn follow(&mut self) -> Result<Infallible> {
        let mut has_failed = false;
        loop {
            // A start must be continued before its pin ends.
            let gaps = if self.starts.is_empty() {
                self.backups_with_gap
            } else {
                0
            };
            sleep(pause(self.interval, gaps)).await;
            match self.round().await {
                Ok(time) if mem::take(&mut has_failed) => {
                    output::line(&format!("archived up to {time}"))?;
                }
                Ok(_) => {}
                Err(failure @ Failure::Usage(_)) => return Err(failure),
                Err(failure) if matches!(failure.code(), "unauthenticated" | "denied") => {
                    return Err(failure);
                }
                Err(failure) => {
                    has_failed = true;
                    warn_of_retry(&failure);
                }
            }
        }
    }

    /// Stores the next segment, after a new backup if there is a gap. Returns the time of its
    /// restore point.
    async fn round(&mut self) -> Result<PastTime> {
        let mut has_backed_up = false;
        loop {
            let start = if let Some(start) = self.starts.pop() {
                start
            } else {
                has_backed_up = true;
                self.back_up().await?
            };
            let origin = &start.origin;
            let segment = self.store_segment(&start);
            match self.while_pinned(&start.groups, segment).await {
                Ok(restore_point) => {
                    let time = PastTime(restore_point.created_at_ms);
                    self.report_if_due(&restore_point).await;
                    self.starts = vec![restore_point];
                    self.backups_with_gap = 0;
                    return Ok(time);
                }
                Err(RoundError::Gap(reason)) if has_backed_up => {
                    self.backups_with_gap += 1;
                    return Err(Failure::operation("archiving after a new backup", reason));
                }
                Err(RoundError::Gap(reason)) => warn_of_gap(origin.time_ms, &reason),
                Err(RoundError::Failed(failure)) => {
                    self.starts.push(start);
                    return Err(failure);
                }
            }
        }
    }

    async fn report_if_due(&mut self, restore_point: &Manifest) {
        let is_due = self
            .reported_at
            .is_none_or(|at| at.elapsed() >= REPORT_INTERVAL);
        if is_due && report(&self.client, Stored::ArchiveSegment, restore_point).await {
            self.reported_at = Some(Instant::now());
        }
    }

    /// Creates a backup, and stores the entries after it meanwhile: the hosts cannot keep all of
    /// them during a long backup. Returns the backup or the last restore point.
    async fn back_up(&self) -> Result<Manifest> {
        let backup = self
            .while_pinned(&[], BegunBackup::begin(&self.client, &self.store))
            .await?;
        let mut last = backup.manifest.clone();
        let copied = CancellationToken::new();
        let copy = async {
            let _ended = copied.clone().drop_guard();
            backup.finish(&self.client).await
        };
        let follow = async {
            let pause = || sleep(self.interval.min(PIN_INTERVAL));
            while copied.run_until_cancelled(pause()).await.is_some() {
                let segment = self.store_segment(&last);
                match self.while_pinned(&last.groups, segment).await {
                    Ok(restore_point) => last = restore_point,
                    Err(RoundError::Failed(failure)) => warn_of_retry(&failure),
                    Err(RoundError::Gap(_)) => break, // the round after the backup reports it
                }
            }
        };
        tokio::join!(copy, follow).0?;
        Ok(last)
    }

    /// Runs `work`. The hosts keep the entries after `groups` meanwhile, and all entries of other
    /// groups.
    async fn while_pinned<T, E: From<Failure>>(
        &self,
        groups: &[GroupState],
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.pin(groups).await?;
        let renew = async {
            loop {
                sleep(PIN_INTERVAL).await;
                // If the pin ends, the next read finds the gap.
                let _ = self.pin(groups).await;
            }
        };
        tokio::select! {
            result = work => result,
            never = renew => never,
        }
    }

    /// Lets the hosts keep the entries after these states.
    async fn pin(&self, groups: &[GroupState]) -> Result<()> {
        let position = |state: &GroupState| json!({ "group": state.group, "index": state.index });
        let body = json!({ "groups": groups.iter().map(position).collect::<Vec<_>>() });
        let request = self.client.request(Method::PUT, &PATH);
        request.json(&body).send().await.map(drop)
    }

    /// Stores the entries from `start` to a new restore point. Returns the restore point.
    async fn store_segment(&self, start: &Manifest) -> Result<Manifest, RoundError> {
        let origin = &start.origin;
        let mut restore_point: RestorePointDocument = self.client.post(&PATH).read().await?;
        if restore_point.cluster != origin.cluster {
            return Err(RoundError::Gap(
                "this is another cluster, or it was restored or recovered".to_owned(),
            ));
        }
        let name = SegmentName {
            // A clock may step back. A later time is safe: the state has no call that began after
            // it.
            to_ms: restore_point.time_ms.max(origin.time_ms.saturating_add(1)),
            from_ms: origin.time_ms,
            cluster: restore_point.cluster.clone(),
        };
        stream::iter(&restore_point.components)
            .map(Ok)
            .try_for_each_concurrent(TRANSFERS_MAX, |digest| self.store_component(digest))
            .await?;
        *self.components.lock().await = restore_point.components.iter().cloned().collect();
        let mut entries = Vec::new();
        if let Err(error) = self
            .store_entries(&name, start, &restore_point.groups, &mut entries)
            .await
        {
            // The next attempt has another name, so it stores the same entries again.
            if let Err(failure) = self.store.discard_entries(&name, &entries).await {
                message::print(&format!(
                    "warning: unused entries remain in the archive: {}",
                    failure.with_sources()
                ));
            }
            return Err(error);
        }
        restore_point.time_ms = name.to_ms;
        let restore_point = manifest_of(restore_point, name.to_ms)?;
        let segment = Segment {
            restore_point,
            entries,
        };
        // If this fails, the segment may exist nevertheless. So its entries remain.
        self.store.add_segment(&name, &segment).await?;
        Ok(segment.restore_point)
    }

    /// Stores the entries after `start` up to a restore point. Adds the digest of each stored file
    /// to `digests`.
    async fn store_entries(
        &self,
        name: &SegmentName,
        start: &Manifest,
        groups: &[GroupStateDocument],
        digests: &mut Vec<String>,
    ) -> Result<(), RoundError> {
        let archived: HashMap<GroupId, &GroupState> = start
            .groups
            .iter()
            .map(|state| (state.group, state))
            .collect();
        let mut file = Vec::new();
        for group in groups {
            let before = archived.get(&group.group).copied();
            if before.is_some_and(|before| !is_continued(before, group)) {
                return Err(RoundError::Gap(format!(
                    "group {} has lost entries",
                    group.group
                )));
            }
            // A new group is read from its first entry.
            let mut next = before.map_or(0, |before| before.index + 1);
            let mut term = before.map(|before| before.term);
            while next <= group.index {
                next = self
                    .read_entries(group, next, term.take(), &mut file)
                    .await?
                    + 1;
                if file.len() >= FILE_BYTES {
                    let full = mem::take(&mut file).into();
                    digests.push(self.store.put_entries(name, full).await?);
                }
            }
        }
        if !file.is_empty() {
            digests.push(self.store.put_entries(name, file.into()).await?);
        }
        Ok(())
    }

    /// Appends entries from the index `first` on to `file`. `term` is that of the entry before.
    /// Returns the index of the last one.
    async fn read_entries(
        &self,
        group: &GroupStateDocument,
        first: u64,
        term: Option<u64>,
        file: &mut Vec<u8>,
    ) -> Result<u64, RoundError> {
        let last = group.index;
        let request = self.client.get(&PATH).query("host", [&group.host]);
        let request = request.query("group", [group.group]).query("term", term);
        let request = request.query("first", [first]).query("last", [last]);
        let response = match request.send().await {
            Err(Failure::Problem(problem)) if problem.member("code") == "conflict" => {
                return Err(RoundError::Gap(problem.member("detail").to_owned()));
            }
            response => response?,
        };
        file.extend_from_slice(&response.body);
        let end = response.header(PIECE_END).and_then(|end| end.parse().ok());
        let end = end.filter(|end| (first..=last).contains(end));
        Ok(end.ok_or_else(|| Failure::unexpected("entries have no valid end"))?)
    }

    async fn store_component(&self, digest: &str) -> Result<()> {
        if self.components.lock().await.contains(digest) {
            return Ok(());
        }
        let invalid = |_| Failure::unexpected("a component has no valid digest");
        digest.parse::<Digest>().map_err(invalid)?;
        // A copy that is damaged is written again.
        if self.store.archived_component(digest).await.is_err() {
            let component = download_component(&self.client, digest).await?;
            self.store.put_archived_component(component).await?;
        }
        Ok(())
    }
}

/// The pause before a round. It doubles with each backup that ended in a gap, because the round
/// begins with another backup.
fn pause(interval: Duration, backups_with_gap: u32) -> Duration {
    Backoff::new(interval, BACKUP_PAUSE_MAX.max(interval)).delay(backups_with_gap)
}

/// Whether a group can have come from one state to another. It cannot if its hosts have started
/// with rolled-back data directories.
fn is_continued(before: &GroupState, now: &GroupStateDocument) -> bool {
    before.index < now.index || (before.index == now.index && before.term == now.term)
}

#[cfg(test)]
#[path = "archive_tests.rs"]
mod tests;
