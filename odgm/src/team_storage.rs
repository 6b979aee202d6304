//! Measures the disk space that each team uses on this host, for `storage/team_quota.rs`. Also frees the space of deleted
//! data while a team exceeds its quota, so that the refusal of its writes ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::error::Problem;
use oprc_types::id::Digest;
use oprc_types::wire::TeamStorage;
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::catalog::teams::TeamClasses;
use crate::error::OdgmError;
use crate::measured_team::{
    MeasuredTeam, Spread, StoredPartition, forget_purged, host_count, timer_bytes,
};
use crate::node::Odgm;
use crate::storage::commit_growth::Growth;
use crate::storage::quota_usage::{TeamUsage, unowned_names};
use crate::storage::sender_accounts::{SenderBytes, is_account};
use crate::storage::team_quota::TeamUploads;
use crate::storage::uncompressed_usage::{COUNTED_RATIO_MAX, ScanPause, ScanPauses};
use crate::storage::{StateDb, compaction};
use crate::usage_reports::exchange_usage_reports;

/// The shortest pause between two measurements.
const MEASUREMENT_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The shortest pause between two compactions for teams that exceed their quota.
const COMPACTION_PAUSE_MIN: Duration = Duration::from_secs(5);
/// After compactions that free little, up to this many are skipped: about five minutes. Followers see no deletions.
const SKIPPED_COMPACTIONS_MAX: u32 = 63;
/// After this many compactions in a row that free little, deletions and deployments no longer end the whole backoff.
const FRUITLESS_COMPACTIONS_MAX: u32 = 12;
/// This many compactions are then skipped in any case: about a minute.
const FORCED_SKIPS: u32 = 11;
/// A compaction frees little if that is at most this part of the quota.
const FREED_DIVISOR: u64 = 1024;
/// The pause after a measurement or compaction is this much longer than it took.
const PAUSE_FACTOR: u32 = 20;
/// The longest pause, unless the work itself took longer.
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// The same for a scan of timers, or of a team with too much uncompressed data.
const SCAN_PAUSE_MAX: Duration = Duration::from_mins(1);
/// A measurement does not wait for the end of its pause if the disk has lost this part of the quota. It also begins with a
/// flush if more than this is only in memory.
const UNMEASURED_DIVISOR: u64 = 16;
/// A smaller component counts as this large, so that the quota also limits the number of files.
const COMPONENT_BYTES_MIN: u64 = 64 * 1024;

/// The last scan of the teams' timers. A scan reads a record for each object with timers, so it has a pause of its own.
#[derive(Default)]
struct TimerScan {
    bytes_by_team: BTreeMap<Team, u64>,
    pause: Option<ScanPause>,
}

/// Skips more and more compactions while they free little, because each one flushes the database of all classes.
#[derive(Default)]
struct CompactionBackoff {
    cause: CompactionCause,
    skips: u32,
    skips_left: u32,
    /// Compactions in a row that freed little, whatever their cause.
    fruitless: u32,
    /// The skips that no new cause ends, because a team can create any number of causes.
    forced_skips_left: u32,
}

/// If any of this changes, a compaction may free space again.
#[derive(Default, PartialEq, Eq)]
struct CompactionCause {
    exceeded_teams: Vec<Team>,
    deletions: u64,
    /// Changes with the purge of a class.
    catalog_revision: u64,
}

