//! The asynchronous calls of a partition, from their acceptance to their stored outcome.

use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::TeamStorage;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::commit_work::SMALL_COMMIT_BYTES_MAX;
use super::group_command::COMMAND_MAX;
use super::handle::Partition;
use super::problems::not_leader;
use super::write_rates::WriteKind;
use crate::commit::{Change, CommitOutcome, CommitReply, Rejection, StoredOutcome};
use crate::error::OdgmError;
use crate::state_machine::CommittedState as _;
use crate::state_machine::messaging::{
    EnqueueInvocation, EnqueueResult, Message, MessageOperation, MessageReply, SettleMessage,
};
use crate::storage::PendingInvocation;
use crate::storage::commit_growth::Growth;
use crate::storage::records::CommitRecord;
use crate::storage::sender_accounts::account_of_call;

/// Attempts to settle a call while the class is deployed again and again.
const ATTEMPTS_MAX: usize = 16;

impl Partition {
    /// Accepts an asynchronous call. Returns when it is durable. The limits are those of the calls that wait
    /// for the object. `is_from_team` says whether the caller has a storage account. A large call first waits for the
    /// [share](super::work_shares) of its class's team, or for the log's budget if there is no team.
    ///
    /// # Errors
    /// `disk-full`; `overloaded`; `not-leader`, `no-quorum` or `unavailable`, each with whether it may have taken effect.
    pub async fn enqueue_invocation(
        &self,
        message: Message,
        is_from_team: bool,
        calls_max: u64,
        bytes_max: u64,
    ) -> Result<EnqueueResult, Problem> {
        self.check_space_for_call(&message, is_from_team)?;
        let bytes = message.bytes();
        if let Some(team) = self.team_of_call(&message) {
            let rates = &self.log.write_rates;
            rates
                .admit(self.raft(), team, bytes, WriteKind::New)
                .await?;
        }
        let share = self.wait_for_team_share(&message.class, bytes).await?;
        let permit = if share.is_none() && bytes > SMALL_COMMIT_BYTES_MAX {
            self.wait_for_call_budget(bytes).await?
        } else {
            None
        };
        if share.is_some() || permit.is_some() {
            // The calls that were ahead of this one may have used up the space.
            self.check_space_for_call(&message, is_from_team)?;
        }
        let call = EnqueueInvocation {
            message,
            calls_max,
            bytes_max,
        };
        match self
            .run_operation(MessageOperation::Enqueue(call), (share, permit))
            .await?
        {
            MessageReply::Enqueued(result) => Ok(result),
            MessageReply::StaleTerm | MessageReply::Accepted { .. } | MessageReply::Done(_) => {
                Err(not_leader(None))
            }
        }
    }

    /// Whose write rate a call uses: that of its caller's account, because the class cannot refuse it. Or else that of the class's team.
    fn team_of_call(&self, message: &Message) -> Option<Team> {
        let account = message
            .async_invocation
            .as_ref()?
            .team
            .as_ref()
            .map(Team::of);
        account.or_else(|| self.log.catalog.teams().of_name(&message.class))
    }

    /// Checks the disks, and the storage quota that a call counts for.
    fn check_space_for_call(&self, message: &Message, is_from_team: bool) -> Result<(), Problem> {
        self.check_space()?;
        if let Some(call) = &message.async_invocation
            && call.is_from_outside
            && let Some(team) = self.team_of(call.class)
            && let Some(storage) = self.state().db().teams.get(team)
        {
            check_room_for_outside_call(&storage)?;
        }
        self.check_quotas(|quotas| {
            let account = is_from_team.then(|| account_of_call(message));
            quotas.check_receiver(&message.class, account, Growth::Data)
        })
    }

    /// Waits until the log has room for a large call.
    async fn wait_for_call_budget(
        &self,
        bytes: usize,
    ) -> Result<Option<OwnedSemaphorePermit>, Problem> {
        // Entries of an earlier term, or without a majority, can keep the budget for long.
        self.serving_term()?;
        let Ok(permit) = timeout(COMMAND_MAX, self.log.budgets.admit_call(bytes)).await else {
            self.serving_term()?;
            let detail = "too many large asynchronous calls wait for the partition's log";
            return Err(Problem::new(Code::Overloaded, detail).with_execution(Execution::NotRun));
        };
        Ok(permit)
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
                CommitReply::Rejected(Rejection::TooManyOutcomes) => {
                    return Err(self.refuse_outcome());
                }
                CommitReply::Rejected(
                    Rejection::Held | Rejection::HoldEnded | Rejection::TooManyHolds,
                ) => {
                    return Err(held());
                }
            }
        }
        let detail = "the class was deployed too often while the outcome was being stored";
        Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun))
    }
}

/// Keeps the last quarter of a team's quota for its own writes. Its code cannot refuse an asynchronous call, or the stored result.
fn check_room_for_outside_call(storage: &TeamStorage) -> Result<(), Problem> {
    if storage.used_bytes <= storage.quota_bytes / 4 * 3 {
        return Ok(());
    }
    let detail = format!(
        "{storage}; above three quarters, it accepts no asynchronous calls with only the scope call"
    );
    Err(Problem::new(Code::DiskFull, detail)
        .with_execution(Execution::NotRun)
        .hint("call the method without Prefer: respond-async"))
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

#[cfg(test)]
mod tests {
    use oprc_types::access::{ClassPattern, ClassPatterns};

    use super::*;
    use crate::state_machine::messaging::AsyncInvocation;
    use crate::storage::quota_usage::unowned_names;

    #[test]
    fn outside_calls_end_past_three_quarters_of_the_quota() {
        let has_room = |used_bytes| {
            let storage = TeamStorage {
                team: "Red*".into(),
                used_bytes,
                quota_bytes: 400,
            };
            check_room_for_outside_call(&storage).is_ok()
        };
        assert!(has_room(300) && !has_room(301));
    }

    #[test]
    fn call_of_a_team_counts_for_the_account_of_the_team() {
        let call = AsyncInvocation {
            team: Some(ClassPatterns::new(ClassPattern::parse("Shop*"))),
            ..AsyncInvocation::default()
        };
        let message = Message {
            async_invocation: Some(call),
            ..Message::default()
        };
        assert_ne!(account_of_call(&message), unowned_names());
    }
}
