//! Back pressure on the teams that send messages from a partition.
//!
//! No gateway limits the turns of messages, and each can send thousands more. The leader therefore rejects a commit of a team
//! with `overloaded` in two cases. A message whose turn is rejected waits, and does not lose an attempt.
//!
//! - **Window.** An outbox is delivered in order, so the messages of one team delay those of all others. A team may fill a new
//!   window only after the one before the last has left the outbox.
//! - **Backlog.** Too many messages among the team's classes wait in this partition. Messages run where they wait, so this ends
//!   their exponential growth. The team can still send at a low rate, because the turns that reduce the backlog may need to. Its
//!   storage quota limits what remains.
//!
//! The state is only in the leader's memory. A new leader begins with empty windows, and counts again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::catalog::ClassTeams;
use crate::error::OdgmError;
use crate::state_machine::holds::HoldChange;
use crate::state_machine::messaging::{OutboxRecord, OutgoingMessage};
use crate::storage::GroupState;
use crate::storage::records::CommitRecord;

/// Size of a window for one receiving partition. The last commit in it may exceed this.
pub(super) const WINDOW_BYTES: usize = 4 * 1024 * 1024;
/// The ends of holds can fill a window up to this size, because they must wait otherwise. New holds stop at [`WINDOW_BYTES`].
const END_WINDOW_BYTES: usize = 3 * WINDOW_BYTES;
/// A message counts with at least this size, because the relay also limits the number of messages in a batch.
pub(super) const MESSAGE_BYTES_MIN: usize = 1024;
/// Waiting messages from which on the calls of a team are throttled.
const CALL_BACKLOG_MAX: u64 = 65_536;
/// The same for the turns of messages. It is higher, so that the messages of calls can send several each.
const MESSAGE_BACKLOG_MAX: u64 = 4 * CALL_BACKLOG_MAX;
/// The backlog is counted after the team has sent this many messages. Counting reads a record for each delivery queue.
const COUNT_AFTER_MESSAGES: u64 = 8_192;
/// A backlog that throttles commits is also counted after this time.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);
/// A throttled team can send one message in this time.
const THROTTLE_STEP: Duration = Duration::from_millis(4);
/// It can be ahead of this rate by this time, and by one commit.
const THROTTLE_BURST: Duration = Duration::from_secs(1);
/// When a caller may retry after a full window.
const WINDOW_RETRY_MS: u64 = 200;

/// What the teams have sent from one partition.
#[derive(Default)]
pub(super) struct SendLimits(Arc<Mutex<HashMap<Team, TeamSends>>>);

#[derive(Default)]
struct TeamSends {
    /// By receiving partition.
    windows: HashMap<u64, Window>,
    /// The waiting messages at the last count.
    backlog: u64,
    counted_at: Option<Instant>,
    sent_since_count: u64,
    /// When the messages that were sent despite a full backlog are within the throttled rate.
    throttled_until: Option<Instant>,
    /// The same for the ends of held turns. It is separate, so that other senders cannot keep the turns that reduce the backlog
    /// from calling others.
    holds_throttled_until: Option<Instant>,
    /// The partitions whose windows the end of a held turn may have exceeded.
    overfull: BTreeSet<u64>,
}

/// What a team has put into one outbox since some point.
#[derive(Default)]
pub(super) struct Window {
    pub(super) bytes: usize,
    /// The number of the last message in the outbox when this window began.
    begun_after: u64,
}

impl Window {
    /// Replaces a full window by a new one, if the one before it has left the outbox. Returns whether there is room.
    pub(super) fn renew(
        &mut self,
        outbox: impl FnOnce() -> Result<OutboxRecord, OdgmError>,
    ) -> Result<bool, OdgmError> {
        if self.bytes < WINDOW_BYTES {
            return Ok(true);
        }
        let outbox = outbox()?;
        if outbox.trimmed < self.begun_after {
            return Ok(false);
        }
        *self = Self {
            bytes: 0,
            begun_after: outbox.last,
        };
        Ok(true)
    }
}

/// What the classes of one team send in the commits of one part.
#[derive(Default)]
struct Demand {
    /// Bytes for each other partition.
    bytes: BTreeMap<u64, usize>,
    messages: u64,
    /// The backlog from which on the commit is throttled. `None` if it does not add to the backlog.
    backlog_max: Option<u64>,
    /// The backlog from which on the new hold waits for the messages of earlier ones. `None` if no hold begins.
    hold_backlog_max: Option<u64>,
    /// The end of a held turn cannot be rejected. So the next hold waits in its place.
    ends_hold: bool,
}

