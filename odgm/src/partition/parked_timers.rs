//! Delays the end of a hold until the [windows](super::timer_windows) of its team have room for the object's parked timers.
//!
//! Timers that become due during a hold enter the outboxes when it ends, all with one entry. The end waits and is not rejected,
//! because its turn has had effects. It waits only for deliveries, and these wait for no turn.

use std::time::Duration;

use oprc_types::access::Team;
use oprc_types::error::Problem;

use super::handle::Partition;
use crate::error::OdgmError;
use crate::state_machine::holds::HoldChange;
use crate::storage::TimerLoad;
use crate::storage::records::CommitRecord;

/// Interval at which a waiting end checks the windows.
const ROOM_INTERVAL: Duration = Duration::from_millis(50);

/// The parked timers that one commit sends for teams.
#[derive(Default)]
pub(super) struct ParkedTimers<'c> {
    ends: Vec<HoldEnd<'c>>,
}

struct HoldEnd<'c> {
    partition: &'c Partition,
    commit: &'c CommitRecord,
    team: Team,
    /// The parked timers for other partitions, when they were last read.
    timers: Vec<TimerLoad>,
}

impl<'c> ParkedTimers<'c> {
    /// Adds the holds that a commit and its linked ones end in a partition.
    pub(super) fn add(&mut self, partition: &'c Partition, commit: &'c CommitRecord) {
        for commit in commit.with_linked() {
            if matches!(commit.hold, Some(HoldChange::End(_)))
                && let Some(team) = partition.team_of(commit.class)
            {
                self.ends.push(HoldEnd {
                    partition,
                    commit,
                    team,
                    timers: Vec::new(),
                });
            }
        }
    }

    /// Counts the timers in the windows of their teams. Returns `false`, and counts none, if a window is full.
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
                .search_timers(move |state| state.parked_loads(class, &object))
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
        for end in self.ends.iter().filter(|end| !end.timers.is_empty()) {
            let windows = &end.partition.timer_windows;
            if !windows.has_room(end.partition.state(), end.team)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
