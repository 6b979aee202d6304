//! Limits the unfinished turns of each client on this host, and those of a class or team.
//!
//! A client can start held turns faster than the host finishes them, by leaving each call after its first effect. They would then take
//! any amount of memory, and wait until they are too old to finish. So a full backlog admits no new hold.

use std::collections::HashMap;

use oprc_odgm::{HeldTurn, HoldChange};
use oprc_types::access::JWT_CALLER_PREFIX;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::Invoke;
use parking_lot::Mutex;

use super::hold_bytes::{Account, Arrival, HoldBytes, HoldBytesShare};
use super::turn_cause::TurnCause;
use super::unfinished_turns::FinishingRuns;
use crate::fairness::{RerunGroup, RerunPositions, Shareholder};
use crate::turn::foreign_waits::foreign_cause;
use crate::wasm::CallContext;

/// A number of turns, and whose turns it counts.
type Limit = (usize, &'static str);

/// The limits of the levels of a [`TurnCause`]: the team, the client, the first class and the caller. Each level counts for the one
/// above it only up to its own limit, so it cannot stop the others. Running turns do not count yet, so they can exceed each limit.
const LIMITS: [Limit; 4] = [
    (2_048, "of the class or its team"),
    (768, "of this client"),
    (512, "of this client in one class"),
    (256, "of this caller in one class"),
];
/// The limits for nested turns are this many times as high. Their callers hold objects, and can only finish if they are admitted.
const NESTED_FACTOR: usize = 4;
/// The same for the callees of reruns. Without more, a full backlog could not shrink.
const RERUN_FACTOR: usize = 8;

/// The unfinished turns of each shareholder that has some.
#[derive(Default)]
pub(super) struct Backlog {
    holders: Mutex<HashMap<Shareholder, ShareholderBacklog>>,
    positions: RerunPositions,
    bytes: HoldBytes,
}

/// Decides whether a first run may begin its hold, and counts its bytes.
pub(super) struct HoldAdmission {
    /// A backlog was full when the run began.
    refusal: Option<Problem>,
    bytes: Option<HoldBytesShare>,
}

#[derive(Default)]
struct ShareholderBacklog {
    outermost: Counts,
    nested: Counts,
}

/// The turns of one level, and of the levels below it.
#[derive(Default)]
struct Counts {
    turns: usize,
    below: HashMap<String, Counts>,
}

/// Counts one turn until it is dropped.
pub(super) struct BacklogEntry<'b> {
    backlog: &'b Backlog,
    holder: Shareholder,
    /// `None` until the turn has been read.
    cause: Option<TurnCause>,
    bytes: Option<HoldBytesShare>,
}

impl Backlog {
    /// Creates the entry for an unfinished turn of `holder`. It counts nothing yet.
    pub(super) fn entry(&self, holder: Shareholder) -> BacklogEntry<'_> {
        BacklogEntry {
            backlog: self,
            holder,
            cause: None,
            bytes: None,
        }
    }

    /// The admission of the first run of `call`, in the partition of `group`.
    pub(super) fn admission(
        &self,
        group: u64,
        call: &CallContext,
        arrival: Arrival,
    ) -> HoldAdmission {
        let holder = Shareholder::new(&call.class, call.team);
        let cause = TurnCause::new(&holder, &call.class, &call.caller, &call.chain);
        let account = Account::of(group, &holder, &cause, arrival);
        HoldAdmission {
            refusal: self.admit(call).err(),
            bytes: account.map(|account| self.bytes.running(account)),
        }
    }

    /// Checks that the turn of `call` may begin a hold.
    ///
    /// # Errors
    /// `overloaded`.
    fn admit(&self, call: &CallContext) -> Result<(), Problem> {
        let holder = Shareholder::new(&call.class, call.team);
        let mut holders = self.holders.lock();
        let Some(own) = holders.get_mut(&holder) else {
            return Ok(());
        };
        let cause = TurnCause::new(&holder, &call.class, &call.caller, &call.chain);
        let is_for_rerun = call.chain.iter().any(|caller| caller.is_rerun);
        let factor = match (cause.is_nested, is_for_rerun) {
            (false, _) => 1,
            (true, false) => NESTED_FACTOR,
            (true, true) => RERUN_FACTOR,
        };
        let limits = LIMITS.map(|(turns, whose)| (turns * factor, whose));
        let Some((limit, whose)) = own.counts(&cause).reached_limit(&cause.path, &limits) else {
            return Ok(());
        };
        drop(holders);
        let class = &call.class;
        let detail = format!(
            "a turn of class {class} cannot begin: this host has too many unfinished turns {whose}; the limit is {limit}"
        );
        let problem = Problem::new(Code::Overloaded, detail)
            .with_execution(Execution::NotRun)
            .retry_after_ms(1_000)
            .hint(format!("see `oprc held ls {class}`"));
        // A client could fill its own backlog, and then block the queue of any object with a waiting asynchronous call.
        // But one subject of a JWT must not fail the calls of others.
        let own_levels = if cause.path[0] == JWT_CALLER_PREFIX {
            &limits[3..]
        } else {
            &limits[1..]
        };
        let is_own_backlog = own_levels.contains(&(limit, whose)) && call.chain.is_empty();
        Err(Problem {
            counts_as_attempt: is_own_backlog,
            ..problem
        })
    }
}