impl Demand {
    /// The demand of each team whose classes send a message or begin a hold.
    fn by_team(
        commits: &[CommitRecord],
        teams: &ClassTeams,
        own_group: u64,
    ) -> BTreeMap<Team, Self> {
        // A turn that replaces its message by another one is never throttled, so that chains of messages drain. The messages of
        // all teams count here, or two teams could double theirs in each turn.
        let backlog_max = match commits[0].settle {
            Some(_) => commits
                .iter()
                .flat_map(|commit| &commit.sends)
                .filter(|sent| is_call(sent))
                .nth(1)
                .map(|_| MESSAGE_BACKLOG_MAX),
            None => Some(CALL_BACKLOG_MAX),
        };
        let ends_hold = ends_hold(commits);
        let mut demands = BTreeMap::<Team, Self>::new();
        for part in commits.iter().filter(|part| is_limited(part)) {
            let Some(team) = teams.sender_of(part.class) else {
                continue;
            };
            let demand = demands.entry(team).or_default();
            demand.ends_hold = ends_hold;
            if let Some(HoldChange::Begin(begin)) = &part.hold {
                demand.hold_backlog_max = Some(match begin.message {
                    Some(_) => MESSAGE_BACKLOG_MAX,
                    None => CALL_BACKLOG_MAX,
                });
            }
            for sent in part.sends.iter().filter(|sent| is_call(sent)) {
                demand.messages += 1;
                demand.backlog_max = backlog_max;
                if sent.to_group != own_group {
                    *demand.bytes.entry(sent.to_group).or_default() +=
                        sent.bytes().max(MESSAGE_BYTES_MIN);
                }
            }
        }
        demands
    }
}

/// Timers of expiry only delete something.
fn is_call(sent: &OutgoingMessage) -> bool {
    !sent.message.is_expiry() && sent.message.expired_field().is_none()
}

/// Whether one of the commits ends a hold.
pub(super) fn ends_hold(commits: &[CommitRecord]) -> bool {
    commits
        .iter()
        .any(|part| matches!(part.hold, Some(HoldChange::End(_))))
}

/// The partitions whose windows a commit uses.
pub(super) fn receivers(commit: &CommitRecord, own_group: u64) -> BTreeSet<u64> {
    commit
        .sends
        .iter()
        .filter(|sent| is_call(sent) && sent.to_group != own_group)
        .map(|sent| sent.to_group)
        .collect()
}

/// Whether the limits apply to a commit.
fn is_limited(commit: &CommitRecord) -> bool {
    matches!(commit.hold, Some(HoldChange::Begin(_))) || !commit.sends.is_empty()
}

/// What a commit changes in one partition.
pub(super) struct SendingPart<'a> {
    pub(super) limits: &'a SendLimits,
    pub(super) state: &'a Arc<GroupState>,
    pub(super) commits: &'a [CommitRecord],
}

/// What the teams send in one part of a commit.
struct PartDemands<'a, O> {
    limits: &'a SendLimits,
    by_team: BTreeMap<Team, Demand>,
    /// An [`OutboxReader`] for the partition of the part.
    outbox: O,
}

impl SendLimits {
    /// Whether [`Self::admit`] is needed for a commit. `team_of` returns the team of a class.
    pub(super) fn apply_to(
        commits: &[CommitRecord],
        team_of: impl Fn(u64) -> Option<Team>,
    ) -> bool {
        commits
            .iter()
            .any(|part| is_limited(part) && team_of(part.class).is_some())
    }

    /// Whether the end of a hold may send messages to a partition now. It must wait otherwise, because [`Self::admit`] never
    /// rejects it. `outbox` reads the outbox for that partition.
    ///
    /// # Errors
    /// Those of `outbox`.
    pub(super) fn has_room_for_end(
        &self,
        team: Team,
        to_group: u64,
        outbox: impl FnOnce() -> Result<OutboxRecord, OdgmError>,
    ) -> Result<bool, OdgmError> {
        let mut teams = self.0.lock();
        let sends = teams.entry(team).or_default();
        let window = sends.windows.entry(to_group).or_default();
        if window.renew(outbox)? {
            return Ok(true);
        }
        sends.overfull.insert(to_group);
        Ok(window.bytes < END_WINDOW_BYTES)
    }

    /// Counts the messages of a commit, each for the team and in the partition of its sender. Each part
    /// must be in another partition.
    ///
    /// # Errors
    /// `overloaded` if a team must not send them now. They count for no team and in no partition then.
    pub(super) async fn admit(
        mut parts: Vec<SendingPart<'_>>,
        teams: &ClassTeams,
    ) -> Result<(), Problem> {
        // All commits lock the partitions in the same order.
        parts.sort_by_key(|part| part.state.space().group);
        let mut demands = Vec::with_capacity(parts.len());
        for SendingPart {
            limits,
            state,
            commits,
        } in parts
        {
            let by_team = Demand::by_team(commits, teams, state.space().group);
            for team in by_team.keys() {
                limits.count_backlog_if_due(state, teams, *team).await?;
            }
            demands.push(PartDemands {
                limits,
                by_team,
                outbox: move |to_group: u64| state.outbox(to_group),
            });
        }
        Self::admit_demands(demands, Instant::now())
    }

