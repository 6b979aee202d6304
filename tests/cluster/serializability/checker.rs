//! Decides whether a history is strictly serializable.
//!
//! The checker searches for a serial order in which each call has its recorded outcome, and which
//! puts a call after all calls that had ended before it began. That is linearizability with the
//! whole class as one object, so the search is that of Wing and Gong ("Testing and verifying
//! concurrent objects", 1993). Unlike a dependency graph, the search is exact for counts and for
//! missing objects, whose results do not identify the writes that they have seen.
//!
//! The cost is linear in the number of calls, and at worst exponential in the number of clients.
//! The stamps in the results rule out most orders at once.

use std::collections::HashSet;
use std::fmt;

use super::model::{Outcome, Shelf, Step};

/// A call whose outcome is known. Times are ticks of a counter that all clients share.
#[derive(Debug, Clone)]
pub(super) struct Record {
    /// How the program was called. Only reports use it.
    pub(super) label: String,
    pub(super) steps: Vec<Step>,
    pub(super) outcome: Outcome,
    /// The time before the first attempt.
    pub(super) began: u64,
    /// The time after the last response.
    pub(super) ended: u64,
}

impl Record {
    /// The state after this call, if the call has its recorded outcome on `state`.
    fn replay(&self, state: &Shelf) -> Option<Shelf> {
        match (&self.outcome, state.run(&self.steps)) {
            (Outcome::Aborted, _) => Some(state.clone()),
            (Outcome::Written, (Outcome::Committed(_), next)) => Some(next),
            (recorded, (expected, next)) => (*recorded == expected).then_some(next),
        }
    }

    /// Whether the call changes no state, wherever it is in the order.
    fn writes_nothing(&self) -> bool {
        let is_write = |step: &Step| matches!(step, Step::Put(..) | Step::Delete(_));
        let has_committed = matches!(self.outcome, Outcome::Committed(_) | Outcome::Written);
        !has_committed || !self.steps.iter().any(is_write)
    }
}

/// The end of the longest serial order, in a history that has no complete one.
#[derive(Debug)]
pub(super) struct Anomaly {
    ordered: usize,
    state: Shelf,
    /// The calls that could come next by their times. None of them has its outcome on `state`.
    candidates: Vec<Record>,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ordered, state, .. } = self;
        writeln!(f, "no serial order continues after {ordered} calls")?;
        writeln!(f, "state: {state:?}")?;
        for call in &self.candidates {
            let (expected, _) = state.run(&call.steps);
            let Record { began, ended, .. } = call;
            writeln!(f, "{began}..{ended} {}: {:?}", call.label, call.steps)?;
            writeln!(f, "  recorded: {:?}", call.outcome)?;
            writeln!(f, "  on this state: {expected:?}")?;
        }
        Ok(())
    }
}

/// A prefix of a serial order.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Prefix {
    /// For each client, the number of its calls in the prefix.
    lengths: Vec<usize>,
    state: Shelf,
}

impl Prefix {
    fn length(&self) -> usize {
        self.lengths.iter().sum()
    }

    /// The calls that real time allows next, with their clients. The call that has ended first is
    /// the last element.
    fn candidates<'h>(&self, history: &'h [Vec<Record>]) -> Vec<(usize, &'h Record)> {
        let next = |(client, calls): (usize, &'h Vec<Record>)| {
            Some((client, calls.get(self.lengths[client])?))
        };
        let mut calls: Vec<_> = history.iter().enumerate().filter_map(next).collect();
        calls.sort_by_key(|(_, call)| std::cmp::Reverse(call.ended));
        let first_end = calls.last().map_or(0, |(_, call)| call.ended);
        calls.retain(|(_, call)| call.began < first_end);
        calls
    }

    /// The prefixes with one more call that the search has to try.
    fn extensions(&self, history: &[Vec<Record>]) -> Vec<Self> {
        let mut extensions = Vec::new();
        for (client, call) in self.candidates(history) {
            let Some(state) = call.replay(&self.state) else {
                continue;
            };
            let mut lengths = self.lengths.clone();
            lengths[client] += 1;
            let extension = Self { lengths, state };
            // If any order continues this prefix, it stays valid when this call moves to its front.
            if call.writes_nothing() {
                return vec![extension];
            }
            extensions.push(extension);
        }
        extensions
    }
}

/// Checks the calls of several clients, which have begun with an empty class. Each client has made
/// its calls one after another.
pub(super) fn check(history: &[Vec<Record>]) -> Result<(), Anomaly> {
    let total: usize = history.iter().map(Vec::len).sum();
    let mut longest = Prefix {
        lengths: vec![0; history.len()],
        state: Shelf::default(),
    };
    let mut open = vec![longest.clone()];
    let mut visited = HashSet::new();
    while let Some(prefix) = open.pop() {
        if prefix.length() == total {
            return Ok(());
        }
        let extensions = prefix.extensions(history).into_iter();
        open.extend(extensions.filter(|extension| visited.insert(extension.clone())));
        if prefix.length() > longest.length() {
            longest = prefix;
        }
    }
    let candidates = longest.candidates(history).into_iter();
    Err(Anomaly {
        ordered: longest.length(),
        candidates: candidates.map(|(_, call)| call.clone()).collect(),
        state: longest.state,
    })
}
