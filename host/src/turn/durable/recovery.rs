//! Finishes held turns whose run was lost: after a crash, a timeout, a lost client or a change of the leader.
//!
//! A turn is run again in its object's mailbox, with the inputs that its hold has stored, until its commit ends the hold.
//! The leader of each partition looks for held turns when it begins to lead. Later ones are reported by the runs that
//! lost them, and by turns that wait for the object.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{HeldTurn, Odgm, Partition, Rejection};
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_wasm::journal::Journal;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::lock_record::{LockRecord, TransactionRecord};
use super::recovery_queue::QueueEntry;
use super::registry::{LockKey, LockedObjectId, UnfinishedTurn};
use super::state_machine::{DurableTurn, TurnDurability};
use crate::components::class_registry::LoadedClass;
use crate::turn::atomic::recovery::finish_transaction;
use crate::turn::commit::{CommitResult, commit};
use crate::turn::completed_run::CompletedRun;
use crate::turn::executor::{AttemptEnd, TurnExecutor, take_snapshot};
use crate::turn::mailbox::MailboxTicket;
use crate::turn::problems::given_up;
use crate::turn::request::{MethodCall, TurnRequest};
use crate::turn::retry_policy::{RetryPolicy, backoff, is_past_deadline, replay_backoff};
use crate::turn::snapshot::TurnSnapshot;
use crate::turn::transaction::turn_transaction::TurnTransaction;
use crate::turn::write_set::{WriteSet, add_dead_letter};

/// No caller waits for the run, so that its only limit is the class's `wall_ms`.
const CALLER_WAITS: Duration = Duration::from_mins(1);
/// Interval at which a leader searches its partitions for held turns.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// Held objects that one search step lists.
const SEARCH_ITEMS: usize = 256;

/// Finishes held turns until `stop` is cancelled.
pub(crate) async fn run(odgm: Arc<Odgm>, turns: Arc<TurnExecutor>, stop: CancellationToken) {
    let Some(mut queue) = turns.durable.unfinished.take_queue() else {
        return;
    };
    let tasks = TaskTracker::new();
    let search = odgm.while_leading(
        |partition, _| {
            let turns = turns.clone();
            async move { search(&turns, &partition).await }
        },
        stop.clone(),
    );
    let finish_all = async {
        while let Some(unfinished) = queue.recv().await {
            let turns = turns.clone();
            tasks.spawn(stop.clone().run_until_cancelled_owned(async move {
                finish(&turns, &unfinished).await;
                turns.durable.unfinished.end(&unfinished);
            }));
        }
    };
    tokio::join!(search, stop.run_until_cancelled(finish_all));
    tasks.close();
    tasks.wait().await;
}

/// Finds the held turns of a partition that this host leads.
async fn search(turns: &TurnExecutor, partition: &Partition) {
    let mut after = None;
    loop {
        let mut page = partition.held_ids(after.as_ref(), SEARCH_ITEMS);
        for (class, object) in &page {
            if let Err(problem) = report_held_turn(turns, partition, *class, object).await {
                tracing::error!(group = partition.group(), %problem, "a held turn cannot be read");
            }
        }
        after = page.pop();
        if after.is_some() {
            tokio::task::yield_now().await;
        } else {
            tokio::time::sleep(SEARCH_INTERVAL).await;
        }
    }
}

/// Has the turn that holds an object finished. Reads it only if it is new: it can have 16 MiB, and be stuck forever.
async fn report_held_turn(
    turns: &TurnExecutor,
    partition: &Partition,
    class: u64,
    object: &str,
) -> Result<(), Problem> {
    let id = LockedObjectId {
        group: partition.group(),
        class,
        object: ObjectId::parse(object)?,
    };
    if turns.durable.unfinished.finish_known(&id) {
        return Ok(());
    }
    tokio::task::yield_now().await;
    if let Some(held) = partition.held_turn(class, &id.object)? {
        turns.durable.unfinished.finish(LockKey {
            group: id.group,
            class,
            name: ClassName::parse(&LockRecord::read(&held.turn)?.class.name)?,
            object: id.object,
        });
    }
    Ok(())
}

