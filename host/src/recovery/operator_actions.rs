//! What an operator can do with a durable turn: see it, run it again, continue it with newer code,
//! or give it up.

use std::pin::pin;
use std::time::Duration;

use oprc_odgm::{Commit, ObjectLock};
use oprc_types::catalog::CallTarget;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{TurnEffects, Work, WorkKind, WorkState};
use tokio::time::{Instant, timeout, timeout_at};

use super::replays::StoredTurn;
use crate::atomic::two_phase::end_locks;
use crate::commit::proposal::CommitResult;
use crate::durable::lock_record::{LockRecord, TransactionRecord};
use crate::durable::registry::{LockKey, RecoveryState};
use crate::executor::TurnExecutor;
use crate::mailbox::{MailboxTicket, QueuedCall};
use crate::problems::given_up;

/// How long a run may go on after it was interrupted, until it is interrupted again: another run
/// may have begun.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(50);

/// What is known of the turn that has locked an object, without its effects.
///
/// # Errors
/// `internal` if the stored turn cannot be read.
pub(crate) fn status(
    turns: &TurnExecutor,
    key: &LockKey,
    lock: &ObjectLock,
) -> Result<Work, Problem> {
    let call = LockRecord::read(&lock.turn)?;
    let unfinished = turns.durable.unfinished.get(key);
    let runs = unfinished.map(|turn| turn.runs()).unwrap_or_default();
    let mailbox = turns.mailboxes.guard(key.class, &key.object);
    let is_calling = mailbox.pipeline().calling_turn.is_calling();
    let state = match runs.state {
        RecoveryState::Paused => WorkState::Paused,
        RecoveryState::Waiting if !is_calling => WorkState::Retrying,
        RecoveryState::Waiting | RecoveryState::Running => WorkState::Running,
    };

    Ok(Work {
        id: lock.invocation.clone(),
        kind: WorkKind::Lock as i32,
        state: state as i32,
        object: Some(key.object.to_string()),
        method: Some(call.invoke.method.to_string()),
        invocation: lock.invocation.clone(),
        caller: call.invoke.caller,
        sender: call.invoke.chain.into_iter().next_back(),
        class_version: Some(call.class.version),
        since_ms: Some(lock.begun_ms),
        attempts: runs.failed,
        problem: runs.problem,
        ..Work::default()
    })
}

