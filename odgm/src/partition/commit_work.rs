//! Counts what replicas read and write for a commit besides its log entry. It counts towards the size of the entry, and uses
//! the [share](super::work_shares) of the commit's class and team.

use std::sync::Arc;

use futures::FutureExt as _;
use oprc_types::access::Team;
use oprc_types::limits::EVENT_CHANGES_MAX;
use oprc_types::wire::Tag;

use super::work_shares::{QueuedWork, WorkShare, WorkShares};
use crate::commit::Change;
use crate::error::OdgmError;
use crate::state_machine::holds::{HeldTurns as _, HoldChange};
use crate::state_machine::{CommittedState as _, ObjectWrite, index_work};
use crate::storage::records::CommitRecord;
use crate::storage::{GroupState, Reader};

/// Counted for each timer that a commit may cancel or send: each replica changes several records for it.
const TIMER_OVERHEAD_BYTES: u64 = 512;
/// The leader looks up the named timers of a commit until it has counted this much. Then it counts all timers of the object.
const LOOKED_UP_BYTES_MAX: u64 = 1024 * 1024;
/// Counted in the share of a team for each message that a commit sends, for the same reason.
const MESSAGE_OVERHEAD_BYTES: usize = 512;
/// Commits up to this size, with their work and messages, do not use the share of their team. The places of hosts and gateways
/// limit their number.
const SMALL_COMMIT_BYTES_MAX: usize = 4 * 1024;

/// Counts the work of commits to one partition.
#[derive(Clone, Copy)]
pub(super) struct CommitWork<'p> {
    pub(super) state: &'p Arc<GroupState>,
    pub(super) shares: &'p WorkShares,
}

