//! Refuses new data of teams that use more than their quota of this host's disk.
//!
//! The classes that keys with the same `deploy` scopes have deployed are a team. `team_storage.rs` measures teams in the
//! background, so `apply` counts nothing, and hosts need not agree. While no team exceeds its quota, a check reads one flag.
//!
//! Messages count for the teams that can deploy their receiver. All other messages count for an account of their sender: see
//! `sender_accounts.rs`. Beyond its quota, only a team is refused, and only if it sends such a message.
//!
//! A message can go to any host, so it must also fit into the quotas that other hosts report: see `usage_reports.rs`.
//!
//! These rules bound what one team adds to a host, for any number of hosts:
//!
//! 1. Beyond two quotas on any host, a team adds only what `commit_growth.rs` exempts.
//! 2. Its overdrafts at one receiver have one quota in the whole cluster: see `quota_overdrafts.rs`.
//! 3. What it can still deliver after that has at most two quotas in the whole cluster: see `measured_team.rs`.
//!
//! So a team stores at most four quotas itself, and five at each other receiver.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::error::Problem;
use oprc_types::id::{Digest, NodeId};
use oprc_types::wire::{ReportedTeam, TeamStorage, UsageReport};
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use tokio::time::Instant;

use super::commit_growth::{Growth, HOLD_END_BYTES_MAX, consumes_message, deletes_data, growth};
use super::quota_overdrafts::{Overdrafts, Sender};
use super::quota_usage::{TeamUsage, Usage, by_team, unowned_names};
use super::records::CommitRecord;
use super::sender_accounts::{SenderBytes, account_of_class};
use crate::catalog::ClassTeams;
use crate::state_machine::holds::HoldChange;

/// The report of another host counts for this time, so that a failed host stops no messages.
pub(crate) const REPORT_LIFETIME: Duration = Duration::from_secs(10);

/// The stored components that a team has uploaded since the start, whether or not a class uses them.
#[derive(Debug, Clone)]
pub(crate) struct TeamUploads {
    /// The classes that its keys can deploy.
    pub(crate) deployable: ClassPatterns,
    pub(crate) components: BTreeSet<Digest>,
}

/// The usage of all teams on this host.
#[derive(Default)]
pub(crate) struct TeamQuotas {
    /// On this host, or in one of the `reports`.
    is_any_exceeded: AtomicBool,
    /// See [`Self::deletions`].
    deletions: AtomicU64,
    usage: Mutex<Usage>,
    /// Of the other hosts on which a team exceeds its quota. Locked after `usage`.
    reports: Mutex<BTreeMap<NodeId, Report>>,
    /// Locked after `reports`.
    overdrafts: Mutex<Overdrafts>,
    uploads: Mutex<BTreeMap<Team, TeamUploads>>,
    /// The least that each team uses because of its size before compression: see `uncompressed_usage.rs`.
    pub(crate) used_bytes_min: Mutex<BTreeMap<Team, u64>>,
    /// The last count of the messages for [`unowned_names`]. Empty while their total is within the quota.
    pub(crate) senders: Mutex<SenderBytes>,
    /// Whether this host has seen an asynchronous call of a team since its start. A team needs no class for that.
    pub(crate) has_team_calls: AtomicBool,
}

struct Report {
    usage: Usage,
    expires: Instant,
}

/// Checks writes against the last measurement, which is locked meanwhile. Each check fails with `disk-full`, with usage and quota.
pub(crate) struct QuotaChecks<'q> {
    classes: Arc<ClassTeams>,
    usage: MutexGuard<'q, Usage>,
    reports: MutexGuard<'q, BTreeMap<NodeId, Report>>,
    quotas: &'q TeamQuotas,
}

impl TeamQuotas {
    /// Replaces the last measurement.
    pub(crate) fn set_usage(&self, quota_bytes: u64, teams: impl IntoIterator<Item = TeamUsage>) {
        let by_team = by_team(teams);
        let mut usage = self.usage.lock();
        let is_exceeded = |used: &TeamUsage| used.bytes > quota_bytes;
        for (team, used) in &by_team {
            let was_exceeded = usage.by_team.get(team).is_some_and(is_exceeded);
            match (was_exceeded, is_exceeded(used)) {
                (false, true) => tracing::warn!(
                    team = used.name(),
                    bytes = used.bytes,
                    quota_bytes,
                    "a team or account exceeds its storage quota: `oprc status` says what fails"
                ),
                (true, false) => tracing::info!(
                    team = used.name(),
                    "a team or account is within its storage quota again"
                ),
                _ => {}
            }
        }
        usage.quota_bytes = Some(quota_bytes);
        usage.by_team = by_team;
        self.update_exceeded(&usage);
    }