    async fn count_backlog_if_due(
        &self,
        state: &Arc<GroupState>,
        teams: &ClassTeams,
        team: Team,
    ) -> Result<(), OdgmError> {
        let must_count = self
            .0
            .lock()
            .entry(team)
            .or_default()
            .begin_count(Instant::now());
        if must_count && let Some(classes) = teams.patterns(team).cloned() {
            let state = state.clone();
            let sends = self.0.clone();
            // The thread stores the number, because it goes on if the caller disconnects.
            let count = tokio::task::spawn_blocking(move || {
                let backlog = state.team_backlog(&classes, MESSAGE_BACKLOG_MAX)?;
                sends.lock().entry(team).or_default().backlog = backlog;
                Ok::<_, OdgmError>(())
            });
            if let Ok(counted) = count.await {
                counted?;
            }
        }
        Ok(())
    }

    fn admit_demands(
        parts: Vec<PartDemands<'_, impl Fn(u64) -> Result<OutboxRecord, OdgmError>>>,
        now: Instant,
    ) -> Result<(), Problem> {
        let mut checked = Vec::with_capacity(parts.len());
        for part in parts {
            let mut sends = part.limits.0.lock();
            for (team, demand) in &part.by_team {
                sends
                    .entry(*team)
                    .or_default()
                    .check(demand, &part.outbox, now)?;
            }
            checked.push((sends, part.by_team));
        }
        for (mut sends, by_team) in checked {
            for (team, demand) in by_team {
                sends.entry(team).or_default().charge(demand, now);
            }
        }
        Ok(())
    }
}

/// Reads the bounds of the outbox for a partition.
type OutboxReader<'r> = &'r dyn Fn(u64) -> Result<OutboxRecord, OdgmError>;

impl TeamSends {
    /// Returns whether the caller is to count the backlog now.
    fn begin_count(&mut self, now: Instant) -> bool {
        let is_old = self.counted_at.is_none_or(|at| now >= at + COUNT_INTERVAL);
        let is_due = self.sent_since_count >= COUNT_AFTER_MESSAGES
            || (self.backlog >= CALL_BACKLOG_MAX && is_old);
        if is_due {
            self.counted_at = Some(now);
            self.sent_since_count = 0;
        }
        is_due
    }

    fn has_backlog(&self, backlog_max: Option<u64>) -> bool {
        backlog_max.is_some_and(|max| self.backlog >= max)
    }

    /// Checks that the team may send this now, and begins the windows that it needs.
    fn check(
        &mut self,
        demand: &Demand,
        outbox: OutboxReader<'_>,
        now: Instant,
    ) -> Result<(), Problem> {
        let is_ahead = |until: Option<Instant>| until.is_some_and(|at| at > now + THROTTLE_BURST);
        let messages_wait = !demand.ends_hold
            && self.has_backlog(demand.backlog_max)
            && is_ahead(self.throttled_until);
        let hold_waits =
            self.has_backlog(demand.hold_backlog_max) && is_ahead(self.holds_throttled_until);
        if messages_wait || hold_waits {
            return Err(backlog_is_full(self.backlog));
        }
        if demand.hold_backlog_max.is_some() {
            self.renew_windows(&self.overfull.clone(), outbox)?;
            self.overfull.clear();
        }
        let receivers = demand.bytes.keys().copied().collect();
        match self.renew_windows(&receivers, outbox) {
            Err(_) if demand.ends_hold => self.overfull.extend(receivers),
            renewed => renewed?,
        }
        Ok(())
    }

    /// Counts the messages of an admitted commit.
    fn charge(&mut self, demand: Demand, now: Instant) {
        self.sent_since_count += demand.messages;
        for (to_group, bytes) in demand.bytes {
            self.windows.entry(to_group).or_default().bytes += bytes;
        }
        if self.has_backlog(demand.backlog_max) {
            let until = if demand.ends_hold {
                &mut self.holds_throttled_until
            } else {
                &mut self.throttled_until
            };
            let from = until.map_or(now, |until| until.max(now));
            *until = Some(from + THROTTLE_STEP * demand.messages as u32);
        }
    }

    /// Replaces the full windows for these partitions by new ones.
    fn renew_windows(
        &mut self,
        receivers: &BTreeSet<u64>,
        outbox: OutboxReader<'_>,
    ) -> Result<(), Problem> {
        for to_group in receivers {
            let window = self.windows.entry(*to_group).or_default();
            if !window.renew(|| outbox(*to_group))? {
                let detail = format!(
                    "the turn cannot send messages: partition {to_group} has not accepted the last {} MiB of its team yet",
                    WINDOW_BYTES >> 20
                );
                return Err(overloaded(detail, WINDOW_RETRY_MS));
            }
        }
        Ok(())
    }
}

fn backlog_is_full(backlog: u64) -> Problem {
    let detail = format!(
        "the turn cannot send messages or call others now: {backlog} messages of its team wait in the object's partition; \
         from {CALL_BACKLOG_MAX} on, the team can send {} per second",
        1_000 / THROTTLE_STEP.as_millis()
    );
    overloaded(detail, THROTTLE_BURST.as_millis() as u64)
        .hint("see what waits: oprc calls inbox CLASS")
}

fn overloaded(detail: String, retry_after_ms: u64) -> Problem {
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(retry_after_ms)
}

#[cfg(test)]
#[path = "send_limits_tests.rs"]
mod tests;