impl Odgm {
    /// Enforces the storage quota of teams until `stop` is cancelled. `component_bytes` returns the size of the files of a
    /// component, or 0 if this host has none. It may block.
    pub async fn watch_team_storage(
        self: Arc<Self>,
        component_bytes: impl Fn(&Digest) -> u64 + Clone + Send + 'static,
        stop: CancellationToken,
    ) {
        // Separate loops, because a compaction or scan can take minutes.
        let measurements = async {
            let timers = Arc::new(Mutex::new(TimerScan::default()));
            while !stop.is_cancelled() {
                let free_bytes = self.state_db().disk.free_bytes();
                let component_bytes = component_bytes.clone();
                let timers = timers.clone();
                let measure =
                    move |odgm: &Self| odgm.measure_teams(&component_bytes, &mut timers.lock());
                let pause = run_blocking(&self, measure).await;
                stop.run_until_cancelled(self.pause_measurements(pause, free_bytes))
                    .await;
            }
        };
        let compactions = async {
            let backoff = Arc::new(Mutex::new(CompactionBackoff::default()));
            while !stop.is_cancelled() {
                let stopped = stop.clone();
                let backoff = backoff.clone();
                let compact =
                    move |odgm: &Self| odgm.compact_exceeded_teams(&mut backoff.lock(), &stopped);
                let pause = run_blocking(&self, compact).await;
                stop.run_until_cancelled(sleep(pause.max(COMPACTION_PAUSE_MIN)))
                    .await;
            }
        };
        let scans = async {
            let pauses = Arc::new(Mutex::new(ScanPauses::new()));
            while !stop.is_cancelled() {
                let stopped = stop.clone();
                let pauses = pauses.clone();
                let scan = move |odgm: &Self| odgm.scan_teams(&mut pauses.lock(), &stopped);
                let pause = run_blocking(&self, scan).await;
                stop.run_until_cancelled(sleep(pause.max(MEASUREMENT_PAUSE_MIN)))
                    .await;
            }
        };
        let senders = async {
            let last = Arc::new(Mutex::new(None::<ScanPause>));
            while !stop.is_cancelled() {
                let stopped = stop.clone();
                let last = last.clone();
                let scan = move |odgm: &Self| odgm.scan_senders(&mut last.lock(), &stopped);
                let pause = run_blocking(&self, scan).await;
                stop.run_until_cancelled(sleep(pause.max(MEASUREMENT_PAUSE_MIN)))
                    .await;
            }
        };
        let reports = exchange_usage_reports(&self.state_db().teams, &self.bootstrap.peers);
        let reports = stop.run_until_cancelled(reports);
        tokio::join!(measurements, compactions, scans, senders, reports);
    }

    /// The usage of the team of a class; `None` if the class has no team, or the team was not measured yet.
    pub fn team_storage(&self, class: &str) -> Option<TeamStorage> {
        let team = self.catalog.view().class(class)?.settings.team()?;
        self.state_db().teams.get(team)
    }

    /// The teams that exceed their quota on this host, ordered by name.
    pub fn exceeded_teams(&self) -> Vec<TeamStorage> {
        let mut teams = self.state_db().teams.all();
        teams.retain(TeamStorage::is_exceeded);
        teams
    }

    /// Checks that the team that can deploy these classes may store another component.
    ///
    /// # Errors
    /// `disk-full` beyond twice the quota. Up to there, the team can deploy code that deletes data.
    pub fn check_team_component(&self, deployable: &ClassPatterns) -> Result<(), Problem> {
        let teams = &self.state_db().teams;
        teams.check_team(Team::of(deployable), Growth::Cleanup)
    }

    /// Counts an uploaded component for the team that can deploy these classes, until this host deletes it.
    pub fn add_team_component(&self, deployable: &ClassPatterns, digest: Digest, bytes: u64) {
        let teams = &self.state_db().teams;
        let bytes = bytes.max(COMPONENT_BYTES_MIN);
        teams.add_upload(deployable, digest, bytes);
    }

    fn state_db(&self) -> &StateDb {
        &self.context.store.state
    }

    /// Waits for `pause`, or until the disk has much less than `free_bytes`. A team with many classes makes measurements
    /// slow, and must not gain much by that.
    async fn pause_measurements(&self, pause: Duration, free_bytes: u64) {
        let disk = &self.state_db().disk;
        let free_bytes_min =
            free_bytes.saturating_sub(disk.team_quota_bytes() / UNMEASURED_DIVISOR);
        let begun = Instant::now();
        loop {
            sleep(MEASUREMENT_PAUSE_MIN).await;
            if begun.elapsed() >= pause || disk.free_bytes() < free_bytes_min {
                return;
            }
        }
    }