    /// Sets the number of hosts of the cluster, which divide the limit on overdrafts.
    pub(crate) fn set_host_count(&self, hosts: u64) {
        self.overdrafts.lock().host_count = hosts;
    }

    /// The last measurement, for other hosts. It is empty while no team exceeds its quota.
    pub(crate) fn report(&self) -> UsageReport {
        let usage = self.usage.lock();
        if !usage.is_any_exceeded() {
            return UsageReport::default();
        }
        let teams = usage.by_team.values().map(|used| ReportedTeam {
            patterns: used.deployable.patterns.clone(),
            bytes: used.bytes,
        });
        UsageReport {
            quota_bytes: usage.quota_bytes.unwrap_or_default(),
            teams: teams.collect(),
        }
    }

    /// Replaces the last report of another host.
    pub(crate) fn record_report(&self, host: NodeId, report: UsageReport, now: Instant) {
        let teams = report.teams.into_iter().map(|team| TeamUsage {
            deployable: ClassPatterns {
                patterns: team.patterns,
            },
            bytes: team.bytes,
        });
        let usage = Usage {
            host: Some(host),
            quota_bytes: Some(report.quota_bytes),
            by_team: by_team(teams),
        };
        if usage.is_any_exceeded() {
            let expires = now + REPORT_LIFETIME;
            self.reports.lock().insert(host, Report { usage, expires });
        } else {
            self.reports.lock().remove(&host);
        }
        self.update_exceeded(&self.usage.lock());
    }

    /// Forgets the reports that have reached their [`REPORT_LIFETIME`].
    pub(crate) fn expire_reports(&self, now: Instant) {
        self.reports.lock().retain(|_, report| now < report.expires);
        self.update_exceeded(&self.usage.lock());
    }

    /// The lock of `usage` orders concurrent updates.
    fn update_exceeded(&self, usage: &Usage) {
        let reports = self.reports.lock();
        let is_any_exceeded = usage.is_any_exceeded() || !reports.is_empty();
        self.is_any_exceeded
            .store(is_any_exceeded, Ordering::Relaxed);
        let mut overdrafts = self.overdrafts.lock();
        overdrafts.limit_to(|team| excess_bytes(all_hosts(usage, &reports), team));
    }

    /// The usage of a team; `None` if it was not measured yet.
    pub(crate) fn get(&self, team: Team) -> Option<TeamStorage> {
        self.usage.lock().get(team)
    }

    /// The usage of all teams, ordered by name.
    pub(crate) fn all(&self) -> Vec<TeamStorage> {
        let usage = self.usage.lock();
        let teams = usage.by_team.keys();
        let mut all: Vec<_> = teams.filter_map(|team| usage.get(*team)).collect();
        all.sort_by(|one, other| one.team.cmp(&other.team));
        all
    }

    /// The teams that exceed their quota, with the classes that they can deploy.
    pub(crate) fn exceeded(&self) -> BTreeMap<Team, ClassPatterns> {
        let usage = self.usage.lock();
        let teams = usage.by_team.iter();
        teams
            .filter(|(team, _)| usage.is_exceeded(**team))
            .map(|(team, used)| (*team, used.deployable.clone()))
            .collect()
    }

    /// Counts an uploaded component for the team that can deploy these classes, until the host deletes it.
    pub(crate) fn add_upload(&self, deployable: &ClassPatterns, digest: Digest, bytes: u64) {
        let team = Team::of(deployable);
        let mut uploads = self.uploads.lock();
        let uploaded = uploads.entry(team).or_insert_with(|| TeamUploads {
            deployable: deployable.clone(),
            components: BTreeSet::new(),
        });
        if uploaded.components.insert(digest) {
            // Uploads can be faster than measurements.
            let mut usage = self.usage.lock();
            let used = usage.by_team.entry(team).or_insert_with(|| TeamUsage {
                deployable: deployable.clone(),
                bytes: 0,
            });
            used.bytes += bytes;
        }
    }

    /// Forgets the uploaded components that are no longer stored, and returns the others by team.
    pub(crate) fn stored_uploads(
        &self,
        is_stored: impl Fn(&Digest) -> bool,
    ) -> BTreeMap<Team, TeamUploads> {
        // Uploads must not wait while all files are checked.
        let known = self.uploads.lock().clone();
        let digests = known.into_values().flat_map(|uploaded| uploaded.components);
        let deleted: BTreeSet<Digest> = digests.filter(|digest| !is_stored(digest)).collect();
        let mut uploads = self.uploads.lock();
        uploads.retain(|_, TeamUploads { components, .. }| {
            components.retain(|digest| !deleted.contains(digest) || is_stored(digest));
            !components.is_empty()
        });
        uploads.clone()
    }

