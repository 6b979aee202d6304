//! Asynchronous invocations: accepted durably, run later, and looked up by their id.
//!
//! ```text
//! Pending <-> Running -> Done | Failed (after a cancellation, or the last failed attempt)
//! ```
//!
//! An accepted invocation is a message without a sender, which [`crate::messages`] delivers. Its
//! outcome is stored like that of every call with a client's key. [`crate::requests::async_calls`]
//! derives its state from these two records. Only `Running` is kept in memory, here, together with
//! the notifications for requests that wait.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_odgm::{AsyncInvocation, Message, Partition, PendingInvocation, StoredOutcome};
use oprc_pool::{LimitReached, Pool, Reservation};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The `Retry-After` of a request that may not wait.
const RETRY_AFTER_MS: u64 = 1_000;
/// Requests that may wait on one host; half of them can be for one class. The mesh accepts more, so
/// that some are left for calls.
const WAITING_MAX: usize = 6_144;

/// Identifies an invocation within the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct InvocationKey {
    /// The class's number.
    pub(crate) class: ClassId,
    /// Empty for a function.
    pub(crate) object: String,
    /// The invocation id.
    pub(crate) invocation: String,
}

impl InvocationKey {
    /// The key of the invocation that a message carries.
    pub(crate) fn of(message: &Message, invocation: &AsyncInvocation) -> Self {
        Self {
            class: invocation.class,
            object: message.object.clone(),
            invocation: invocation.invocation.clone(),
        }
    }

    /// Reads the record that exists while the invocation waits, runs, or is a dead letter.
    pub(crate) fn pending(&self, at: &Partition) -> Result<Option<PendingInvocation>, Problem> {
        Ok(at
            .messages()
            .pending_invocation(self.class, &self.object, &self.invocation)?)
    }

    /// Reads the stored outcome.
    pub(crate) fn outcome(&self, at: &Partition) -> Result<Option<StoredOutcome>, Problem> {
        Ok(at.stored_outcome(self.class, &self.object, &self.invocation)?)
    }
}

/// The invocations that run, or that requests wait for.
pub(crate) struct RunningInvocations {
    by_key: Mutex<HashMap<InvocationKey, Entry>>,
    /// One slot for each waiting request.
    slots: Pool,
}

#[derive(Default)]
struct Entry {
    guards: usize,
    /// How many of the guards belong to runs.
    running: usize,
    changed: Arc<Notify>,
}

/// Counts a run of an invocation, or a request that waits for it, until it is dropped.
pub(crate) struct InvocationGuard<'a> {
    invocations: &'a RunningInvocations,
    key: InvocationKey,
    /// Notified when the invocation may have been decided.
    pub(crate) changed: Arc<Notify>,
    /// The slot of a waiting request. `None` for a run.
    slot: Option<Reservation>,
}

impl Default for RunningInvocations {
    fn default() -> Self {
        Self {
            by_key: Mutex::default(),
            slots: Pool::new(WAITING_MAX),
        }
    }
}

impl RunningInvocations {
    /// An invocation begins to run.
    pub(crate) fn run(&self, key: InvocationKey) -> InvocationGuard<'_> {
        self.guard(key, None)
    }

    fn guard(&self, key: InvocationKey, slot: Option<Reservation>) -> InvocationGuard<'_> {
        let mut by_key = self.by_key.lock();
        let entry = by_key.entry(key.clone()).or_default();
        entry.guards += 1;
        entry.running += usize::from(slot.is_none());
        InvocationGuard {
            invocations: self,
            key,
            changed: entry.changed.clone(),
            slot,
        }
    }

    pub(crate) fn is_running(&self, key: &InvocationKey) -> bool {
        self.by_key
            .lock()
            .get(key)
            .is_some_and(|entry| entry.running > 0)
    }

    /// A request begins to wait for an invocation of `class`.
    ///
    /// # Errors
    /// `overloaded` if too many others wait for invocations of the class.
    pub(crate) fn wait(
        &self,
        class: &ClassName,
        key: InvocationKey,
    ) -> Result<InvocationGuard<'_>, Problem> {
        let slot = self.slots.take(class).map_err(|limit| overloaded(&limit))?;
        Ok(self.guard(key, Some(slot)))
    }

    /// Notifies the requests that wait for an invocation: it may have been decided.
    pub(crate) fn notify(&self, key: &InvocationKey) {
        if let Some(entry) = self.by_key.lock().get(key) {
            entry.changed.notify_waiters();
        }
    }
}

impl Drop for InvocationGuard<'_> {
    fn drop(&mut self) {
        let mut by_key = self.invocations.by_key.lock();
        if let Some(entry) = by_key.get_mut(&self.key) {
            entry.running -= usize::from(self.slot.is_none());
            entry.guards -= 1;
            if entry.guards == 0 {
                by_key.remove(&self.key);
            }
        }
    }
}

fn overloaded(reached: &LimitReached) -> Problem {
    reached
        .problem("requests that wait for invocations")
        .retry_after_ms(RETRY_AFTER_MS)
        .hint("ask without `wait`, or retry later")
}

/// The outcome of a cancelled invocation.
pub(crate) fn cancelled() -> Problem {
    Problem::new(Code::Conflict, "the call was cancelled").public()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::tests::test_class;
    use futures::FutureExt as _;

    fn class(name: &str) -> ClassName {
        test_class(name)
    }

    fn key(id: &str) -> InvocationKey {
        InvocationKey {
            class: ClassId(1),
            object: "o".to_owned(),
            invocation: id.to_owned(),
        }
    }

    #[test]
    fn waiting_requests_are_notified_and_no_entry_is_left() {
        let invocations = RunningInvocations::default();
        let waiting = invocations.wait(&class("A"), key("a")).unwrap();
        let mut notified = Box::pin(waiting.changed.notified());
        notified.as_mut().enable();
        invocations.notify(&key("b"));
        assert!(
            (&mut notified).now_or_never().is_none(),
            "another invocation"
        );
        let running = invocations.run(key("a"));
        assert!(invocations.is_running(&key("a")) && !invocations.is_running(&key("b")));
        drop(running);
        assert!(!invocations.is_running(&key("a")));
        invocations.notify(&key("a"));
        assert!((&mut notified).now_or_never().is_some());
        drop(notified);
        drop(waiting);
        assert!(invocations.by_key.lock().is_empty());
    }

    #[test]
    fn number_of_waiting_requests_is_limited_for_each_class() {
        let invocations = RunningInvocations::default();
        let wait = |n: usize| invocations.wait(&class("A"), key(&(n % 7).to_string()));
        let mut waiting: Vec<_> = (0..WAITING_MAX / 2).map(|n| wait(n).unwrap()).collect();
        let problem = wait(0).err().unwrap();
        assert!(
            problem.kind() == Code::Overloaded && problem.detail.contains("class A"),
            "{problem}"
        );
        drop(invocations.wait(&class("B"), key("b")).unwrap());
        waiting.pop();
        drop(wait(0).unwrap());
        drop(waiting);
        assert!(invocations.by_key.lock().is_empty());
    }
}