    fn measure_teams(
        &self,
        component_bytes: &impl Fn(&Digest) -> u64,
        timers: &mut TimerScan,
    ) -> Result<(), OdgmError> {
        let db = self.state_db();
        let quota_bytes = db.disk.team_quota_bytes();
        let uploads = db
            .teams
            .stored_uploads(|digest| component_bytes(digest) > 0);
        let purged = self.catalog.purged_classes();
        forget_purged(purged, || self.stored_partitions(), &db.teams.senders)?;
        let teams = self.teams(uploads);
        let stored_bytes = |digest: &Digest| match component_bytes(digest) {
            0 => 0,
            bytes => bytes.max(COMPONENT_BYTES_MIN),
        };
        let mut bytes: Vec<u64> = teams
            .iter()
            .map(|team| team.classes.components.iter().map(stored_bytes).sum())
            .collect();
        if !teams.is_empty() {
            // Keeps the large values of one team out of the searches of the others.
            if !db.guards_large_values()
                && let Err(error) = db.guard_large_values()
            {
                tracing::warn!(%error, "large values still share blocks with other records");
            }
            if db.buffered_bytes() > quota_bytes / UNMEASURED_DIVISOR {
                db.flush_through(db.sequence())?;
            }
            let partitions = self.stored_partitions();
            for partition in &partitions {
                partition.add_usage(&teams, quota_bytes, &mut bytes)?;
            }
            let stored = partitions
                .iter()
                .map(|partition| partition.state.estimate_timers());
            let growth_bytes_max = quota_bytes / UNMEASURED_DIVISOR;
            let scan = || timer_bytes(&teams, &partitions);
            timers.repeat_if_due(Instant::now, stored.sum(), growth_bytes_max, scan)?;
            for (team, bytes) in teams.iter().zip(&mut bytes) {
                *bytes += timers.bytes_by_team.get(&team.id).copied().unwrap_or(0);
            }
        }
        let bytes_min = db.teams.used_bytes_min.lock().clone();
        for (team, bytes) in teams.iter().zip(&mut bytes) {
            *bytes = (*bytes).max(bytes_min.get(&team.id).copied().unwrap_or(0));
        }
        let accounts =
            MeasuredTeam::full_accounts(&teams, &bytes, &db.teams.senders.lock(), quota_bytes);
        let usage = teams.into_iter().zip(bytes).map(|(team, bytes)| TeamUsage {
            deployable: team.classes.deployable,
            bytes,
        });
        db.teams.set_host_count(host_count(&self.catalog.view()));
        db.teams.set_usage(quota_bytes, usage.chain(accounts));
        Ok(())
    }

    /// Counts the messages for [`unowned_names`] by sender, if their total exceeds the quota and the pause is over.
    fn scan_senders(
        &self,
        pause: &mut Option<ScanPause>,
        stop: &CancellationToken,
    ) -> Result<(), OdgmError> {
        let quotas = &self.state_db().teams;
        let unowned = unowned_names();
        let Some(total) = quotas.get(unowned).filter(TeamStorage::is_exceeded) else {
            *pause = None;
            *quotas.senders.lock() = SenderBytes::default();
            return Ok(());
        };
        let begun = Instant::now();
        if let Some(pause) = pause.as_mut()
            && !pause.is_over(
                begun,
                total.used_bytes,
                total.quota_bytes / UNMEASURED_DIVISOR,
            )
        {
            return Ok(());
        }
        // The same teams as in a measurement, so that the same names have no owner.
        let teams = self.teams(quotas.stored_uploads(|_| true));
        let Some(team) = teams.iter().find(|team| team.id == unowned) else {
            return Ok(());
        };
        let mut senders = SenderBytes::default();
        for partition in self.stored_partitions() {
            for range in partition.ranges(team) {
                partition.state.count_senders(range, &mut senders, stop)?;
            }
        }
        if !stop.is_cancelled() {
            *quotas.senders.lock() = senders;
            *pause = Some(ScanPause {
                until: Instant::now() + earned_pause(begun.elapsed(), SCAN_PAUSE_MAX),
                bytes_min: total.used_bytes,
            });
        }
        Ok(())
    }