    /// Checks that a team may use more space, on this host and on those that report.
    ///
    /// # Errors
    /// `disk-full`, with usage and quota.
    pub(crate) fn check_team(&self, team: Team, growth: Growth) -> Result<(), Problem> {
        let own = self.usage.lock();
        let reports = self.reports.lock();
        check_hosts(&own, &reports, growth, |usage, growth| {
            usage.check_team(team, growth)
        })
    }

    /// Returns the checks of writes; `None` while no team exceeds its quota. `classes` returns the current teams. Otherwise a new
    /// class would be free until the next measurement.
    pub(crate) fn checks(
        &self,
        classes: impl FnOnce() -> Arc<ClassTeams>,
    ) -> Option<QuotaChecks<'_>> {
        let is_any_exceeded = self.is_any_exceeded.load(Ordering::Relaxed);
        is_any_exceeded.then(|| QuotaChecks {
            classes: classes(),
            usage: self.usage.lock(),
            reports: self.reports.lock(),
            quotas: self,
        })
    }

    /// Changes when this host, as a leader, accepts a deletion that may bring a team within its quota.
    pub(crate) fn deletions(&self) -> u64 {
        self.deletions.load(Ordering::Relaxed)
    }

    /// Changes [`Self::deletions`].
    pub(crate) fn count_deletion(&self) {
        self.deletions.fetch_add(1, Ordering::Relaxed);
    }
}

impl QuotaChecks<'_> {
    /// Checks that a class may use more space.
    pub(crate) fn check_class(&self, class: u64, growth: Growth) -> Result<(), Problem> {
        let Some(team) = self.classes.of(class) else {
            return Ok(());
        };
        check_hosts(&self.usage, &self.reports, growth, |usage, growth| {
            usage.check_team(team, growth)
        })
    }

    /// Checks that the messages for a name may use more space in a partition that this host leads.
    pub(crate) fn check_receiver(
        &self,
        name: &str,
        account: Option<Team>,
        growth: Growth,
    ) -> Result<(), Problem> {
        check_hosts(&self.usage, &self.reports, growth, |usage, growth| {
            self.check_receiver_in(usage, name, account, growth)
        })
    }

    /// If no class of a team has the name, only teams are refused. Other senders have no `account`.
    fn check_receiver_in(
        &self,
        usage: &Usage,
        name: &str,
        account: Option<Team>,
        growth: Growth,
    ) -> Result<(), Problem> {
        match (self.classes.of_name(name), account) {
            (Some(team), _) => usage.check_team(team, growth),
            (None, Some(account)) => usage.check_name(name, account, growth),
            (None, None) => Ok(()),
        }
    }

    /// Checks that the receivers of the messages of a class may store them, on all hosts. The problem names a receiver of another
    /// team as its cause. A message whose turn is refused then waits only for a limited time.
    pub(crate) fn check_sends<'n>(
        &self,
        class: u64,
        receivers: impl IntoIterator<Item = &'n str>,
        growth: Growth,
    ) -> Result<(), Problem> {
        let names: BTreeSet<_> = receivers.into_iter().collect();
        if names.is_empty() {
            return Ok(());
        }
        let account = account_of_class(&self.classes, class);
        for usage in self.all_hosts() {
            for name in &names {
                self.check_receiver_in(usage, name, account, growth)?;
            }
        }
        Ok(())
    }

    fn all_hosts(&self) -> impl Iterator<Item = &Usage> {
        all_hosts(&self.usage, &self.reports)
    }

    /// Checks that the classes of commits, and the receivers of their messages, may store what the commits add.
    pub(crate) fn check_commits(&self, commits: &[CommitRecord]) -> Result<(), Problem> {
        for commit in commits {
            self.check_commit(commit)?;
        }
        for commit in commits {
            if matches!(commit.hold, Some(HoldChange::End(_))) {
                self.add_overdrafts(commit);
            }
            let relieved = match self.classes.of(commit.class) {
                Some(team) => deletes_data(commit).then_some(team),
                None => consumes_message(commit).then(unowned_names),
            };
            if relieved.is_some_and(|team| self.usage.is_exceeded(team)) {
                self.quotas.count_deletion();
            }
        }
        Ok(())
    }

    fn check_commit(&self, commit: &CommitRecord) -> Result<(), Problem> {
        let Some(growth) = growth(commit) else {
            return Ok(());
        };
        self.check_class(commit.class, growth)?;
        match (self.sender(commit.class), &commit.hold) {
            (Some(sender), Some(HoldChange::End(_))) => {
                return self.check_hold_end(sender, commit);
            }
            (Some(sender), Some(HoldChange::Begin(_))) => {
                self.check_new_hold(sender, commit.class)?;
            }
            _ => {}
        }
        let receivers = commit.sends.iter().map(|sent| sent.message.class.as_str());
        self.check_sends(commit.class, receivers, growth)
    }

    /// `None` for a purged class. It gets no overdraft, because its writes are deleted anyway.
    fn sender(&self, class: u64) -> Option<Sender> {
        match self.classes.of(class) {
            Some(team) => Some(Sender::Team(team)),
            None if self.classes.may_have_team(class) => None,
            None => Some(Sender::Class(class)),
        }
    }

    /// The end of a held turn can send messages to full teams on every host. So its beginning is checked instead.
    fn check_new_hold(&self, sender: Sender, class: u64) -> Result<(), Problem> {
        let overdrafts = self.quotas.overdrafts.lock();
        for usage in self.all_hosts() {
            if let Sender::Team(team) = sender {
                usage.check_team(team, Growth::Data)?;
            }
            for (receiver, overdraft) in overdrafts.of(sender) {
                if overdraft.stops_holds(class, overdrafts.bytes_max(usage.quota_bytes)) {
                    let checked = usage.check_team(*receiver, Growth::Cleanup);
                    checked.map_err(with_overdraft_detail)?;
                }
            }
        }
        Ok(())
    }

    /// Checks the messages of a large end of a held turn against the sender's overdrafts.
    fn check_hold_end(&self, sender: Sender, commit: &CommitRecord) -> Result<(), Problem> {
        let overdrafts = self.quotas.overdrafts.lock();
        for (receiver, bytes) in self.bytes_for_full_teams(commit) {
            let is_large = bytes > HOLD_END_BYTES_MAX as u64;
            let overdraft = overdrafts.get(sender, receiver).filter(|_| is_large);
            for usage in self.all_hosts() {
                let bytes_max = overdrafts.bytes_max(usage.quota_bytes);
                if overdraft.is_some_and(|overdraft| overdraft.is_used_up(bytes_max)) {
                    let checked = usage.check_team(receiver, Growth::Cleanup);
                    checked.map_err(with_overdraft_detail)?;
                }
            }
        }
        Ok(())
    }

    fn add_overdrafts(&self, end: &CommitRecord) {
        let Some(sender) = self.sender(end.class) else {
            return;
        };
        let mut overdrafts = self.quotas.overdrafts.lock();
        for (receiver, bytes) in self.bytes_for_full_teams(end) {
            overdrafts.add(sender, end.class, receiver, bytes);
        }
    }

    /// The size of a commit's messages for each team that uses more than twice its quota on a host.
    fn bytes_for_full_teams(&self, commit: &CommitRecord) -> BTreeMap<Team, u64> {
        let mut by_name = BTreeMap::<&str, u64>::new();
        for sent in &commit.sends {
            *by_name.entry(&sent.message.class).or_default() += sent.encoded_len() as u64;
        }
        let account = account_of_class(&self.classes, commit.class);
        let mut by_team = BTreeMap::new();
        for (name, bytes) in by_name {
            let mut receivers = BTreeSet::new();
            if let Some(team) = self.classes.of_name(name) {
                receivers.insert(team);
            } else if let Some(account) = account {
                let hosts = self.all_hosts();
                receivers.extend(hosts.flat_map(|usage| usage.owners(name, account)));
            }
            receivers.retain(|team| excess_bytes(self.all_hosts(), *team) > 0);
            for receiver in receivers {
                *by_team.entry(receiver).or_default() += bytes;
            }
        }
        by_team
    }
}

