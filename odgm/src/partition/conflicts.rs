//! A partition's access to the [conflict table](crate::conflicts) of its group.

use std::sync::Arc;

use oprc_types::catalog::Index;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{Consistency, EndSession, ReadSession, TurnAge, Validation};

use super::handle::Partition;
use crate::conflicts::{
    ConflictTable, GroupLocks, Intent, IntentGuard, IntentKind, IntentWrite, PreparedDecoder, Read,
    ReadView, Verdict,
};
use crate::error::OdgmError;
use crate::index::query::QueryReader;
use crate::index::rows::ObjectWrite;
use crate::objects::reader::Reader;

/// What must hold when a commit is queued. Otherwise the commit fails with `yield`.
pub struct CommitCheck {
    /// The session whose reads in this group must be valid, with the ids of these reads.
    pub session: Option<(String, Vec<u64>)>,
    /// The sum of [`Partition::unique_indexes`] over the commits, when their keys were probed.
    pub unique_indexes: usize,
    /// Reads the object locks of prepared transactions.
    pub decode: PreparedDecoder,
}

/// The error of a run that must be retried, because another run has changed what it has read.
pub fn conflict() -> Problem {
    Problem::not_run(
        Code::Yield,
        "another call has changed what this call has read",
    )
}

/// The conflict table of a partition's group; see [`Partition::conflicts`].
pub struct Conflicts<'p> {
    partition: &'p Partition,
    table: &'p Arc<ConflictTable>,
    decode: PreparedDecoder,
}

impl Partition {
    /// The conflict table of the group.
    pub fn conflicts(&self, decode: PreparedDecoder) -> Conflicts<'_> {
        Conflicts {
            partition: self,
            table: self.raft().conflicts(),
            decode,
        }
    }

    /// The unique indexes that a commit to this class must satisfy.
    pub fn unique_indexes(&self, class: ClassId) -> Vec<Index> {
        self.log.catalog.with(|catalog| {
            let class = catalog.newest_version(class);
            class.map_or_else(Vec::new, |class| class.unique_indexes(|| self.now_ms()))
        })
    }

    /// Returns a reader of the snapshot in `view`, which must be from this partition's group.
    pub fn reader_in(&self, view: &ReadView) -> Reader {
        Reader::in_snapshot(view.snapshot.clone(), self.state().space())
    }

    /// Like [`Self::query_reader`], for the snapshot in `view`.
    pub fn query_reader_in(
        &self,
        view: &ReadView,
        class: ClassId,
        others: &[Arc<Self>],
    ) -> QueryReader {
        let others = self.confirmed_states(others, Consistency::Linearizable);
        let is_current = || self.raft().conflicts().has_indexes_of(view);
        let snapshot = view.snapshot.clone();
        QueryReader::in_snapshot(class, self.state(), &others, snapshot, is_current)
            .at(self.now_ms())
    }
}

