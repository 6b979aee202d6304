//! Delays the end of a hold until its team has room in the outboxes.
//!
//! The end sends the turn's [new messages](super::send_limits), and the [timers](super::timer_windows) that became due during the
//! hold. It waits and is not rejected, because its turn has had effects. It waits only for deliveries, and these wait for no turn.

use std::collections::BTreeSet;
use std::time::Duration;

use oprc_types::access::Team;
use oprc_types::error::Problem;

use super::handle::Partition;
use super::send_limits::{ends_hold, receivers};
use crate::error::OdgmError;
use crate::storage::TimerLoad;
use crate::storage::records::CommitRecord;

/// Interval at which a waiting end checks the windows.
const ROOM_INTERVAL: Duration = Duration::from_millis(50);

/// What one commit sends for teams in the partitions in which it ends holds.
#[derive(Default)]
pub(super) struct HoldEnds<'c> {
    ends: Vec<HoldEnd<'c>>,
}

struct HoldEnd<'c> {
    partition: &'c Partition,
    commit: &'c CommitRecord,
    team: Team,
    /// The other partitions that get new messages.
    receivers: BTreeSet<u64>,
    /// The parked timers for other partitions, when they were last read.
    timers: Vec<TimerLoad>,
}

impl<'c> HoldEnds<'c> {
    /// Adds the commits to a partition, if one of them ends a hold. Then none of them can be rejected.
    pub(super) fn add(&mut self, partition: &'c Partition, commits: &'c [CommitRecord]) {
        if !ends_hold(commits) {
            return;
        }
        for commit in commits {
            if let Some(team) = partition.sender_of(commit.class) {
                self.ends.push(HoldEnd {
                    partition,
                    commit,
                    team,
                    receivers: receivers(commit, partition.group()),
                    timers: Vec::new(),
                });
            }
        }
    }

    /// Counts the parked timers in the windows of their teams. Returns `false`, and counts none, if a window is full.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(super) async fn admit(&mut self) -> Result<bool, OdgmError> {
        // Many ends wait for the same room. Only the one that gets it must read its timers again.
        if !self.has_room()? {
            return Ok(false);
        }
        for end in &mut self.ends {
            let class = end.commit.class;
            let object = end.commit.object.clone();
            let state = end.partition.state();
            end.timers = state
                .run_search(move |state| state.parked_loads(class, &object))
                .await?;
        }
        if !self.has_room()? {
            return Ok(false);
        }
        for end in &self.ends {
            for timer in &end.timers {
                end.partition.timer_windows.charge(end.team, *timer);
            }
        }
        Ok(true)
    }

    /// Waits until [`Self::admit`] may succeed.
    ///
    /// # Errors
    /// This host no longer leads a partition, or the database cannot be read.
    pub(super) async fn wait_for_room(&self) -> Result<(), Problem> {
        while !self.has_room()? {
            for end in &self.ends {
                end.partition.leader_term()?;
            }
            tokio::time::sleep(ROOM_INTERVAL).await;
        }
        Ok(())
    }

    fn has_room(&self) -> Result<bool, OdgmError> {
        for end in &self.ends {
            let state = end.partition.state();
            if !end.timers.is_empty() && !end.partition.timer_windows.has_room(state, end.team)? {
                return Ok(false);
            }
            let limits = &end.partition.send_limits;
            for to_group in &end.receivers {
                if !limits.has_room_for_end(end.team, *to_group, || state.outbox(*to_group))? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}
