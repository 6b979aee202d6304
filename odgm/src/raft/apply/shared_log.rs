//! The partitions that use one log, and the entries of that log.
//!
//! An entry has commits to any number of partitions, whose states are separate. So the cost of an
//! entry is shared by all of them, and a partition can move to another group on the same hosts: see
//! `docs/internals/partition-splitting.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_types::id::PartitionId;
use prost::Message as _;
use rocksdb::WriteBatch;
use tokio::sync::Notify;

use super::partition_applier::{PartitionApplier, begin_commits};
use super::snapshot::SnapshotTarget;
use crate::error::OdgmError;
use crate::index::extent::Footprint;
use crate::messaging::{Arrivals, receive, release_departures};
use crate::raft::log::log_codec;
use crate::raft::types::{LogId, Replies, Reply, StoredMembership};
use crate::records::{
    AppliedRecord, CommitReply, GroupPartitions, MessageReply, NO_REPLICA, NumberRecord, Rejection,
    SharedCommits, SharedEntry, SharedOperation, SplitGroup,
};
use crate::state_machine::{BatchApplier, apply_cross_partition};
use crate::storage::key_layout::KeySpace;
use crate::storage::{FIRST_GENERATION, PartitionStates, ReplicaState, put_generation};

/// The states of the partitions that use a group, by number.
pub(crate) type StatesByPartition = Arc<BTreeMap<PartitionId, Arc<ReplicaState>>>;

/// Applies the entries of a log to its partitions.
pub(crate) struct SharedLog {
    /// The group's own state: the last applied entry, and the numbers of the partitions.
    log: Arc<ReplicaState>,
    states: Arc<PartitionStates>,
    partitions: BTreeMap<PartitionId, PartitionApplier>,
    /// What the current entry changes once it is stored.
    pending: Option<PartitionsChange>,
    garbage: Arc<Notify>,
}

/// A change of the partitions that use the group.
enum PartitionsChange {
    Add(Vec<KeySpace>),
    Split(SplitGroup),
}

impl SharedLog {
    pub(crate) fn open(
        log: &Arc<ReplicaState>,
        states: &Arc<PartitionStates>,
        garbage: &Arc<Notify>,
    ) -> Result<Self, OdgmError> {
        let mut shared = Self {
            log: log.clone(),
            states: states.clone(),
            partitions: BTreeMap::new(),
            pending: None,
            garbage: garbage.clone(),
        };
        shared.reload(&log.group_partitions(log.space())?.numbers)?;
        Ok(shared)
    }

    /// The partitions that use the group. There are none until the first ones are added.
    pub(crate) fn states(&self) -> StatesByPartition {
        let states = self
            .partitions
            .iter()
            .map(|(number, applier)| (*number, applier.state().clone()));
        Arc::new(states.collect())
    }

    /// Opens the states of the partitions that use the group now.
    fn reload(&mut self, numbers: &[PartitionId]) -> Result<(), OdgmError> {
        self.partitions.clear();
        for number in numbers {
            let applier = PartitionApplier::open(&self.states.state(*number)?, &self.garbage)?;
            self.partitions.insert(*number, applier);
        }
        Ok(())
    }

    /// Adds the writes of an entry to its batch. Returns the reply.
    pub(crate) fn apply(
        &mut self,
        batch: &mut WriteBatch,
        entry: &SharedEntry,
        at: &LogId,
        membership: &StoredMembership,
    ) -> Result<Reply, OdgmError> {
        let unknown = || OdgmError::corrupt(format!("entry {at}"), "unknown operation");
        match entry.operation.as_ref().ok_or_else(unknown)? {
            SharedOperation::Commits(commits) => return self.apply_commits(batch, commits, at),
            SharedOperation::Purge(purge) => {
                if let Some(partition) = self.partitions.get_mut(&purge.partition) {
                    partition.apply_purge(batch, &purge.purge, at)?;
                }
            }
            SharedOperation::Indexes(indexes) => {
                if let Some(partition) = self.partitions.get_mut(&indexes.partition) {
                    partition.apply_index_change(batch, &indexes.change, at)?;
                }
            }
            SharedOperation::AddPartitions(added) => self.add_partitions(batch, added)?,
            SharedOperation::Split(split) => self.split(batch, split, at, membership),
        }
        Ok(Reply::None)
    }