/// Runs a held turn again until it is finished, or this host no longer leads its partition.
async fn finish(turns: &TurnExecutor, unfinished: &UnfinishedTurn) {
    let key = &unfinished.key;
    let mut failures = 0;
    let mut entry = None;
    loop {
        let Ok(partition) = turns.locator.partition(key.group) else {
            return;
        };
        if partition.leader_term().is_err() {
            return;
        }
        let LockKey {
            group,
            name,
            object,
            ..
        } = key;
        let ended = replay(turns, &partition, unfinished, &mut entry).await;
        if matches!(ended, Ok(RunEnd::Slow(_))) {
            unfinished.add_slow_run();
        }
        match ended.unwrap_or_else(RunEnd::Failed) {
            RunEnd::Finished => return,
            RunEnd::Failed(problem) | RunEnd::Slow(problem) => {
                if may_log(turns, key, &problem) {
                    tracing::info!(group, class = %name, %object, %problem, "a held turn is not finished yet");
                }
                unfinished.end_run(problem, false);
            }
            RunEnd::Stuck(problem) => {
                if may_log(turns, key, &problem) {
                    tracing::warn!(group, class = %name, %object, %problem, "a held turn waits for an operator");
                }
                unfinished.end_run(problem, true);
                if !wait_for_operator(&partition, unfinished).await {
                    return;
                }
                failures = 0;
                continue;
            }
        }
        // A call that waits for the object shortens the pause, down to the first one.
        tokio::time::sleep(backoff(0)).await;
        let rest = replay_backoff(failures).saturating_sub(backoff(0));
        let _ = tokio::time::timeout(rest, unfinished.wanted.notified()).await; // either way it runs again
        failures += 1;
    }
}

/// How a run of a held turn ended.
enum RunEnd {
    /// The object is free.
    Finished,
    Failed(Problem),
    /// The run has exceeded `wall_ms`, and uses an attempt.
    Slow(Problem),
    /// Each further run would fail alike, and the class wants an operator to decide.
    Stuck(Problem),
}

/// Whether the object is still held, and this host still leads its partition.
fn is_held_here(partition: &Partition, key: &LockKey) -> bool {
    partition.has_hold_on(key.class, &key.object) && partition.leader_term().is_ok()
}

/// Waits until an operator wants another run. Returns `false` if there can be none: the object is free, or this host no
/// longer leads its partition.
async fn wait_for_operator(partition: &Partition, unfinished: &UnfinishedTurn) -> bool {
    let UnfinishedTurn { key, wanted, .. } = unfinished;
    while unfinished.runs().is_stuck {
        if !is_held_here(partition, key) {
            return false;
        }
        let _ = tokio::time::timeout(SEARCH_INTERVAL, wanted.notified()).await; // either way it looks again
    }
    true
}

/// Runs the turn that holds an object once, when its mailbox is free.
///
/// # Errors
/// The run could not begin, or did not finish the turn.
async fn replay(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    unfinished: &UnfinishedTurn,
    entry: &mut Option<QueueEntry>,
) -> Result<RunEnd, Problem> {
    let key = &unfinished.key;
    let ticket = turns
        .mailboxes
        .enter_to_finish(key.class, &key.object)
        .await?;
    // The turn's own last commit may be in flight. If it succeeds, the object is free.
    while let Some(in_flight) = ticket.pipeline().ready().await {
        if in_flight.last.succeeded().await {
            return Ok(RunEnd::Finished);
        }
    }
    // The record is read again later, so that a turn does not keep it in memory while it waits for its slots.
    let (depth, bytes) = match partition.held_turn(key.class, &key.object)? {
        Some(held) => (
            depth_of(&LockRecord::read(&held.turn)?),
            held.bytes as usize,
        ),
        None => return Ok(RunEnd::Finished),
    };
    // Only now is it certain that the first run is lost: the search also reports turns that still run.
    let entry = entry.get_or_insert_with(|| turns.durable.queue.enter(key.class));
    // An operator who releases the turn needs the ticket, and interrupts this wait.
    let calling_turn = &ticket.pipeline().calling_turn;
    let slots = calling_turn.run(pin!(entry.acquire(depth, bytes))).await;
    let _slots = slots.ok_or_else(interrupted)?;
    // boxed, because it has tens of KiB, and thousands of turns can wait
    Box::pin(load_and_run(turns, partition, unfinished, ticket)).await
}

/// The call depth of a hold in the recovery queue. Any other hold may wait for a prepared change, so that is the deepest.
fn depth_of(call: &LockRecord) -> usize {
    match call.transaction {
        Some(TransactionRecord::Prepared(_)) => usize::MAX,
        _ => call.invoke.chain.len(),
    }
}

