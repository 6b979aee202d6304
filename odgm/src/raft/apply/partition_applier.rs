//! Applies log entries to the state of one partition.

use std::sync::Arc;

use rocksdb::WriteBatch;
use tokio::sync::Notify;

use crate::error::OdgmError;
use crate::events::EventWriter;
use crate::index::extent::Footprint;
use crate::locks::ObjectLocks as _;
use crate::messaging::{
    MessageTransaction, Messages, hold_departures, purge_schedules, purge_timers, receive,
    send_parked_timers, settle_purged,
};
use crate::raft::types::LogId;
use crate::records::{CommitBatch, CommitReply, IndexChange, IndexOperation, Message, PurgeClass};
use crate::state_machine::{AppliedBatch, BatchApplier, EntryNumbers, StateWrite, put_writes};
use crate::storage::{ReplicaState, Wakeups};

/// The state of a partition, as log entries change it.
pub(super) struct PartitionApplier {
    state: Arc<ReplicaState>,
    events: EventWriter,
    /// Listeners to notify of messages when the current entry is stored.
    wakeups: Wakeups,
    /// Whether an entry has changed the state since [`Self::publish`]. Most entries change few of a
    /// group's partitions.
    is_changed: bool,
    /// Notified when an entry has left garbage.
    garbage: Arc<Notify>,
    /// What the current entry touches, for the conflict table.
    pub(super) footprints: Vec<Footprint>,
}

impl PartitionApplier {
    pub(crate) fn open(
        state: &Arc<ReplicaState>,
        garbage: &Arc<Notify>,
    ) -> Result<Self, OdgmError> {
        let mut events = EventWriter::open(state)?;
        events.publish(state);
        Ok(Self {
            state: state.clone(),
            events,
            wakeups: Wakeups::default(),
            is_changed: true, // by a snapshot, or before the start
            garbage: garbage.clone(),
            footprints: Vec::new(),
        })
    }

    pub(crate) fn state(&self) -> &Arc<ReplicaState> {
        &self.state
    }

    /// Adds the writes of applied commits to the batch of their entry. Returns the replies.
    pub(super) fn put_commits(
        &mut self,
        batch: &mut WriteBatch,
        applied: AppliedBatch<'_, '_>,
        at: &LogId,
    ) -> Result<Vec<CommitReply>, OdgmError> {
        let writes = &applied.writes;
        let messages = applied.messages;
        let replies = applied.replies;
        self.is_changed = true;
        let state = &self.state;
        let sequences_after = numbers(at).sequences_after;

        state.db().counters.count_commits(&replies);
        let committed = replies
            .iter()
            .filter(|reply| matches!(reply, CommitReply::Committed(_)));
        state.commit_rate().add(committed.count() as u64);

        put_writes(state, batch, writes)?;
        let events = writes.iter().filter_map(StateWrite::event);
        self.events.append(state, batch, sequences_after, events);
        self.wakeups = Messages(state).put(batch, messages);

        if writes
            .iter()
            .any(|write| matches!(write, StateWrite::Object(object) if object.orphan().is_some()))
        {
            self.garbage.notify_one();
        }
        for write in applied.writes {
            self.footprints.extend(match write {
                StateWrite::Object(it) => Some(Footprint::of_object(it.class, it.id.to_owned())),
                StateWrite::IndexRow(row) => Footprint::of_row(state, row)?,
                _ => None,
            });
        }
        Ok(replies)
    }

    /// Adds direct messages to the batch of an entry that has no commits to this partition.
    /// `now_ms` is the proposing leader's clock.
    pub(super) fn put_arrivals(
        &mut self,
        batch: &mut WriteBatch,
        arrived: &[Message],
        at: &LogId,
        now_ms: u64,
    ) -> Result<(), OdgmError> {
        self.is_changed = true;
        let mut messages = begin_messages(&self.state, at, now_ms);
        for message in arrived {
            receive(&mut messages, message)?;
        }
        self.wakeups = Messages(&self.state).put(batch, messages);
        Ok(())
    }

    pub(super) fn apply_purge(
        &mut self,
        batch: &mut WriteBatch,
        purge: &PurgeClass,
        at: &LogId,
    ) -> Result<(), OdgmError> {
        self.is_changed = true;
        let state = &self.state;

        let mut messages = begin_messages(state, at, 0);
        purge_timers(&mut messages, purge.class, &purge.timers)?;
        purge_schedules(&mut messages, purge.class)?;

        for object in &purge.locked_objects {
            send_parked_timers(&mut messages, purge.class, object)?;
            if let Some(message) = state
                .lock_header(purge.class, object)
                .and_then(|lock| lock.message)
            {
                settle_purged(&mut messages, message)?;
            }
        }

        self.footprints.push(Footprint::of_class(purge.class));
        crate::purge::put_purge(state, batch, purge)?;
        self.wakeups = Messages(state).put(batch, messages);
        Ok(())
    }

    pub(super) fn apply_index_change(
        &mut self,
        batch: &mut WriteBatch,
        change: &IndexChange,
        at: &LogId,
    ) -> Result<(), OdgmError> {
        self.is_changed = true;
        // Later writes have no rows in an index that this drops.
        if matches!(change.operation, Some(IndexOperation::Define(_))) {
            self.footprints.push(Footprint::of_class(change.class));
        }
        crate::index::put_index_change(&self.state, batch, change, numbers(at).position)
    }

    /// Lets others see the changes of an entry, once they are stored.
    pub(super) fn publish(&mut self) {
        if !std::mem::take(&mut self.is_changed) {
            return;
        }
        self.state.publish_changes();
        self.events.publish(&self.state);
        self.state
            .message_notify()
            .notify(std::mem::take(&mut self.wakeups));
    }
}

/// The numbers of the entry `at`.
pub(crate) fn numbers(at: &LogId) -> EntryNumbers {
    EntryNumbers::new(at.leader_id.term, at.index)
}

/// Begins to apply the commits of the entry `at` to a partition, so that cross-partition commits
/// can be applied between them.
pub(super) fn begin_commits<'s, 'a>(
    state: &'s ReplicaState,
    commits: &'a CommitBatch,
    at: &LogId,
    has_direct_messages: bool,
) -> Result<BatchApplier<'s, 'a, ReplicaState>, OdgmError> {
    debug_assert!(
        !state.has_staged_changes(),
        "invariant 4: an entry sees all changes of the entries before it"
    );

    let mut messages = begin_messages(state, at, commits.now_ms);
    if has_direct_messages {
        hold_departures(&mut messages);
    }
    let position = numbers(at).position;
    BatchApplier::new(state, messages, commits, at.leader_id.term, position)
}

/// Begins the changes that the entry `at` makes to the partition's messages.
fn begin_messages<'s>(state: &'s ReplicaState, at: &LogId, now_ms: u64) -> MessageTransaction<'s> {
    let position = numbers(at).position;
    let mut messages = MessageTransaction::new(state, state.space().partition(), position, now_ms);
    messages.sequences_after = numbers(at).sequences_after;
    messages
}