    fn apply_commits(
        &mut self,
        batch: &mut WriteBatch,
        commits: &SharedCommits,
        at: &LogId,
    ) -> Result<Reply, OdgmError> {
        let states: Vec<Option<Arc<ReplicaState>>> = commits
            .partitions
            .iter()
            .map(|commits| Some(self.partitions.get(&commits.partition)?.state().clone()))
            .collect();
        let has_direct_messages = commits.has_direct_messages;
        let mut replies = Replies::default();
        let mut batches = Vec::with_capacity(states.len());
        for (state, commits) in states.iter().zip(&commits.partitions) {
            let mut begun = state
                .as_deref()
                .map(|state| begin_commits(state, &commits.batch, at, has_direct_messages))
                .transpose()?;
            for command in &commits.commands {
                replies.commands.push(match &mut begun {
                    Some(begun) => begun.apply_command(command)?,
                    None => MessageReply::StaleTerm,
                });
            }
            batches.push(begun);
        }

        for commit in &commits.cross_partition {
            let is_applied = apply_cross_partition(&mut batches, commit, &moved_reply(at))?;
            if is_applied && commit.parts.len() > 1 {
                self.log.db().counters.cross_partition.increment();
            }
        }

        // Direct messages arrive after all commits of the entry, as if the next entry had them.
        let mut arrivals = Arrivals::new();
        let is_in_group = |partition| self.partitions.contains_key(&partition);
        let mut finished = Vec::with_capacity(batches.len());
        for begun in batches {
            let mut applied = begun.map(BatchApplier::finish).transpose()?;
            if let Some(applied) = &mut applied {
                release_departures(&mut applied.messages, is_in_group, &mut arrivals)?;
            }
            finished.push(applied);
        }

        let decided = &mut replies.commits;
        decided.reserve(2 * finished.len());
        let mut now_ms = 0;
        for (applied, commits) in finished.into_iter().zip(&commits.partitions) {
            now_ms = now_ms.max(commits.batch.now_ms);
            match (self.partitions.get_mut(&commits.partition), applied) {
                (Some(partition), Some(mut applied)) => {
                    for message in arrivals.remove(&commits.partition).unwrap_or_default() {
                        receive(&mut applied.messages, &message)?;
                    }
                    decided.extend(partition.put_commits(batch, applied, at)?);
                }
                _ => decided.extend(commits.batch.commits.iter().map(|_| moved_reply(at))),
            }
        }
        for (number, arrived) in arrivals {
            let absent = || OdgmError::corrupt("a direct message", "its partition has left");
            let partition = self.partitions.get_mut(&number).ok_or_else(absent)?;
            partition.put_arrivals(batch, &arrived, at, now_ms)?;
        }
        Ok(Reply::Commits(replies))
    }

    /// What the entry that was added last touches.
    pub(super) fn take_footprints(&mut self) -> Vec<Footprint> {
        let all = self.partitions.values_mut();
        all.flat_map(|it| it.footprints.drain(..)).collect()
    }

    /// Adds the first partitions. A repeated entry has no effect.
    fn add_partitions(
        &mut self,
        batch: &mut WriteBatch,
        added: &GroupPartitions,
    ) -> Result<(), OdgmError> {
        if !self.partitions.is_empty() || !is_ascending(&added.numbers) {
            return Ok(());
        }

        let log = self.log.space();
        if !self.states.claim(log.group(), &added.numbers) {
            return Err(OdgmError::corrupt(
                "the first partitions of a group",
                "another group has one of them",
            ));
        }

        batch.put(log.group_partitions(), added.encode_to_vec());
        let mut spaces = Vec::with_capacity(added.numbers.len());
        for number in &added.numbers {
            let space = self.states.state(*number)?.new_generation()?;
            put_generation(batch, space, log.group());
            spaces.push(space);
        }
        self.pending = Some(PartitionsChange::Add(spaces));
        Ok(())
    }

