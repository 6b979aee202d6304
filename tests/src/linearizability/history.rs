//! Records the operations of clients and their outcomes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::model::{Action, Outcome, State};
use super::operation::Operation;
use super::search::check;

/// The operations on all objects. All objects started in the same state. A clone is the same
/// history.
#[derive(Clone)]
pub struct History(Arc<Inner>);

struct Inner {
    begin: Instant,
    objects: Mutex<BTreeMap<String, Vec<Operation>>>,
}

impl Default for History {
    fn default() -> Self {
        Self(Arc::new(Inner {
            begin: Instant::now(),
            objects: Mutex::default(),
        }))
    }
}

impl History {
    /// Records that `client` invokes `action`.
    pub fn invoke(&self, client: u32, object: &str, action: Action) -> Pending {
        let object = object.to_owned();
        Pending {
            history: self.clone(),
            object,
            client,
            action,
            invoked: self.now(),
            ended: false,
        }
    }

    /// The number of completed operations, with any outcome.
    pub fn len(&self) -> usize {
        self.objects().values().map(Vec::len).sum()
    }

    /// Whether no operation has completed.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many operations had an outcome for which `is` holds.
    pub fn count(&self, is: impl Fn(&Outcome) -> bool) -> usize {
        let objects = self.objects();
        objects
            .values()
            .flatten()
            .filter(|operation| is(&operation.outcome))
            .count()
    }

    /// Checks every object. All were in state `initial` when the history began.
    ///
    /// # Panics
    /// If the history of an object is not linearizable. The message says where the search ends, and
    /// which file has the whole history of the object.
    pub fn check(&self, initial: State) {
        let objects = self.objects().clone();
        for (object, operations) in objects {
            if let Err(violation) = check(initial, &operations) {
                panic!(
                    "{object}: {violation}\nthe whole history: {}",
                    save(&object, &operations)
                );
            }
        }
    }

    fn now(&self) -> u64 {
        self.0.begin.elapsed().as_nanos() as u64
    }

    fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Vec<Operation>>> {
        self.0
            .objects
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// A pending operation. If it is dropped without an outcome, its outcome is unknown.
#[must_use]
pub struct Pending {
    history: History,
    object: String,
    client: u32,
    action: Action,
    invoked: u64,
    ended: bool,
}

impl Pending {
    /// Marks a read as stale: it may return any state since the history began.
    pub fn at_any_time_before(mut self) -> Self {
        self.invoked = 0;
        self
    }

    /// Records the outcome.
    pub fn end(mut self, outcome: Outcome) {
        self.note(outcome);
    }

    fn note(&mut self, outcome: Outcome) {
        let Self {
            client,
            invoked,
            action,
            ..
        } = *self;
        let completed = self.history.now();
        let operation = Operation {
            client,
            invoked,
            completed,
            action,
            outcome,
        };
        self.history
            .objects()
            .entry(self.object.clone())
            .or_default()
            .push(operation);
        self.ended = true;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.ended {
            self.note(Outcome::Unknown);
        }
    }
}

/// Writes a history to a file for people, and returns its path.
fn save(object: &str, operations: &[Operation]) -> String {
    let mut sorted = operations.to_vec();
    sorted.sort_by_key(|operation| operation.invoked);
    let text = sorted.iter().fold(String::new(), |mut text, operation| {
        let _ = writeln!(text, "{operation}"); // writing to a String cannot fail
        text
    });
    let path =
        std::env::temp_dir().join(format!("oprc-history-{}-{object}.txt", std::process::id()));
    match std::fs::write(&path, text) {
        Ok(()) => path.display().to_string(),
        Err(error) => format!("not written: {error}"),
    }
}
