//! Selects overdue timers so that teams take turns.
//!
//! Timers usually fire in the order of their times. A team could then set millions for one moment, and delay all later ones.
//! So each team gets one entry in each round, and the classes without a team get one together. The timers of a sender keep
//! their order. A team gets no entry while its [`TimerWindows`] have no room.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use oprc_types::access::Team;
use tokio::task::yield_now;

use crate::catalog::ClassTeams;
use crate::error::OdgmError;
use crate::partition::timer_windows::TimerWindows;
use crate::state_machine::messaging::ReadyKey;
use crate::storage::{GroupState, TimerEntry, TimerLoad};

/// Timers that one entry fires.
pub(super) const TIMERS_PER_ENTRY: u32 = 256;
/// An entry has no further timer after this size. The relay delivers as much in one batch.
const ENTRY_BYTES: usize = 512 * 1024;
/// Timers that are read before other tasks run.
const PAGE_TIMERS: usize = 1_024;
const PAGE_BYTES: usize = 1024 * 1024;
/// Pages that one search reads in a round.
const ROUND_PAGES: usize = 64;

/// The overdue timers of a partition.
pub(super) struct OverdueTimers {
    /// The team that each class had at its first timer. If that changed, later timers could pass earlier ones.
    teams: HashMap<u64, Option<Team>>,
    /// For each team with timers before `unread`, a key that none of them is before.
    waiting: BTreeMap<Option<Team>, ReadyKey>,
    unread: ReadyKey,
    /// The timers of each team since the last limited round. Large timers need several entries for the same number.
    fired: HashMap<Option<Team>, usize>,
}

/// The timers to fire next.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) entries: Vec<Vec<ReadyKey>>,
    /// A team has more timers, and has fired [`TIMERS_PER_ENTRY`] since the last such round. Or no timer can fire yet.
    /// The caller must pause.
    pub(super) is_limited: bool,
}

impl OverdueTimers {
    /// No timer is due before `from_ms`.
    pub(super) fn new(from_ms: u64) -> Self {
        Self {
            teams: HashMap::new(),
            waiting: BTreeMap::new(),
            unread: ReadyKey::first_at(from_ms),
            fired: HashMap::new(),
        }
    }

    /// A time before which no timer is due, and none ever will be. Call it after the last round has fired.
    pub(super) fn fired_until_ms(&self) -> u64 {
        self.unread.at_ms
    }

    /// Returns the next round; `None` if no timer is overdue. The caller must fire all its timers, or drop `self`.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(super) async fn next_round(
        &mut self,
        state: &GroupState,
        teams: &ClassTeams,
        windows: &TimerWindows,
    ) -> Result<Option<Round>, OdgmError> {
        // New timers are due at the clock or later, so none appears in what was read.
        let end = ReadyKey::first_at(state.clock_ms()?);
        let rest = search(state, self.unread..end, |timer| {
            let team = self
                .teams
                .entry(timer.class)
                .or_insert_with(|| teams.sender_of(timer.class));
            self.waiting.entry(*team).or_insert(timer.key);
            true
        });
        self.unread = rest.await?.unwrap_or(end).max(self.unread);
        if self.waiting.is_empty() {
            return Ok(None);
        }
        let mut round = Round::default();
        let mut has_full_window = false;
        for (team, from) in std::mem::take(&mut self.waiting) {
            if let Some(limited) = team
                && !windows.has_room(state, limited)?
            {
                has_full_window = true;
                self.waiting.insert(team, from);
                continue;
            }
            let mut entry = Vec::new();
            let mut bytes = 0;
            let fired = self.fired.entry(team).or_default();
            let rest = search(state, from..self.unread, |timer| {
                if self.teams.get(&timer.class) != Some(&team) {
                    return true;
                }
                if *fired >= TIMERS_PER_ENTRY as usize {
                    round.is_limited = true;
                    return false;
                }
                if bytes >= ENTRY_BYTES {
                    return false;
                }
                *fired += 1;
                entry.push(timer.key);
                bytes += timer.bytes;
                if let Some(team) = team {
                    let load = TimerLoad {
                        to_group: timer.to_group,
                        bytes: timer.bytes,
                    };
                    windows.charge(team, load);
                }
                true
            });
            let rest = rest.await?;
            self.waiting.extend(rest.map(|rest| (team, rest)));
            round.entries.extend((!entry.is_empty()).then_some(entry));
        }
        if has_full_window && round.entries.is_empty() {
            // An empty entry advances the clock. Otherwise the timers of other teams would not become overdue.
            round.entries.push(Vec::new());
            round.is_limited = true;
        }
        if round.is_limited {
            self.fired.clear();
        }
        Ok(Some(round))
    }
}