    /// Moves partitions to a new group, which begins after this entry with the same members.
    /// Nothing is copied: the partitions' data belongs to the new group from now on.
    fn split(
        &mut self,
        batch: &mut WriteBatch,
        split: &SplitGroup,
        at: &LogId,
        membership: &StoredMembership,
    ) {
        let moved = &split.partitions;
        let is_possible = is_ascending(moved)
            && moved.len() < self.partitions.len()
            && moved
                .iter()
                .all(|number| self.partitions.contains_key(number))
            && membership.membership().get_joint_config().len() == 1;
        if !is_possible {
            return;
        }

        let kept = self
            .partitions
            .keys()
            .copied()
            .filter(|number| !moved.contains(number));
        let kept = GroupPartitions {
            numbers: kept.collect(),
            last_split: Some(log_codec::log_id_record(at)),
        };
        batch.put(self.log.space().group_partitions(), kept.encode_to_vec());

        let new = KeySpace {
            owner: split.new_group.into(),
            generation: FIRST_GENERATION,
        };
        // Like an installed snapshot: the new group has no entries up to this one.
        let applied = AppliedRecord {
            from_snapshot: true,
            ..log_codec::applied_record(Some(at), membership)
        };
        batch.put(new.applied_state(), applied.encode_to_vec());
        batch.put(
            new.group_partitions(),
            GroupPartitions {
                numbers: moved.clone(),
                last_split: None,
            }
            .encode_to_vec(),
        );
        if let Some(value) = self.log.quarantined_at() {
            // The difference may be in these partitions.
            batch.put(new.quarantine(), NumberRecord { value }.encode_to_vec());
        }

        for number in moved {
            put_generation(
                batch,
                self.partitions[number].state().space(),
                split.new_group,
            );
        }
        self.pending = Some(PartitionsChange::Split(split.clone()));
    }

    /// Lets others see the changes of an entry, once they are stored. Returns whether the group has
    /// other partitions now.
    pub(super) fn publish(&mut self) -> Result<bool, OdgmError> {
        self.partitions
            .values_mut()
            .for_each(PartitionApplier::publish);

        match self.pending.take() {
            None => Ok(false),
            Some(PartitionsChange::Add(spaces)) => {
                self.use_generations(&spaces)?;
                self.reload(
                    &spaces
                        .iter()
                        .map(|space| space.partition())
                        .collect::<Vec<_>>(),
                )?;
                Ok(true)
            }
            Some(PartitionsChange::Split(split)) => {
                self.states.pass_on(&split.partitions, split.new_group);
                self.partitions
                    .retain(|number, _| !split.partitions.contains(number));
                Ok(true)
            }
        }
    }

    fn use_generations(&self, spaces: &[KeySpace]) -> Result<(), OdgmError> {
        spaces.iter().try_for_each(|space| {
            self.states
                .state(space.partition())?
                .use_generation(space.generation)
        })
    }

    /// Replaces the state of the group and of its partitions by a received snapshot, in one write.
    /// Blocks.
    pub(crate) fn install(
        &mut self,
        to: &SnapshotTarget,
        applied: &AppliedRecord,
    ) -> Result<(), OdgmError> {
        let group = self.log.space().group();
        let numbers = self.log.group_partitions(to.log)?.numbers;
        if !self.states.claim(group, &numbers) {
            return Err(OdgmError::raft(
                "install a snapshot",
                group,
                "another group has one of its partitions",
            ));
        }

        let mut batch = WriteBatch::default();
        let mut spaces = Vec::with_capacity(numbers.len());
        for number in &numbers {
            let space = match to.partitions.get(number) {
                Some(target) => target.space,
                None => self.states.state(*number)?.new_generation()?, // It has no records.
            };
            put_generation(&mut batch, space, group);
            spaces.push(space);
        }

        // These have moved to other groups since this replica's last entry.
        for (number, partition) in &self.partitions {
            if !numbers.contains(number) {
                put_generation(&mut batch, partition.state().space(), NO_REPLICA);
            }
        }

        self.log.activate_with(to.log, applied, batch)?;
        self.use_generations(&spaces)?;
        self.states.release_others(group, &numbers);

        self.reload(&numbers)?;
        self.partitions
            .values_mut()
            .for_each(PartitionApplier::publish);
        Ok(())
    }
}

/// The reply to a commit whose partition has left the group. The terms of its next group are later.
fn moved_reply(at: &LogId) -> CommitReply {
    CommitReply::Rejected(Rejection::Term {
        current: at.leader_id.term + 1,
    })
}

/// Whether there are numbers, in order and each of them once.
fn is_ascending(numbers: &[PartitionId]) -> bool {
    !numbers.is_empty() && numbers.is_sorted_by(|left, right| left < right)
}