impl HoldAdmission {
    /// Counts a change of the hold before its commit.
    ///
    /// # Errors
    /// `overloaded`, only for the beginning of the hold.
    pub(super) fn admit(&self, change: &HoldChange) -> Result<(), Problem> {
        if let (HoldChange::Begin(_), Some(refusal)) = (change, &self.refusal) {
            return Err(refusal.clone());
        }
        match (change, &self.bytes) {
            (HoldChange::Begin(begin), Some(bytes)) => {
                bytes.begin(begin.turn.len() + begin.inputs.len())?;
            }
            (HoldChange::AddInputs(added), Some(bytes)) => bytes.add(added.inputs.len()),
            _ => {}
        }
        Ok(())
    }
}

impl ShareholderBacklog {
    fn counts(&mut self, cause: &TurnCause) -> &mut Counts {
        if cause.is_nested {
            &mut self.nested
        } else {
            &mut self.outermost
        }
    }
}

impl Counts {
    fn add(&mut self, path: &[String]) {
        self.turns += 1;
        if let [name, rest @ ..] = path {
            self.below.entry(name.clone()).or_default().add(rest);
        }
    }

    fn remove(&mut self, path: &[String]) {
        self.turns -= 1;
        if let [name, rest @ ..] = path
            && let Some(below) = self.below.get_mut(name)
        {
            below.remove(rest);
            if below.turns == 0 {
                self.below.remove(name);
            }
        }
    }

    /// The turns that count for the level above. `limits` begins with that of this level.
    fn capped(&self, limits: &[Limit]) -> usize {
        match limits {
            [(max, _), lower @ ..] if !lower.is_empty() => {
                let below = self.below.values().map(|below| below.capped(lower));
                below.sum::<usize>().min(*max)
            }
            _ => self.turns.min(limits[0].0),
        }
    }

    /// The lowest limit along `path` that admits no further turn.
    fn reached_limit(&self, path: &[String], limits: &[Limit]) -> Option<Limit> {
        let (own, lower) = limits.split_first()?;
        let below = path
            .split_first()
            .and_then(|(name, rest)| self.below.get(name)?.reached_limit(rest, lower));
        below.or_else(|| (self.turns >= own.0 && self.capped(limits) == own.0).then_some(*own))
    }
}

impl BacklogEntry<'_> {
    /// Counts the turn that holds an object of `class` now, also beyond the limits: it has begun, and must be finished.
    /// Returns the group of its reruns.
    pub(super) fn count(&mut self, class: &ClassName, call: &Invoke) -> RerunGroup {
        let cause = TurnCause::new(&self.holder, class, &call.caller, &call.chain);
        let mut holders = self.backlog.holders.lock();
        let own = holders.entry(self.holder.clone()).or_default();
        if let Some(earlier) = &self.cause {
            own.counts(earlier).remove(&earlier.path);
        }
        own.counts(&cause).add(&cause.path);
        drop(holders);
        let [client, first_class, caller] = self.cause.insert(cause).path.clone();
        let method = format!("{first_class} {class} {}", call.method);
        self.backlog
            .positions
            .group(&self.holder, &[client, caller, method])
    }

    /// Counts what the turn stores in the partition of `group` now. Call it after [`Self::count`].
    pub(super) fn count_bytes(
        &mut self,
        group: u64,
        held: &HeldTurn,
        arrival: Arrival,
        runs: &FinishingRuns,
    ) {
        let is_own_problem = |problem| foreign_cause(problem).is_none();
        let is_lasting = runs.failed > 0 && runs.problem.as_ref().is_some_and(is_own_problem);
        self.bytes = None;
        let account = |cause| Account::of(group, &self.holder, cause, arrival);
        let share = |account| {
            self.backlog
                .bytes
                .unfinished(account, held.bytes as usize, is_lasting)
        };
        self.bytes = self.cause.as_ref().and_then(account).map(share);
    }
}

impl Drop for BacklogEntry<'_> {
    fn drop(&mut self) {
        let mut holders = self.backlog.holders.lock();
        let (Some(own), Some(cause)) = (holders.get_mut(&self.holder), &self.cause) else {
            return;
        };
        own.counts(cause).remove(&cause.path);
        if own.outermost.turns + own.nested.turns == 0 {
            holders.remove(&self.holder);
        }
    }
}

#[cfg(test)]
#[path = "backlog_tests.rs"]
mod tests;
