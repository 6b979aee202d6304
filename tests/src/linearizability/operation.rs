//! An operation as a history records it and the search orders it.

use std::fmt;
use std::time::Duration;

use super::model::{Action, Outcome};

/// One operation of one client on one object. Times are nanoseconds since the history began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// The client.
    pub client: u32,
    /// The earliest time at which it can have taken effect.
    pub invoked: u64,
    /// The latest time at which it can have taken effect, unless its outcome is unknown.
    pub completed: u64,
    /// The request.
    pub action: Action,
    /// The outcome.
    pub outcome: Outcome,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |ns: u64| Duration::from_nanos(ns).as_secs_f64() * 1e3;
        write!(
            f,
            "{:>10.3} ms .. {:>10.3} ms  client {:>2}: {} -> {}",
            ms(self.invoked),
            ms(self.completed),
            self.client,
            self.action,
            self.outcome
        )
    }
}