/// Passes timers to `accept` until it returns `false`, or the pages of a round are read. Returns where the rest begins; `None` if
/// all were accepted.
async fn search(
    state: &GroupState,
    mut keys: Range<ReadyKey>,
    mut accept: impl FnMut(&TimerEntry) -> bool,
) -> Result<Option<ReadyKey>, OdgmError> {
    for _ in 0..ROUND_PAGES {
        let page = state.timer_entries(keys.clone(), PAGE_TIMERS, PAGE_BYTES)?;
        let Some(last) = page.last() else {
            return Ok(None);
        };
        if let Some(rejected) = page.iter().find(|timer| !accept(timer)) {
            return Ok(Some(rejected.key));
        }
        keys.start = last.key.successor();
        yield_now().await;
    }
    Ok(Some(keys.start))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::{Class, ClassSettings};

    use super::*;
    use crate::state_machine::messaging::{
        FireListedTimers, Message, MessageCommand, MessageOperation, MessageReply, OutgoingMessage,
        apply_command, send,
    };
    use crate::testing::{TestDataDir, message_entry};

    /// Sets timers at the time 1, as `(class, due_ms, payload bytes)`. Returns the keys in each round at the time 100. The
    /// classes 1 and 2 have the same team, 3 has none, and others are purged.
    async fn rounds(timers: Vec<(u64, u64, usize)>) -> Vec<Round> {
        let dir = TestDataDir::new();
        let state = dir.group(1);
        message_entry(&state, 1, 1, |messages| {
            for (class, due_ms, bytes) in timers {
                let message = Message {
                    payload: vec![0; bytes].into(),
                    ..Message::default()
                };
                let timer = OutgoingMessage {
                    message,
                    to_group: 2,
                    due_ms,
                    key: None,
                };
                send(messages, class, &timer).unwrap();
            }
        });
        let fire = |timers: &[ReadyKey]| {
            let listed = FireListedTimers {
                timers: timers.to_vec(),
            };
            let command = MessageCommand {
                term: 1,
                now_ms: 100,
                operation: Some(MessageOperation::FireListedTimers(listed)),
            };
            message_entry(&state, 2, 100, |messages| {
                let reply = apply_command(messages, &command, 1).unwrap();
                assert_eq!(reply, MessageReply::Done(timers.len() as u64));
            });
        };
        fire(&[]);
        let classes = [1, 2].map(|id| Class {
            id,
            settings: ClassSettings::of_team("Red*"),
            ..Class::default()
        });
        let without_team = Class {
            id: 3,
            ..Class::default()
        };
        let teams = ClassTeams::new(classes.iter().chain([&without_team]));
        let mut overdue = OverdueTimers::new(0);
        let windows = TimerWindows::default();
        let mut rounds = Vec::new();
        while let Some(round) = overdue.next_round(&state, &teams, &windows).await.unwrap() {
            for entry in &round.entries {
                fire(entry);
            }
            rounds.push(round);
            assert!(rounds.len() < 100);
        }
        assert_eq!(overdue.fired_until_ms(), 100);
        assert!(state.first_timer(0).unwrap().is_none_or(|ms| ms >= 100));
        rounds
    }

    fn sizes(round: &Round) -> (Vec<usize>, bool) {
        (
            round.entries.iter().map(Vec::len).collect(),
            round.is_limited,
        )
    }

    #[tokio::test]
    async fn timer_of_another_team_passes_a_backlog_that_keeps_its_order() {
        let mut timers: Vec<_> = (0..=PAGE_TIMERS as u64)
            .map(|n| (1 + n % 2, 10, 0))
            .collect();
        timers.extend([(3, 20, 0), (3, 100, 0)]);
        let rounds = rounds(timers).await;
        assert_eq!(sizes(&rounds[0]), (vec![1, 256], true));
        assert_eq!(rounds[0].entries[0][0].at_ms, 20);
        let of_team = rounds
            .iter()
            .flat_map(|round| round.entries.last().unwrap());
        assert!(of_team.map(|key| key.nth as usize).eq(0..=PAGE_TIMERS));
        assert_eq!(sizes(rounds.last().unwrap()), (vec![1], false));
    }

    #[tokio::test]
    async fn timers_of_purged_classes_share_an_entry_of_their_own() {
        let rounds = rounds(vec![(3, 10, 0), (4, 10, 0), (5, 10, 0)]).await;
        assert_eq!(sizes(&rounds[0]), (vec![1, 2], false));
    }

    #[tokio::test]
    async fn entry_ends_at_its_size_without_a_pause() {
        let rounds = rounds(vec![(1, 10, ENTRY_BYTES / 2); 3]).await;
        let sizes: Vec<_> = rounds.iter().map(sizes).collect();
        assert_eq!(sizes, [(vec![2], false), (vec![1], false)]);
    }

    #[tokio::test]
    async fn pause_follows_the_same_number_of_timers_in_several_entries() {
        let mut timers = vec![(3, 10, ENTRY_BYTES)];
        timers.extend([(3, 10, 0); TIMERS_PER_ENTRY as usize]);
        let sizes: Vec<_> = rounds(timers).await.iter().map(sizes).collect();
        assert_eq!(
            sizes,
            [(vec![1], false), (vec![255], true), (vec![1], false)]
        );
    }
}