impl Conflicts<'_> {
    fn with_locks<T>(&self, run: impl FnOnce(GroupLocks<'_>) -> T) -> T {
        run(GroupLocks {
            states: &self.partition.raft().partitions(),
            decode: self.decode,
        })
    }

    /// The snapshot of a session that has read this group before, in the current term. It needs no
    /// further confirmation of the leadership.
    pub fn view_of(&self, session: &ReadSession) -> Option<ReadView> {
        self.table
            .view_of(session, self.partition.leader_term().ok()?)
    }

    /// Begins a read, after this host has confirmed that it leads in `term`.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn begin_read(
        &self,
        session: Option<&ReadSession>,
        term: u64,
    ) -> Result<ReadView, OdgmError> {
        let state = self.partition.state();
        self.with_locks(|locks| self.table.begin_read(locks, state, session, term))
    }

    /// Ends a read of `partitions`. Returns the intents to wait for, if the read must be repeated.
    /// With `is_final`, it is not repeated, and its session becomes invalid instead.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn end_read(
        &self,
        view: &ReadView,
        session: Option<&ReadSession>,
        partitions: &[PartitionId],
        read: Read,
        is_final: bool,
    ) -> Result<Option<Vec<Arc<Intent>>>, OdgmError> {
        let read = (partitions, read);
        self.with_locks(|locks| self.table.end_read(locks, view, session, read, is_final))
    }

    /// Moves a session to a new snapshot. It becomes invalid if that changes its earlier reads.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn advance(&self, session: &str) -> Result<(), OdgmError> {
        let state = self.partition.state();
        self.with_locks(|locks| self.table.advance(locks, state, session))
    }

    /// Ends a session without a validation.
    pub fn release(&self, session: &str) {
        self.table.release(session);
    }

    /// Ends a session, and returns whether its reads are valid. The caller must limit the time.
    ///
    /// # Errors
    /// Those of [`Partition::confirm_leadership`].
    pub async fn end_session(&self, request: &EndSession) -> Result<bool, Problem> {
        let validation = request.validation();
        let term = match validation {
            Validation::None => {
                self.release(&request.id);
                return Ok(false);
            }
            // The leadership was confirmed for the snapshot.
            Validation::OnlyGroup => self.partition.leader_term()?,
            Validation::Reader | Validation::Writer => {
                let confirmed = self.partition.confirm_leadership(Consistency::Linearizable);
                confirmed.await?
            }
        };
        let reads = (request.id.as_str(), request.reads.as_slice());
        loop {
            match self.with_locks(|locks| self.table.validate(locks, reads, term, validation))? {
                Verdict::Valid => return Ok(true),
                Verdict::Conflict => return Ok(false),
                Verdict::Wait(intents) => self.wait_for(&intents).await?,
            }
        }
    }

    /// The intents of others than `owner` that change `read`; all intents without a `read`.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn intents(&self, read: Option<Read>, owner: &str) -> Result<Vec<Arc<Intent>>, OdgmError> {
        self.with_locks(|locks| self.table.intents_against(locks, read, owner))
    }

    /// Waits until these intents are applied or withdrawn. The caller must limit the time.
    ///
    /// # Errors
    /// `not-leader`; the database cannot be read.
    pub async fn wait_for(&self, intents: &[Arc<Intent>]) -> Result<(), Problem> {
        let have_ended = || {
            self.partition.leader_term()?;
            Ok(self.with_locks(|locks| self.table.have_ended(locks, intents))?)
        };
        self.table.wait_until(have_ended).await
    }

    /// Publishes writes to partitions of this group, before they are submitted.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn publish<'w>(
        &self,
        kind: IntentKind,
        writes: impl Iterator<Item = (&'w Partition, ObjectWrite<'w>)>,
    ) -> Result<IntentGuard, OdgmError> {
        Ok(self.table.publish(kind, intent_writes(writes)?))
    }

    /// Whether a run that is older than `age` has reserved something that these writes touch.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn is_reserved<'w>(
        &self,
        writes: impl Iterator<Item = (&'w Partition, ObjectWrite<'w>)>,
        age: TurnAge,
    ) -> Result<bool, OdgmError> {
        Ok(self.table.has_reservations() && self.table.is_reserved(intent_writes(writes)?, age)?)
    }

    /// Waits until `is_done` holds. It is asked again when an intent or a reservation has ended.
    ///
    /// # Errors
    /// Those of `is_done`.
    pub async fn wait_until(
        &self,
        is_done: impl Fn() -> Result<bool, Problem>,
    ) -> Result<(), Problem> {
        self.table.wait_until(is_done).await
    }
}

/// The writes of an intent, without those that leave their objects as they are.
pub(super) fn intent_writes<'w>(
    writes: impl Iterator<Item = (&'w Partition, ObjectWrite<'w>)>,
) -> Result<Vec<IntentWrite>, OdgmError> {
    let writes = writes.map(|(partition, write)| IntentWrite::new(partition.state(), write));
    writes.filter_map(Result::transpose).collect()
}