/// The part of [`replay`] that needs the slots.
async fn load_and_run(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    unfinished: &UnfinishedTurn,
    mut ticket: MailboxTicket,
) -> Result<RunEnd, Problem> {
    let key = &unfinished.key;
    let Some(held) = partition.held_turn(key.class, &key.object)? else {
        return Ok(RunEnd::Finished);
    };
    let call = LockRecord::read(&held.turn)?;
    if let Some(record) = &call.transaction {
        unfinished.begin_run();
        finish_transaction(turns, partition, key, &ticket, &held, record).await?;
        return Ok(RunEnd::Finished);
    }
    let runs = unfinished.runs_of(held.id);
    let policy = RetryPolicy::of_replays(&call.class.settings);
    if is_too_old(partition, &held) && !runs.repeats_calls {
        let reason = too_old(runs.problem.as_ref());
        if policy.pauses {
            return Ok(RunEnd::Stuck(Problem::new(Code::Conflict, reason)));
        }
        give_up(
            turns,
            partition,
            key,
            &mut ticket,
            &held,
            &given_up(&reason),
        )
        .await?;
        return Ok(RunEnd::Finished);
    }
    unfinished.begin_run();
    let class = turns
        .classes
        .load_revision(&key.name, &call.class, &call.secret_ids)
        .await?;
    let journal = load_journal(turns, partition, unfinished, &held, &call)?;
    // Both loads can outlast the deadline. The next attempt gives the turn up, or leaves it to an operator.
    if is_too_old(partition, &held) && !runs.repeats_calls {
        let detail = "the held turn became too old while its code and inputs were loaded";
        return Err(Problem::new(Code::Unavailable, detail));
    }
    let run = HeldRun {
        held,
        call,
        class,
        journal,
        is_last_attempt: policy.is_last_attempt(runs.slow),
    };
    let ended = run_turn(turns, partition, key, &mut ticket, run).await;
    // The failure of the method is an outcome too.
    if partition.has_hold_on(key.class, &key.object) {
        ended
    } else {
        Ok(RunEnd::Finished)
    }
}

/// Reads the stored inputs and effects of a turn. The run must have its slots.
fn load_journal(
    turns: &TurnExecutor,
    partition: &Partition,
    unfinished: &UnfinishedTurn,
    held: &HeldTurn,
    call: &LockRecord,
) -> Result<Arc<Journal>, Problem> {
    let key = &unfinished.key;
    let effects = turns.durable.effects.find(partition, key, held);
    unfinished.keep_effects(effects.clone());
    let inputs = partition.turn_inputs(key.class, &key.object, held)?;
    Ok(Arc::new(call.journal(&inputs)?.with_effects(effects)))
}

/// Whether the callees may have dropped the outcomes of the turn's calls.
pub(super) fn is_too_old(partition: &Partition, held: &HeldTurn) -> bool {
    // Not `clock_ms`: that is the time of the last entry, and stands still while the partition has no other work.
    is_past_deadline(held.begun_ms, partition.now_ms())
}

/// A held turn that is about to run again.
struct HeldRun {
    held: HeldTurn,
    call: LockRecord,
    class: LoadedClass,
    journal: Arc<Journal>,
    is_last_attempt: bool,
}

async fn run_turn(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    key: &LockKey,
    ticket: &mut MailboxTicket,
    run: HeldRun,
) -> Result<RunEnd, Problem> {
    let HeldRun {
        held,
        call,
        class,
        journal,
        is_last_attempt,
    } = run;
    let method = MethodName::parse(&call.invoke.method)?;
    let wall_ms = class.class.settings.limits.wall_ms;
    let deadline = Instant::now() + Duration::from_millis(wall_ms) + CALLER_WAITS;
    let method_call = call.method_call(&method, deadline);
    let (request, snapshot) =
        request_and_snapshot(turns, partition, key, &class.class, method_call)?;
    let age = call.invoke.age.unwrap_or_default();
    let hold = DurableTurn::resume(
        &turns.durable,
        &snapshot,
        held,
        &call,
        journal,
        is_last_attempt,
    );
    let origin = turns.origin(&class, &method_call, age);
    let durability = TurnDurability::resume(origin, hold);
    let transaction = TurnTransaction::new(turns.guests.objects.clone(), snapshot, durability);
    let run = turns.run_method(&class, &method_call, request.key.as_ref(), transaction);
    let completed = ticket.pipeline().calling_turn.run(pin!(run)).await;
    let CompletedRun {
        snapshot,
        reply,
        write_set,
        is_slow,
        hold,
        ..
    } = completed.ok_or_else(interrupted)?;
    let is_stuck = write_set.is_none() && hold.as_ref().is_some_and(|hold| hold.is_stuck(&reply));
    match turns
        .finisher()
        .finish(&request, ticket, &snapshot, write_set, reply, hold)
        .await
    {
        Ok(AttemptEnd::Done(_)) => Ok(RunEnd::Finished),
        Ok(AttemptEnd::Rejected(_) | AttemptEnd::Yielded(_)) => Err(Problem::new(
            Code::Unavailable,
            "the commit of the held turn had no effect",
        )),
        Err(problem) if is_stuck => Ok(RunEnd::Stuck(problem)),
        Err(problem) if is_slow => Ok(RunEnd::Slow(problem)),
        Err(problem) => Err(problem),
    }
}

