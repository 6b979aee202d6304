//! The asynchronous invocations that run on this host, and the requests that wait for one to be decided.
//!
//! This is only a notification. The partition has the invocation's state, and a waiting request also polls it.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_wasm::limits::{ClassPool, LimitReached, Reservation};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The `Retry-After` of a request that may not wait.
const RETRY_AFTER_MS: u64 = 1_000;
/// Requests that may wait on one host; half of them can be for one class. The mesh accepts more, so that some are left for calls.
const WAITING_MAX: usize = 6_144;

/// Identifies an invocation within the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct InvocationKey {
    /// The class's number.
    pub(crate) class: u64,
    /// Empty for a function.
    pub(crate) object: String,
    /// The invocation id.
    pub(crate) invocation: String,
}

/// The invocations that run, or that requests wait for.
pub(crate) struct RunningInvocations {
    by_key: Mutex<HashMap<InvocationKey, Entry>>,
    /// One slot for each waiting request.
    slots: ClassPool,
}

#[derive(Default)]
struct Entry {
    running: usize,
    waiting: usize,
    changed: Arc<Notify>,
}

/// An invocation counts as running as long as this exists.
pub(crate) struct RunningGuard<'a> {
    invocations: &'a RunningInvocations,
    key: InvocationKey,
    /// Notified when the invocation may have been decided.
    pub(crate) changed: Arc<Notify>,
}

/// A request waits for an invocation as long as this exists.
pub(crate) struct WaitingGuard<'a> {
    invocations: &'a RunningInvocations,
    key: InvocationKey,
    /// Notified when the invocation may have been decided.
    pub(crate) changed: Arc<Notify>,
    _slot: Reservation,
}

impl Default for RunningInvocations {
    fn default() -> Self {
        Self {
            by_key: Mutex::default(),
            slots: ClassPool::new(WAITING_MAX),
        }
    }
}

impl RunningInvocations {
    /// An invocation begins to run.
    pub(crate) fn run(&self, key: InvocationKey) -> RunningGuard<'_> {
        let mut by_key = self.by_key.lock();
        let entry = by_key.entry(key.clone()).or_default();
        entry.running += 1;
        RunningGuard {
            invocations: self,
            key,
            changed: entry.changed.clone(),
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
    ) -> Result<WaitingGuard<'_>, Problem> {
        let slot = self
            .slots
            .take(class)
            .map_err(|reached| overloaded(&reached))?;
        let mut by_key = self.by_key.lock();
        let entry = by_key.entry(key.clone()).or_default();
        entry.waiting += 1;
        let changed = entry.changed.clone();
        drop(by_key);
        Ok(WaitingGuard {
            invocations: self,
            key,
            changed,
            _slot: slot,
        })
    }

    /// Notifies the requests that wait for an invocation: it may have been decided.
    pub(crate) fn notify(&self, key: &InvocationKey) {
        if let Some(entry) = self.by_key.lock().get(key) {
            entry.changed.notify_waiters();
        }
    }

    fn update(&self, key: &InvocationKey, change: impl FnOnce(&mut Entry)) {
        let mut by_key = self.by_key.lock();
        if let Some(entry) = by_key.get_mut(key) {
            change(entry);
            if entry.running == 0 && entry.waiting == 0 {
                by_key.remove(key);
            }
        }
    }
}

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        self.invocations
            .update(&self.key, |entry| entry.running -= 1);
    }
}

impl Drop for WaitingGuard<'_> {
    fn drop(&mut self) {
        self.invocations
            .update(&self.key, |entry| entry.waiting -= 1);
    }
}

fn overloaded(reached: &LimitReached) -> Problem {
    reached
        .problem("requests that wait for invocations")
        .retry_after_ms(RETRY_AFTER_MS)
        .hint("ask without `wait`, or retry later")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::tests::test_class;
    use futures::FutureExt as _;
    use oprc_types::error::Code;

    fn class(name: &str) -> ClassName {
        test_class(name)
    }

    fn key(id: &str) -> InvocationKey {
        InvocationKey {
            class: 1,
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
