//! Creates the state of a log that replaces closed ones. See `maintenance/log_merge.rs` for the steps of a merge.
//!
//! The result depends only on the entries that closed the logs, so all hosts create the same state. Nothing is copied: the
//! partitions' data belongs to the new log from then on.

use std::sync::Arc;

use oprc_types::catalog::CLUSTER_VERSION;
use prost::Message as _;
use rocksdb::WriteBatch;

use super::group_state::{FIRST_GENERATION, GroupState, get};
use super::key_layout::KeySpace;
use super::partition_states::put_generation;
use super::records::{
    AppliedRecord, ClosedLog, GenerationRecord, LogIdRecord, LogPartitions, MembershipRecord,
    MergePlan, NumberRecord, VoterSet,
};
use super::state_db::StateDb;
use super::store::Store;
use crate::error::OdgmError;

/// A new log that this host can create, because all logs of the merge are closed here.
pub(crate) struct MergedLog {
    plan: MergePlan,
    /// The states of the closed logs.
    closed: Vec<KeySpace>,
    /// The highest term and the highest index of the closing entries. The new log begins after it.
    last: LogIdRecord,
}

impl GroupState {
    /// The mark of this log, if it is closed for a merge.
    pub(crate) fn closed_log(&self) -> Result<Option<ClosedLog>, OdgmError> {
        closed_log(&self.db, self.space())
    }
}

impl MergedLog {
    /// The log that replaces `log`; `None` unless `log` and all other logs of its merge are closed on this host.
    pub(crate) fn replacing(store: &Store, log: u64) -> Result<Option<Self>, OdgmError> {
        let db = &store.state;
        let Some(ClosedLog { plan, mut at }) = closed_log(db, current_space(db, log)?)? else {
            return Ok(None);
        };
        let mut closed = Vec::with_capacity(plan.logs.len());
        for log in &plan.logs {
            let space = current_space(db, *log)?;
            let Some(other) = closed_log(db, space)?.filter(|other| other.plan == plan) else {
                return Ok(None);
            };
            at.term = at.term.max(other.at.term);
            at.index = at.index.max(other.at.index);
            closed.push(space);
        }
        Ok(Some(Self {
            plan,
            closed,
            last: at,
        }))
    }

    /// The number of the new log.
    pub(crate) fn number(&self) -> u64 {
        self.plan.new_log
    }

    /// Stores the new log's state in one write, which is durable when this returns. The closed logs must not run, and can
    /// be deleted afterwards. `open` are those of their states that are still open. Blocks.
    pub(crate) fn create(&self, store: &Store, open: &[Arc<GroupState>]) -> Result<(), OdgmError> {
        let db = &store.state;
        let new = KeySpace {
            group: self.number(),
            generation: FIRST_GENERATION,
        };
        let mut batch = WriteBatch::default();
        let mut shared = Vec::new();
        let mut own = Vec::new();
        for space in &self.closed {
            // Otherwise the new log could be created again, after it has gone on.
            batch.delete(space.closed_log());
            if let Some(mark) = get::<NumberRecord>(db, &space.quarantine(), "a quarantine")? {
                batch.put(new.quarantine(), mark.encode_to_vec());
            }
            let users: Option<LogPartitions> =
                get(db, &space.log_partitions(), "the partitions of a log")?;
            if let Some(users) = users {
                shared.extend(users.numbers);
            } else {
                // The partition had this log for itself. The log's records differ between hosts.
                batch.delete(space.applied_state());
                batch.delete(space.verification());
                batch.delete(space.quarantine());
                batch.delete(space.installed_snapshot());
                own.push(space.group);
            }
        }
        let mut numbers = [shared.as_slice(), &own].concat();
        numbers.sort_unstable();
        for number in &numbers {
            put_generation(&mut batch, current_space(db, *number)?, new.group);
        }
        let users = LogPartitions {
            numbers,
            new_log: 0,
        };
        batch.put(new.log_partitions(), users.encode_to_vec());
        batch.put(new.applied_state(), self.applied().encode_to_vec());
        db.write(batch)?;
        store.partitions.pass_on(&shared, new.group);
        for partition in own {
            let state = open.iter().find(|state| state.space().group == partition);
            // No snapshot would take this view any more, and it keeps deleted data on the disk.
            drop(state.map(|state| state.take_checkpoint()));
            let state = state.map(Arc::downgrade).unwrap_or_default();
            store.partitions.adopt(partition, new.group, state);
        }
        db.flush_through(db.sequence())
    }

    /// Like that of an installed snapshot: the new log has no entries up to the last one.
    fn applied(&self) -> AppliedRecord {
        let nodes = self.plan.voters.clone();
        AppliedRecord {
            format: CLUSTER_VERSION,
            last_applied: Some(self.last),
            membership_log_id: Some(self.last),
            membership: Some(MembershipRecord {
                voters: vec![VoterSet {
                    nodes: nodes.clone(),
                }],
                nodes,
            }),
            from_snapshot: true,
        }
    }
}

fn closed_log(db: &StateDb, space: KeySpace) -> Result<Option<ClosedLog>, OdgmError> {
    get(db, &space.closed_log(), "the mark of a closed log")
}

/// Unlike [`GroupState::open`], this deletes no generation that a running log may be receiving.
fn current_space(db: &StateDb, group: u64) -> Result<KeySpace, OdgmError> {
    let current: Option<GenerationRecord> = get(
        db,
        &KeySpace::generation_pointer(group),
        "a generation pointer",
    )?;
    let generation = current.map_or(FIRST_GENERATION, |current| current.generation);
    Ok(KeySpace { group, generation })
}
