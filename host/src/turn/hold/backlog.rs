//! Limits the unfinished turns of each client on this host, and those of a class or team.
//!
//! A client can start held turns faster than the host finishes them, by leaving each call after its first effect. They would then take
//! any amount of memory, and wait until they are too old to finish. So a full backlog admits no new hold.

use std::collections::HashMap;

use oprc_types::access::{JWT_CALLER_PREFIX, Team};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::{Invoke, WaitingCaller};
use parking_lot::Mutex;

use crate::fairness::{RerunGroup, RerunPositions, Shareholder};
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

/// Where a turn counts.
struct TurnCause {
    /// The client, the class in which the chain of calls began, and the caller.
    ///
    /// A client is a key or another team. All subjects of JWTs are one client, because one person can have many. So are all
    /// messages and anonymous calls.
    path: [String; 3],
    /// A method waits for the turn.
    is_nested: bool,
}

/// Counts one turn until it is dropped.
pub(super) struct BacklogEntry<'b> {
    backlog: &'b Backlog,
    holder: Shareholder,
    /// `None` until the turn has been read.
    cause: Option<TurnCause>,
}

impl TurnCause {
    /// The cause of a turn of `class`, which belongs to `holder`.
    fn new(holder: &Shareholder, class: &ClassName, caller: &str, chain: &[WaitingCaller]) -> Self {
        let first_class = chain.first().map_or(class.as_str(), |first| &first.class);
        let own_team = holder.team().map_or(0, Team::number);
        let mut teams = chain.iter().map(|caller| caller.team);
        let client = match teams.rfind(|team| *team != 0 && *team != own_team) {
            Some(team) => format!("team:{team}"),
            None if caller.starts_with(JWT_CALLER_PREFIX) => JWT_CALLER_PREFIX.to_owned(),
            None => caller.to_owned(),
        };
        Self {
            path: [client, first_class.to_owned(), caller.to_owned()],
            is_nested: chain.iter().any(|caller| caller.object.is_some()),
        }
    }
}

impl Backlog {
    /// Creates the entry for an unfinished turn of `holder`. It counts nothing yet.
    pub(super) fn entry(&self, holder: Shareholder) -> BacklogEntry<'_> {
        BacklogEntry {
            backlog: self,
            holder,
            cause: None,
        }
    }

    /// Checks that the turn of `call` may begin a hold.
    ///
    /// # Errors
    /// `overloaded`.
    pub(super) fn admit(&self, call: &CallContext) -> Result<(), Problem> {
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
        let is_own_backlog = limit < limits[0].0 && call.chain.is_empty();
        Err(Problem {
            counts_as_attempt: is_own_backlog,
            ..problem
        })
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