    /// Counts the uncompressed data of the teams whose pause is over.
    fn scan_teams(
        &self,
        pauses: &mut ScanPauses,
        stop: &CancellationToken,
    ) -> Result<(), OdgmError> {
        let db = self.state_db();
        let limit_bytes = db.disk.team_quota_bytes().saturating_mul(COUNTED_RATIO_MAX);
        let mut teams = self.teams(BTreeMap::new());
        let database_bytes = if teams.is_empty() {
            0
        } else {
            db.uncompressed_bytes()?
        };
        if database_bytes <= limit_bytes / 2 {
            teams.clear(); // No team can be near the limit.
        }
        let bytes_min = &db.teams.used_bytes_min;
        pauses.retain(|id, _| teams.iter().any(|team| team.id == *id));
        bytes_min.lock().retain(|id, _| pauses.contains_key(id));
        for team in teams {
            let begun = Instant::now();
            if let Some(pause) = pauses.get_mut(&team.id)
                && !pause.is_over(begun, database_bytes, limit_bytes / UNMEASURED_DIVISOR)
            {
                continue;
            }
            let mut bytes = 0;
            for partition in self.stored_partitions() {
                bytes += partition.count_uncompressed(&team, stop)?;
            }
            if stop.is_cancelled() {
                break; // The count is incomplete.
            }
            bytes_min.lock().insert(team.id, bytes / COUNTED_RATIO_MAX);
            // Beyond the limit, the team waits for the scan that notices its deletions.
            let pause_max = if bytes > limit_bytes {
                SCAN_PAUSE_MAX
            } else {
                Duration::MAX
            };
            let pause = ScanPause {
                until: Instant::now() + earned_pause(begun.elapsed(), pause_max),
                bytes_min: database_bytes,
            };
            pauses.insert(team.id, pause);
        }
        Ok(())
    }

    fn compact_exceeded_teams(
        &self,
        backoff: &mut CompactionBackoff,
        stop: &CancellationToken,
    ) -> Result<(), OdgmError> {
        let db = self.state_db();
        let exceeded = db.teams.exceeded();
        if exceeded.is_empty() {
            *backoff = CompactionBackoff::default();
            return Ok(());
        }
        let is_due = backoff.take_turn(CompactionCause {
            exceeded_teams: exceeded.keys().copied().collect(),
            deletions: db.teams.deletions(),
            catalog_revision: self.catalog.view().revision,
        });
        if !is_due {
            return Ok(());
        }
        let mut teams = self.teams(BTreeMap::new());
        teams.retain(|team| exceeded.contains_key(&team.id));
        let partitions = self.stored_partitions();
        let ranges = partitions
            .iter()
            .flat_map(|partition| teams.iter().flat_map(|team| partition.ranges(team)));
        let freed_bytes = compaction::free_ranges(db, ranges, stop)?;
        backoff.record(freed_bytes, db.disk.team_quota_bytes());
        Ok(())
    }

