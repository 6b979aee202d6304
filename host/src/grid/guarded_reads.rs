//! A read on the leader that goes through the conflict table of its group. It sees each transaction
//! that was acknowledged before, and its session remembers it.

use oprc_odgm::{Conflicts, Partition, Read, ReadView, Reader, conflict};
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::wire::{Consistency, ReadSession, SessionMode};
use tokio::time::{Instant, timeout_at};

use crate::durable::lock_record::decode_prepared;

/// How often a read is repeated after the writes that it has met. New writes may keep coming, and
/// the session then fails its validation instead.
const REPETITIONS_MAX: u32 = 2;
/// The same for a session with a reservation, which only older writers can pass.
const RESERVED_REPETITIONS_MAX: u32 = 64;

/// The steps of one read: [`Self::begin`], the read itself, and [`Self::end`], until that returns
/// `true`.
pub(crate) struct GuardedRead<'a> {
    partition: &'a Partition,
    session: Option<&'a ReadSession>,
    consistency: Consistency,
    deadline: Instant,
    /// The term of the last [`Self::begin`].
    pub(crate) term: u64,
    repetitions: u32,
}

impl<'a> GuardedRead<'a> {
    /// `consistency` must not be [`Consistency::Stale`].
    pub(crate) fn new(
        partition: &'a Partition,
        session: Option<&'a ReadSession>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Self {
        Self {
            partition,
            session,
            consistency,
            deadline,
            term: 0,
            repetitions: 0,
        }
    }

    fn conflicts(&self) -> Conflicts<'a> {
        self.partition.conflicts(decode_prepared)
    }

    /// Returns the snapshot to read.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum`, `unavailable`.
    pub(crate) async fn begin(&mut self) -> Result<ReadView, Problem> {
        self.term = self.partition.leader_term()?;
        if let Some(view) = self.session.and_then(|it| self.conflicts().view_of(it)) {
            return Ok(view);
        }
        self.term = self.partition.confirm_leadership(self.consistency).await?;
        Ok(self.conflicts().begin_read(self.session, self.term)?)
    }

    /// Lets the next [`Self::begin`] return a new snapshot.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn renew(&self) -> Result<(), Problem> {
        if let Some(session) = self.session {
            self.conflicts().advance(&session.id)?;
        }
        Ok(())
    }

    /// Ends the read of this partition and of the `others`. Returns `false` after a wait for writes
    /// that the result lacks.
    ///
    /// # Errors
    /// `not-leader`; `deadline`; `yield` for [`SessionMode::Single`].
    pub(crate) async fn end(
        &mut self,
        view: ReadView,
        others: &[&Partition],
        read: Read,
    ) -> Result<bool, Problem> {
        // After the session has begun: a split that begins later makes the table forget it.
        let mut partitions: Vec<PartitionId> = Vec::with_capacity(1 + others.len());
        for partition in others.iter().chain([&self.partition]) {
            if partition.leader_term()? != self.term {
                return Err(Problem::not_run(
                    Code::Unavailable,
                    "the leader has changed",
                ));
            }
            partitions.push(partition.id());
        }

        let is_final = match self.session {
            Some(session) if session.reserve_ms > 0 => self.repetitions == RESERVED_REPETITIONS_MAX,
            _ => self.repetitions == REPETITIONS_MAX,
        };
        let conflicts = self.conflicts();
        let Some(intents) = conflicts.end_read(&view, self.session, &partitions, read, is_final)?
        else {
            return Ok(true);
        };
        drop(view);
        if is_final {
            let is_single = |session: &ReadSession| session.mode() == SessionMode::Single;
            return if self.session.is_some_and(is_single) {
                Err(conflict())
            } else {
                Ok(true)
            };
        }

        self.repetitions += 1;
        let ended = timeout_at(self.deadline, Box::pin(conflicts.wait_for(&intents))).await;
        ended.map_err(|_| undecided())??;
        self.renew()?;
        Ok(false)
    }

    /// Makes a read of this partition alone. `read` returns the result, and what it has seen.
    ///
    /// # Errors
    /// Those of `read`, [`Self::begin`] and [`Self::end`].
    pub(crate) async fn run<T>(
        &mut self,
        read: impl Fn(Reader) -> Result<(T, Read), Problem>,
    ) -> Result<T, Problem> {
        loop {
            let view = self.begin().await?;
            let (result, seen) = read(self.partition.reader_in(&view))?;
            if self.end(view, &[], seen).await? {
                return Ok(result);
            }
        }
    }
}

fn undecided() -> Problem {
    let detail = "the result depends on an atomic method whose commit is not decided yet";
    Problem::not_run(Code::Deadline, detail)
}