fn all_hosts<'u>(
    own: &'u Usage,
    reports: &'u BTreeMap<NodeId, Report>,
) -> impl Iterator<Item = &'u Usage> {
    std::iter::once(own).chain(reports.values().map(|report| &report.usage))
}

/// Runs `check` for a write that this host leads. Other hosts store it too, or get it when a replica moves. They refuse only
/// beyond twice their quota, because followers notice deletions late.
fn check_hosts(
    own: &Usage,
    reports: &BTreeMap<NodeId, Report>,
    growth: Growth,
    check: impl Fn(&Usage, Growth) -> Result<(), Problem>,
) -> Result<(), Problem> {
    check(own, growth)?;
    let mut others = reports.values();
    others.try_for_each(|report| check(&report.usage, Growth::Cleanup))
}

/// The most that a team uses beyond twice its quota on one of the hosts.
fn excess_bytes<'u>(hosts: impl Iterator<Item = &'u Usage>, team: Team) -> u64 {
    let excesses = hosts.map(|usage| usage.excess_bytes(team));
    excesses.max().unwrap_or(0)
}

fn with_overdraft_detail(problem: Problem) -> Problem {
    let detail = format!(
        "held turns of this class or its team have sent too many messages to a full team: {}",
        problem.detail
    );
    Problem { detail, ..problem }
}

#[cfg(test)]
#[path = "team_quota_tests.rs"]
mod tests;