impl StoredTurn<'_> {
    /// The [`status`] of the turn.
    pub(crate) fn status(&self) -> Result<Work, Problem> {
        status(self.turns, self.key, &self.lock)
    }

    /// Whether the turn runs the call with this id.
    pub(crate) fn is_of_call(&self, invocation: &str) -> bool {
        self.lock.invocation == invocation
    }

    /// The effects of the turn. A change that waits for an atomic method has none.
    pub(crate) fn known_effects(&self) -> Option<TurnEffects> {
        let effects = &self.turns.durable.effects;
        let is_turn = self.record.transaction.is_none();
        is_turn.then(|| effects.find(self.partition, self.key, &self.lock).read())
    }

    /// Runs the turn again now. With `repeats_calls` it may make calls again whose outcomes the
    /// called objects no longer store.
    ///
    /// # Errors
    /// `conflict` if only such a run is possible.
    pub(crate) fn retry(&self, repeats_calls: bool) -> Result<(), Problem> {
        self.check_age(repeats_calls)?;
        self.turns
            .durable
            .unfinished
            .retry(self.key.clone(), repeats_calls);
        Ok(())
    }

    /// Continues the turn with the newest code of its class, as [`Self::retry`] does with the code
    /// that began it.
    ///
    /// # Errors
    /// `conflict` if the newest code has no such method, or it only reads; those of
    /// [`Self::retry`]; why the change could not be committed.
    pub(crate) async fn retry_latest(
        &self,
        repeats_calls: bool,
        deadline: Instant,
    ) -> Result<(), Problem> {
        let turns = self.turns;
        let key = self.key;
        self.check_age(repeats_calls)?;
        let target = CallTarget::Object(&key.object);
        let class = turns.classes.resolve(&key.name, target).await?;

        let (mut ticket, mut turn) = self.take_over(deadline).await?;
        if turn.record.transaction.is_some() {
            let detail = "the object waits for the decision of an atomic method, not for code";
            return Err(Problem::not_run(Code::Conflict, detail));
        }
        let version = class.class.version;
        if let Some(exported) = class.class.method_like(&turn.record.invoke.method) {
            turn.record.invoke.method = exported.name.as_str().into();
        }
        let method = &turn.record.invoke.method;
        if !class.has_method(method)
            || !class.class.settings.is_method(method)
            || class.class.settings.is_readonly(method)
        {
            let detail =
                format!("version {version} of the class has no method {method} that writes");
            return Err(Problem::not_run(Code::Conflict, detail));
        }

        turn.record.class = class.class.without_methods();
        turn.record.secret_ids = class.config.secret_ids();
        let committed = turn.store_record(&mut ticket).await?;
        if !matches!(committed, CommitResult::Committed(_)) {
            return Err(changed_meanwhile());
        }

        drop(ticket);
        turns.durable.unfinished.retry(key.clone(), repeats_calls);
        Ok(())
    }

    /// Gives up the turn, also while it runs.
    ///
    /// # Errors
    /// Why the object may still be locked.
    pub(crate) async fn release(&self, deadline: Instant) -> Result<(), Problem> {
        let turns = self.turns;
        let partition = self.partition;
        let key = self.key;
        let (mut ticket, turn) = self.take_over(deadline).await?;

        let end = Box::pin(async {
            if let Some(TransactionRecord::Prepared(change)) = &turn.record.transaction {
                // The change is dropped without a decision. The rest of its transaction may have
                // committed.
                let partition_id = key.partition;
                let transaction = &change.transaction.id;
                tracing::warn!(partition = partition_id.0, class = %key.name, object = %key.object, transaction, "dropped a change of an undecided transaction");
                let locks = vec![(&ticket, turn.lock.id, Commit::from_bytes(&change.commit)?)];
                end_locks(&turns.transactions, partition, locks, false).await
            } else {
                let problem = given_up("the call was released by an operator");
                turn.give_up(&mut ticket, &problem).await
            }
        });

        // The end of a lock can wait for an outbox. The request must not keep the mailbox after its
        // caller has gone.
        timeout_at(deadline, end)
            .await
            .unwrap_or_else(|_| Err(release_is_late()))?;
        drop(ticket);
        turns.durable.unfinished.retry(key.clone(), false); // it finds nothing to do, and lets those continue that wait
        Ok(())
    }

    /// Ends the run of the turn that has locked an object, and keeps others from beginning. Returns
    /// the turn as it is stored then.
    async fn take_over(&self, deadline: Instant) -> Result<(MailboxTicket, Self), Problem> {
        let turns = self.turns;
        let partition = self.partition;
        let key = self.key;
        let call = QueuedCall::of_operator();
        let guard = turns.mailboxes.guard(key.class, &key.object);
        let mut entering = pin!(turns.mailboxes.enter(key.class, &key.object, call));
        let ticket = loop {
            // This queues up before it interrupts, so that no other run can begin before this one's
            // turn.
            if let Ok(ticket) = timeout(INTERRUPT_INTERVAL, &mut entering).await {
                break ticket?;
            }
            if Instant::now() >= deadline {
                let detail = "the run of the durable turn did not end in time";
                return Err(Problem::not_run(Code::Deadline, detail));
            }
            guard.pipeline().calling_turn.interrupt();
        };

        let has_commits = ticket.pipeline().ready().await.is_some();
        let turn = Self::read(turns, partition, key)?;
        let turn = turn.filter(|turn| turn.lock.id == self.lock.id && !has_commits);
        Ok((ticket, turn.ok_or_else(changed_meanwhile)?))
    }

    fn check_age(&self, repeats_calls: bool) -> Result<(), Problem> {
        if repeats_calls || !self.is_too_old() {
            return Ok(());
        }
        let detail = "the called objects may have dropped the outcomes of the turn's calls, so that another run would \
                  make them twice";
        Err(Problem::not_run(Code::Conflict, detail).hint(
            "check the called objects; then cancel the lock, or retry it with `--repeat-calls`",
        ))
    }
}

fn release_is_late() -> Problem {
    Problem::new(Code::Deadline, "the lock did not end in time")
        .with_execution(Execution::Unknown)
        .hint("the object's due timers may wait for a partition that is not available; repeat the release later")
}

fn changed_meanwhile() -> Problem {
    Problem::not_run(Code::Conflict, "the durable turn ended meanwhile")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;
    use oprc_types::id::{ClassId, ObjectId};

    use crate::mailbox::{Mailboxes, QueuedCall};

    #[tokio::test]
    async fn operator_gets_the_object_before_a_run_that_waits_already() {
        let mailboxes = Mailboxes::new();
        let object = ObjectId::parse("o").unwrap();
        let running = mailboxes
            .enter(ClassId(1), &object, QueuedCall::of_replay())
            .await
            .unwrap();
        let mut next_run = Box::pin(mailboxes.enter(ClassId(1), &object, QueuedCall::of_replay()));
        let mut operator =
            Box::pin(mailboxes.enter(ClassId(1), &object, QueuedCall::of_operator()));
        assert!(next_run.as_mut().now_or_never().is_none());
        assert!(operator.as_mut().now_or_never().is_none());
        drop(running);
        assert!(next_run.as_mut().now_or_never().is_none());
        drop(operator.await.unwrap());
        next_run.await.unwrap();
    }
}
