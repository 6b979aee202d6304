//! Finishes held turns whose run was lost: after a crash, a timeout, a lost client or a change of the leader.
//!
//! A turn is run again in its object's mailbox, with the inputs that its hold has stored, until its commit ends the hold.
//! The leader of each partition looks for held turns when it begins to lead. Later ones are reported by the runs that
//! lost them, and by turns that wait for the object.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{HeldTurn, Odgm, Partition};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_wasm::journal::Journal;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::given_up_turn::{give_up, may_log, request_and_snapshot};
use super::held_call::{HeldCall, TransactionRecord};
use super::lazy_hold::TurnDurability;
use super::recovery_queue::QueueEntry;
use super::turn_hold::TurnHold;
use super::unfinished_turns::{HeldObjectId, HeldObjectKey, UnfinishedTurn};
use crate::components::class_registry::LoadedClass;
use crate::turn::atomic::recovery::finish as finish_transaction;
use crate::turn::attempt_end::AttemptEnd;
use crate::turn::completed_run::CompletedRun;
use crate::turn::executor::TurnExecutor;
use crate::turn::mailbox::MailboxTicket;
use crate::turn::problems::given_up;
use crate::turn::retry_policy::{RetryPolicy, backoff, is_past_deadline, replay_backoff};
use crate::turn::transaction::turn_transaction::TurnTransaction;

/// No caller waits for the run, so that its only limit is the class's `wall_ms`.
const CALLER_WAITS: Duration = Duration::from_mins(1);
/// Interval at which a leader searches its partitions for held turns.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// Held objects that one search step lists.
const SEARCH_ITEMS: usize = 256;

/// Finishes held turns until `stop` is cancelled.
pub(crate) async fn run(odgm: Arc<Odgm>, turns: Arc<TurnExecutor>, stop: CancellationToken) {
    let Some(mut queue) = turns.holds.unfinished.take_queue() else {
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
                turns.holds.unfinished.end(&unfinished);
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
    let id = HeldObjectId {
        group: partition.group(),
        class,
        object: ObjectId::parse(object)?,
    };
    if turns.holds.unfinished.finish_known(&id) {
        return Ok(());
    }
    tokio::task::yield_now().await;
    if let Some(held) = partition.held_turn(class, &id.object)? {
        turns.holds.unfinished.finish(HeldObjectKey {
            group: id.group,
            class,
            name: ClassName::parse(&HeldCall::read(&held.turn)?.class.name)?,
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
        let HeldObjectKey {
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
fn is_held_here(partition: &Partition, key: &HeldObjectKey) -> bool {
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
        Some(held) => (depth_of(&HeldCall::read(&held.turn)?), held.bytes as usize),
        None => return Ok(RunEnd::Finished),
    };
    // Only now is it certain that the first run is lost: the search also reports turns that still run.
    let entry = entry.get_or_insert_with(|| turns.holds.queue.enter(key.class));
    // An operator who releases the turn needs the ticket, and interrupts this wait.
    let calling_turn = &ticket.pipeline().calling_turn;
    let slots = calling_turn.run(pin!(entry.acquire(depth, bytes))).await;
    let _slots = slots.ok_or_else(interrupted)?;
    // boxed, because it has tens of KiB, and thousands of turns can wait
    Box::pin(load_and_run(turns, partition, unfinished, ticket)).await
}

/// The call depth of a hold in the recovery queue. Any other hold may wait for a prepared change, so that is the deepest.
fn depth_of(call: &HeldCall) -> usize {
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
    let call = HeldCall::read(&held.turn)?;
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
    call: &HeldCall,
) -> Result<Arc<Journal>, Problem> {
    let key = &unfinished.key;
    let effects = turns.holds.effects.find(partition, key, held);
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
    call: HeldCall,
    class: LoadedClass,
    journal: Arc<Journal>,
    is_last_attempt: bool,
}

async fn run_turn(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    key: &HeldObjectKey,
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
    let hold = TurnHold::resume(
        &turns.holds,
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