fn interrupted() -> Problem {
    Problem::new(Code::Unavailable, "an operator has interrupted the run")
}

/// Why a turn that was lost long ago does not run again. `last` is why its last run did not finish it.
fn too_old(last: Option<&Problem>) -> String {
    let last = last.map_or_else(String::new, |problem| format!("; last problem: {problem}"));
    format!("the call was lost, and too much time has passed to repeat what it called{last}")
}

/// The outcome under a gateway's key is stored for as long as the call could have run.
const CALL_TIME_MAX: Duration = Duration::from_mins(2);

/// Returns the request of a held turn that runs `class`, and a snapshot of its object.
///
/// # Errors
/// Those of [`take_snapshot`].
pub(super) fn request_and_snapshot<'a>(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    key: &'a LockKey,
    class: &Class,
    call: MethodCall<'a>,
) -> Result<(TurnRequest<'a>, TurnSnapshot), Problem> {
    let request = TurnRequest::method(&key.name, &key.object, call);
    let locator = &turns.locator;
    let mut location = locator.location(&locator.catalog(), class, &key.object, partition.clone());
    location.class = key.class;
    let snapshot = take_snapshot(&request, location, None)?;
    Ok((request, snapshot))
}

/// Whether the log of the process may get a line about the problem of a held turn. The code of a class can cause many.
pub(super) fn may_log(turns: &TurnExecutor, key: &LockKey, problem: &Problem) -> bool {
    let bytes = key.object.as_str().len() + problem.detail.len();
    let budget = &turns.guests.logs.process_log;
    budget.admit(key.name.as_str(), bytes)
}

/// Ends the hold of an object, and stores `problem` as the outcome of the held call, with a dead letter. Only
/// the holder of the object's mailbox may call this. It needs no component.
///
/// # Errors
/// Why the object may still be held.
pub(super) async fn give_up(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    key: &LockKey,
    ticket: &mut MailboxTicket,
    held: &HeldTurn,
    problem: &Problem,
) -> Result<(), Problem> {
    let held_call = LockRecord::read(&held.turn)?;
    let LockRecord { invoke, class, .. } = &held_call;
    let method = MethodName::parse(&invoke.method)?;
    let deadline = Instant::now() + CALL_TIME_MAX;
    let call = held_call.method_call(&method, deadline);
    let (request, snapshot) = request_and_snapshot(turns, partition, key, class, call)?;
    let mut write_set = WriteSet::of_given_up(
        class,
        &snapshot,
        &call,
        request.key.as_ref(),
        held.id,
        problem,
    );
    let effects = turns.durable.effects.find(partition, key, held).read();
    add_dead_letter(&mut write_set.messages, &snapshot, &call, problem, effects);
    let committed = commit(
        &turns.durable.tasks,
        ticket,
        &snapshot,
        write_set,
        request.key.as_ref(),
    )
    .await?;
    match committed {
        CommitResult::Committed(_) => {
            let LockKey {
                group,
                name,
                object,
                ..
            } = key;
            let invocation = &held.invocation;
            if may_log(turns, key, problem) {
                tracing::warn!(group, class = %name, %object, %method, invocation, %problem, "gave up a held turn");
            }
            Ok(())
        }
        CommitResult::Rejected(Rejection::HoldEnded) => Ok(()),
        CommitResult::Rejected(_) | CommitResult::Duplicate(_) => Err(Problem::new(
            Code::Unavailable,
            "the end of the held turn had no effect",
        )),
    }
}
