//! The asynchronous calls of a partition, from their acceptance to their stored outcome.

use oprc_types::error::{Code, Execution, Problem};

use super::apply::{
    EnqueueInvocation, EnqueueResult, Message, MessageOperation, MessageReply, SettleMessage,
};
use super::invocation_reads::PendingInvocation;
use crate::commit::{Change, CommitOutcome, CommitReply, Rejection, StoredOutcome};
use crate::error::OdgmError;
use crate::partition::handle::Partition;
use crate::partition::problems::not_leader;
use crate::state_machine::CommittedState as _;
use crate::storage::records::CommitRecord;

/// Attempts to settle a call while the class is deployed again and again.
const ATTEMPTS_MAX: usize = 16;

impl Partition {
    /// Accepts an asynchronous call. Returns when it is durable. The limits are those of the calls that wait
    /// for the object.
    ///
    /// # Errors
    /// `disk-full`; `overloaded`; `not-leader`, `no-quorum` or `unavailable`, each with whether it may have taken effect.
    pub async fn enqueue_invocation(
        &self,
        message: Message,
        calls_max: u64,
        bytes_max: u64,
    ) -> Result<EnqueueResult, Problem> {
        let permit = self
            .wait_for_bytes(message.owner(), message.bytes())
            .await?;
        self.admit_call(message.owner())?;
        let call = EnqueueInvocation {
            message,
            calls_max,
            bytes_max,
        };
        match self
            .run_operation(MessageOperation::Enqueue(call), permit)
            .await?
        {
            MessageReply::Enqueued(result) => Ok(result),
            MessageReply::StaleTerm | MessageReply::Accepted { .. } | MessageReply::Done(_) => {
                Err(not_leader(None))
            }
        }
    }

    /// An accepted call that has no outcome yet. `object` is empty for a function.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn pending_invocation(
        &self,
        class: u64,
        object: &str,
        invocation: &str,
    ) -> Result<Option<PendingInvocation>, OdgmError> {
        self.state().pending_invocation(class, object, invocation)
    }

    /// The stored outcome of a call. `object` is empty for a function.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn stored_outcome(
        &self,
        class: u64,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        self.state().stored_outcome(class, object, invocation)
    }

    /// Settles an asynchronous call that changed nothing, and stores its outcome. If the call has an outcome
    /// already, that one remains.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn settle_invocation(
        &self,
        term: u64,
        settle: SettleMessage,
        class: u64,
        object: &str,
        invocation: &str,
        outcome: CommitOutcome,
    ) -> Result<(), Problem> {
        let record = outcome_record(term, class, object, invocation, outcome);
        self.store_outcome(CommitRecord {
            settle: Some(settle),
            ..record
        })
        .await
        .map(drop)
    }

    /// Stores the outcome of an asynchronous call that is queued or waits for another attempt, so that it never takes effect.
    /// The next call of its queue can run. If the call has an outcome already, that one remains.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn cancel_invocation(
        &self,
        class: u64,
        object: &str,
        invocation: &str,
        outcome: CommitOutcome,
    ) -> Result<(), Problem> {
        for _ in 0..ATTEMPTS_MAX {
            // Without a failed attempt, the call is settled when it is its turn. Its outcome can expire before, so it is marked.
            let failure = self
                .pending_invocation(class, object, invocation)?
                .and_then(|call| call.failure);
            let settle = failure.map(|failure| SettleMessage {
                key: failure.ready,
                ..SettleMessage::default()
            });
            let record = outcome_record(
                self.leader_term()?,
                class,
                object,
                invocation,
                outcome.clone(),
            );
            let cancellation = CommitRecord {
                settle,
                cancels_invocation: true,
                ..record
            };
            if self.store_outcome(cancellation).await? {
                return Ok(());
            }
        }
        let detail = "the call has begun too many attempts while it was being cancelled";
        Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun))
    }

    /// Commits the outcome of a call. Returns `false` if the call was settled before.
    async fn store_outcome(&self, outcome: CommitRecord) -> Result<bool, Problem> {
        for _ in 0..ATTEMPTS_MAX {
            let revision = self.state().class_revision(outcome.class)?;
            match self
                .commit_record(CommitRecord {
                    revision,
                    ..outcome.clone()
                })
                .await?
            {
                CommitReply::Committed(_) => return Ok(true),
                CommitReply::Rejected(Rejection::Settled) => return Ok(false),
                CommitReply::Duplicate(_) => {
                    if let Some(settle) = outcome.settle {
                        self.settle(outcome.term, settle).await?;
                    }
                    return Ok(true);
                }
                CommitReply::Rejected(Rejection::Term { .. }) => return Err(not_leader(None)),
                // A new revision of the class was committed since it was read.
                CommitReply::Rejected(Rejection::Base { .. } | Rejection::Revision { .. }) => {}
                CommitReply::Rejected(
                    Rejection::Locked | Rejection::LockEnded | Rejection::TooManyLocks,
                ) => {
                    return Err(held());
                }
            }
        }
        let detail = "the class was deployed too often while the outcome was being stored";
        Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun))
    }
}

/// A commit that stores the outcome of a call and changes nothing else.
fn outcome_record(
    term: u64,
    class: u64,
    object: &str,
    invocation: &str,
    outcome: CommitOutcome,
) -> CommitRecord {
    CommitRecord {
        term,
        class,
        object: object.to_owned(),
        change: Change::Keep as i32,
        ignores_version: true,
        invocation: invocation.to_owned(),
        outcome: Some(outcome),
        ..CommitRecord::default()
    }
}

/// The call itself has called others: its turn must be finished first.
fn held() -> Problem {
    Problem::new(
        Code::Unavailable,
        "the turn of this call is not finished yet",
    )
    .with_execution(Execution::NotRun)
}