impl CommitWork<'_> {
    /// Waits until a commit may enter the proposer's queue. Returns its work in bytes, and what it has of the shares. `team`
    /// returns the team of the commit's class. `others` are its parts in other partitions. Like linked commits, they use the
    /// shares of `commit`: with a permit for each part, two commits could wait for each other.
    pub(super) async fn admit(
        &self,
        commit: &CommitRecord,
        others: &[(CommitWork<'_>, &CommitRecord)],
        team: impl FnOnce() -> Option<Team>,
    ) -> Result<(usize, QueuedWork), OdgmError> {
        let mut work = QueuedWork::default();
        let count = |used: &mut Vec<Arc<WorkShare>>| -> Result<usize, OdgmError> {
            let mut bytes = self.bytes(commit, used)?;
            for (partition, part) in others {
                bytes += partition.bytes(part, used)?;
            }
            Ok(bytes)
        };
        let mut bytes = count(&mut work.shares)?;
        let load = bytes
            + queued_bytes(commit)
            + others
                .iter()
                .map(|(_, part)| queued_bytes(part))
                .sum::<usize>();
        if load > SMALL_COMMIT_BYTES_MAX
            && let Some(team) = team()
        {
            // Before the share of the class: closing that must not wait for the other classes of the team.
            let share = self.shares.of_team(team);
            work.team_permit = share.clone().acquire(load).now_or_never().flatten();
            if work.team_permit.is_none() {
                work.team_permit = share.acquire(load).await;
                bytes = count(&mut work.shares)?; // The indexes may have changed.
            }
        }
        if bytes == 0 && !self.shares.has_closed() {
            return Ok((0, work));
        }
        let share = self.shares.of(commit.class);
        let mut closings = share.closings();
        work.permit = share.acquire(bytes).await;
        // Each repetition needs another deployment of the class.
        while closings != share.closings() {
            closings = share.closings();
            work.permit = None;
            bytes = count(&mut work.shares)?;
            work.permit = share.acquire(bytes).await;
        }
        work.shares.push(share);
        Ok((bytes, work))
    }

    /// The work for a commit and its linked ones. Adds the shares of their classes with indexes to `used`.
    fn bytes(
        &self,
        commit: &CommitRecord,
        used: &mut Vec<Arc<WorkShare>>,
    ) -> Result<usize, OdgmError> {
        let mut bytes = unless_small(self.old_value_bytes(commit)?);
        for commit in commit.with_linked() {
            if let Some(settle) = &commit.settle {
                bytes += unless_small(self.state.settled_bytes(settle)?);
            }
            bytes += self.held_turn_bytes(commit)?;
            let write = ObjectWrite {
                class: commit.class,
                object: &commit.object,
                base: commit.base,
                change: commit.change(),
                writes: &commit.writes,
            };
            bytes += self.timer_bytes(commit)? as usize + self.index_bytes(write, used)?;
        }
        Ok(bytes)
    }

    /// The work for the indexes of an object. Adds the share of its class to `used` if the class has indexes.
    pub(super) fn index_bytes(
        &self,
        write: ObjectWrite<'_>,
        used: &mut Vec<Arc<WorkShare>>,
    ) -> Result<usize, OdgmError> {
        if write.change == Change::Keep {
            return Ok(0);
        }
        let indexes = self.state.indexes(write.class)?;
        if indexes.items.is_empty() {
            return Ok(0);
        }
        // Before the state is read: a commit that is applied in between is then in one of the two.
        let share = self.shares.of(write.class);
        let work = index_work(self.state.as_ref(), &indexes, write, share.largest_write())?;
        share.add_write(work.largest_write);
        used.push(share);
        Ok(work.bytes)
    }

    /// Size of the timers that a commit may cancel, replace or send, without its linked commits.
    fn timer_bytes(&self, commit: &CommitRecord) -> Result<u64, OdgmError> {
        if !commit.ends_all_timers() && commit.timer_names().next().is_none() {
            return Ok(0);
        }
        let reader = Reader::newest(self.state.clone());
        let totals = reader.timer_totals(commit.class, &commit.object)?;
        let all_bytes = totals.bytes + totals.timers * TIMER_OVERHEAD_BYTES;
        if commit.ends_all_timers() {
            return Ok(all_bytes);
        }
        let mut bytes = 0;
        for name in commit.timer_names() {
            if bytes >= all_bytes.min(LOOKED_UP_BYTES_MAX) {
                return Ok(all_bytes.max(bytes));
            }
            let timer = self.state.timer_size(commit.class, &commit.object, name)?;
            bytes += timer as u64 + TIMER_OVERHEAD_BYTES;
        }
        Ok(bytes)
    }

    /// By how much the old values of a commit and its linked ones exceed the new ones, which count with the commit. Replicas read
    /// them for the events. The leader stops after [`LOOKED_UP_BYTES_MAX`], which fills an entry and a share.
    ///
    /// A value that is not applied yet is missing here. It has just counted with its own commit.
    fn old_value_bytes(&self, commit: &CommitRecord) -> Result<usize, OdgmError> {
        let mut bytes = 0;
        for commit in commit.with_linked() {
            let is_compared = matches!(commit.change(), Change::Merge | Change::Replace);
            if !is_compared || commit.base == Tag::default() {
                continue;
            }
            let Some(head) = self.state.head_unless_small(commit.class, &commit.object)? else {
                continue;
            };
            for write in commit.writes.iter().take(EVENT_CHANGES_MAX) {
                let old = self
                    .state
                    .field_bytes(commit.class, &commit.object, head, &write.key)?;
                bytes += old.saturating_sub(write.value.as_deref().map_or(0, <[u8]>::len));
                if bytes as u64 > LOOKED_UP_BYTES_MAX {
                    return Ok(bytes);
                }
            }
        }
        Ok(bytes)
    }

    /// Size of the held turn of the commit's object, with the arguments of its call. Replicas read it for the fence, and store it
    /// again when a commit adds inputs. Other turns wait for the hold before they commit, so they need no lookup.
    fn held_turn_bytes(&self, commit: &CommitRecord) -> Result<usize, OdgmError> {
        let continues_hold = commit
            .hold
            .as_ref()
            .and_then(HoldChange::continued)
            .is_some();
        if !continues_hold && !commit.ignores_version {
            return Ok(0);
        }
        let held = self.state.held_turn(commit.class, &commit.object)?;
        let bytes = held.map_or(0, |held| held.turn.len());
        let is_stored_again = matches!(commit.hold, Some(HoldChange::AddInputs(_)));
        Ok(if is_stored_again {
            bytes
        } else {
            unless_small(bytes)
        })
    }
}

/// What a commit and its messages use of the share of its team.
fn queued_bytes(commit: &CommitRecord) -> usize {
    commit.bytes() + commit.sent_messages().count() * MESSAGE_OVERHEAD_BYTES
}

/// A small read costs no more than the others of a commit. It counts as 0, so that its commit needs no share.
fn unless_small(bytes: usize) -> usize {
    if bytes > SMALL_COMMIT_BYTES_MAX {
        bytes
    } else {
        0
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;
    use oprc_types::wire::FieldWrite;

    use super::*;
    use crate::partition::work_shares::TEAM_QUEUED_BYTES_MAX;
    use crate::raft::LOG_VERSION;
    use crate::state_machine::holds::BeginHold;
    use crate::state_machine::messaging::{
        OutgoingMessage, ReadyKey, SettleAction, SettleMessage, send,
    };
    use crate::testing::{TestDataDir, applied, commit, message_entry};

    /// A commit of this size.
    fn sized(class: u64, bytes: usize) -> CommitRecord {
        let mut commit = CommitRecord {
            class,
            writes: vec![FieldWrite::default()],
            ..commit("o", Tag::default(), Change::Merge, &[])
        };
        // The lengths in the encoding grow with the value.
        let mut value_bytes = bytes;
        while commit.bytes() != bytes {
            commit.writes[0].value = Some(vec![0; value_bytes].into());
            value_bytes -= 1;
        }
        commit
    }

    fn timer(name: &str, payload_bytes: u64) -> OutgoingMessage {
        let mut timer = OutgoingMessage {
            due_ms: 9_000,
            key: Some(name.to_owned()),
            ..OutgoingMessage::default()
        };
        timer.message.from_object = "o".into();
        timer.message.payload = vec![0; payload_bytes as usize].into();
        timer
    }

    #[test]
    fn commit_counts_with_the_timers_that_it_removes() {
        const HALF: u64 = LOOKED_UP_BYTES_MAX / 2;
        let dir = TestDataDir::new();
        let group = dir.group(1);
        message_entry(&group, 1, 1_000, |messages| {
            messages.log_version = LOG_VERSION;
            for name in ["a", "b", "c", "d"] {
                send(messages, 1, &timer(name, HALF)).unwrap();
            }
        });
        let work = CommitWork {
            state: &group,
            shares: &WorkShares::default(),
        };
        let counted_timers = |linked: CommitRecord| {
            let commit = CommitRecord {
                linked: vec![linked],
                ..CommitRecord::default()
            };
            work.bytes(&commit, &mut Vec::new()).unwrap() as u64 / HALF
        };
        let changing = |change| commit("o", Tag::default(), change, &[]);
        let cancelling = |names: &[&str]| CommitRecord {
            cancels: names.iter().map(|name| (*name).to_owned()).collect(),
            ..changing(Change::Keep)
        };
        let setting = |name| CommitRecord {
            sends: vec![timer(name, 0)],
            ..changing(Change::Keep)
        };
        let end = CommitRecord {
            hold: Some(HoldChange::End(1)),
            ..changing(Change::Keep)
        };
        let commits = [
            changing(Change::Merge),
            setting("new"),
            setting("a"),
            cancelling(&["a", "b"]),
            cancelling(&["a", "b", "c"]),
            changing(Change::Delete),
            end,
        ];
        assert_eq!(commits.map(counted_timers), [0, 0, 1, 2, 4, 4, 4]);
    }

    fn work_bytes(state: &Arc<GroupState>, commit: &CommitRecord) -> usize {
        let shares = &WorkShares::default();
        CommitWork { state, shares }
            .bytes(commit, &mut Vec::new())
            .unwrap()
    }

    #[test]
    fn commit_counts_with_the_old_values_that_it_shrinks() {
        const HALF: usize = LOOKED_UP_BYTES_MAX as usize / 2;
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let large = "v".repeat(HALF);
        let keys = ["a", "b", "c", "d"];
        let filling = keys.map(|key| (key, Some(large.as_str())));
        let tag = applied(
            &group,
            1,
            commit("o", Tag::default(), Change::Merge, &filling),
        );
        let counted = |change, writes: &[_]| work_bytes(&group, &commit("o", tag, change, writes));
        assert_eq!(counted(Change::Merge, &[("a", None), ("new", None)]), HALF);
        assert_eq!(counted(Change::Replace, &[("a", Some("1"))]), HALF - 1);
        assert_eq!(
            counted(Change::Merge, &keys.map(|key| (key, None))),
            3 * HALF
        );
        assert_eq!(counted(Change::Merge, &filling), 0);
        assert_eq!(counted(Change::Recreate, &[("a", Some("1"))]), 0);
        let shrinking = |by: usize| counted(Change::Merge, &[("a", Some(&large[by..]))]);
        assert_eq!(shrinking(SMALL_COMMIT_BYTES_MAX), 0);
        assert_eq!(
            shrinking(SMALL_COMMIT_BYTES_MAX + 1),
            SMALL_COMMIT_BYTES_MAX + 1
        );
    }

    #[test]
    fn settlement_counts_with_the_message_that_replicas_read() {
        const BYTES: usize = 100_000;
        let dir = TestDataDir::new();
        let group = dir.group(1);
        message_entry(&group, 1, 1_000, |messages| {
            // A message without a sender class is in the queue of asynchronous calls.
            for (from_class, bytes) in [("S", BYTES), ("", BYTES), ("T", 10)] {
                let mut outgoing = OutgoingMessage {
                    to_group: 1,
                    ..OutgoingMessage::default()
                };
                outgoing.message.class = "R".into();
                outgoing.message.from_class = from_class.into();
                outgoing.message.payload = vec![0; bytes].into();
                send(messages, 1, &outgoing).unwrap();
            }
        });
        let ready = group.ready_entries(ReadyKey::default(), 3).unwrap();
        let counted = |nth: usize, action: SettleAction, has_problem: bool| {
            let settle = Some(SettleMessage {
                key: ready[nth].key,
                action: action as i32,
                problem: has_problem.then(Default::default),
                ..SettleMessage::default()
            });
            work_bytes(
                &group,
                &CommitRecord {
                    settle,
                    ..CommitRecord::default()
                },
            )
        };
        assert_eq!(counted(0, SettleAction::Consumed, false), 0);
        assert_eq!(counted(0, SettleAction::Retry, false), 0);
        assert!(counted(0, SettleAction::Dead, true) > BYTES);
        assert!(counted(0, SettleAction::Forward, false) > BYTES);
        assert!(counted(1, SettleAction::Consumed, false) > BYTES);
        assert!(counted(1, SettleAction::Retry, true) > BYTES);
        assert_eq!(counted(2, SettleAction::Dead, true), 0);
    }

    #[test]
    fn commit_counts_with_the_held_turn_of_its_object() {
        const BYTES: usize = SMALL_COMMIT_BYTES_MAX + 1;
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let with_hold = |hold| CommitRecord {
            hold,
            ..commit("o", Tag::default(), Change::Keep, &[])
        };
        let begin = BeginHold {
            id: 1,
            turn: vec![0; BYTES].into(),
            ..BeginHold::default()
        };
        applied(&group, 1, with_hold(Some(HoldChange::Begin(begin))));
        let beside = CommitRecord {
            ignores_version: true,
            ..with_hold(None)
        };
        for commit in [beside, with_hold(Some(HoldChange::End(1)))] {
            assert_eq!(work_bytes(&group, &commit), BYTES);
        }
    }

    #[test]
    fn classes_of_a_team_have_one_share_of_the_queue() {
        let dir = TestDataDir::new();
        let work = CommitWork {
            state: &dir.group(1),
            shares: &WorkShares::default(),
        };
        let admit = |commit: &CommitRecord, team: Option<&str>| {
            let team = || ClassSettings::of_team(team?).team();
            work.admit(commit, &[], team)
                .now_or_never()
                .map(Result::unwrap)
        };
        let red = Some("Red*");
        let half = TEAM_QUEUED_BYTES_MAX / 2;
        let first = admit(&sized(1, half), red).unwrap();
        assert!(admit(&sized(2, half + 1), red).is_none());
        let second = admit(&sized(2, half), red).unwrap();
        assert!(admit(&sized(3, SMALL_COMMIT_BYTES_MAX), red).is_some());
        assert!(admit(&sized(3, SMALL_COMMIT_BYTES_MAX + 1), red).is_none());
        let sending = CommitRecord {
            sends: vec![OutgoingMessage::default(); 8],
            ..sized(3, 100)
        };
        assert!(admit(&sending, red).is_none());
        assert!(admit(&sending, Some("Blue*")).is_some() && admit(&sending, None).is_some());
        let small = sized(3, SMALL_COMMIT_BYTES_MAX);
        let team = || ClassSettings::of_team("Red*").team();
        let with_part = work.admit(&small, &[(work, &small)], team).now_or_never();
        assert!(with_part.is_none(), "parts in other partitions count too");
        drop((first, second));
        assert!(
            admit(&sized(3, 2 * half + 1), red).is_some(),
            "a single commit may have more"
        );
    }
}