    /// The teams with classes, also purged ones, or `uploads`. Those that exceed their quota stay, because messages outlast a purge.
    fn teams(&self, uploads: BTreeMap<Team, TeamUploads>) -> Vec<MeasuredTeam> {
        let mut teams = self.catalog.teams();
        for (team, uploaded) in uploads {
            let classes = teams
                .entry(team)
                .or_insert(TeamClasses::new(uploaded.deployable));
            classes.components.extend(uploaded.components);
        }
        for (team, deployable) in self.state_db().teams.exceeded() {
            if !is_account(&deployable) {
                teams.entry(team).or_insert(TeamClasses::new(deployable));
            }
        }
        let quotas = &self.state_db().teams;
        if quotas.has_team_calls.load(Ordering::Relaxed) {
            teams.entry(unowned_names()).or_default();
        }
        MeasuredTeam::all(teams)
    }

    fn stored_partitions(&self) -> Vec<StoredPartition> {
        let view = self.catalog.view();
        let partitions = self.partitions();
        let stored = partitions.iter().filter_map(|partition| {
            Some(StoredPartition {
                grid: view.grid_of(partition.group())?.name.clone(),
                state: partition.state().clone(),
                spread: Spread::of(&view, partition.group())?,
            })
        });
        stored.collect()
    }
}

impl TimerScan {
    /// Replaces the result with that of `scan`, unless the pause after the last one lasts. `stored_bytes` is the size of the
    /// timers of all classes on the disk.
    fn repeat_if_due(
        &mut self,
        now: impl Fn() -> Instant,
        stored_bytes: u64,
        growth_bytes_max: u64,
        scan: impl FnOnce() -> Result<BTreeMap<Team, u64>, OdgmError>,
    ) -> Result<(), OdgmError> {
        let begun = now();
        if let Some(pause) = &mut self.pause
            && !pause.is_over(begun, stored_bytes, growth_bytes_max)
        {
            return Ok(());
        }
        self.bytes_by_team = scan()?;
        let ended = now();
        self.pause = Some(ScanPause {
            until: ended + earned_pause(ended - begun, SCAN_PAUSE_MAX),
            bytes_min: stored_bytes,
        });
        Ok(())
    }
}

impl CompactionBackoff {
    /// Returns whether to compact now. Otherwise counts a skipped compaction.
    fn take_turn(&mut self, cause: CompactionCause) -> bool {
        if cause != self.cause {
            self.cause = cause;
            self.skips = 0;
            self.skips_left = 0;
        }
        let is_due = self.skips_left == 0 && self.forced_skips_left == 0;
        self.skips_left = self.skips_left.saturating_sub(1);
        self.forced_skips_left = self.forced_skips_left.saturating_sub(1);
        is_due
    }

    fn record(&mut self, freed_bytes: u64, quota_bytes: u64) {
        if freed_bytes > quota_bytes / FREED_DIVISOR {
            self.skips = 0;
            self.fruitless = 0;
        } else {
            self.skips = (2 * self.skips + 1).min(SKIPPED_COMPACTIONS_MAX);
            self.fruitless = self.fruitless.saturating_add(1);
        }
        self.skips_left = self.skips;
        if self.fruitless >= FRUITLESS_COMPACTIONS_MAX {
            self.forced_skips_left = FORCED_SKIPS;
        }
    }
}

/// Runs `work` on a thread that may block, and returns the pause that it has earned.
async fn run_blocking(
    odgm: &Arc<Odgm>,
    work: impl FnOnce(&Odgm) -> Result<(), OdgmError> + Send + 'static,
) -> Duration {
    let begun = Instant::now();
    let odgm = odgm.clone();
    match tokio::task::spawn_blocking(move || work(&odgm)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "cannot measure or free the disk space of teams"),
        Err(error) => tracing::warn!(%error, "the task for the disk space of teams has panicked"),
    }
    earned_pause(begun.elapsed(), PAUSE_MAX)
}

/// The pause after work of this duration: at most `max`, unless the work itself took longer.
fn earned_pause(duration: Duration, max: Duration) -> Duration {
    (duration * PAUSE_FACTOR).min(max).max(duration)
}

#[cfg(test)]
#[path = "team_storage_tests.rs"]
mod tests;
