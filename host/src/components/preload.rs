//! Fetches the components of the classes that a change of the catalog deploys, and loads the newest
//! ones. So the first call after a deployment does not wait for that.
//!
//! A compilation can take minutes. So the catalog is followed meanwhile.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use oprc_types::catalog::{Class, ClassList};
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval};

use super::class_registry::ClassRegistry;

/// Classes of one change or start whose components are compiled, and loaded if there is capacity.
/// Further ones are only fetched.
const COMPILED_MAX: usize = 64;
/// Classes that are preloaded concurrently.
const RUNNING_MAX: usize = 4;
/// When a failed preload is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// What follows from the revisions of the catalog so far.
#[derive(Default)]
struct PreloadState {
    known: ClassList,
    /// The preloads that wait for their start, newest class first.
    pending: Vec<Preload>,
    running: usize,
    /// The preloads that wait for [`RETRY_INTERVAL`] or the next change of the catalog.
    failed: Vec<Preload>,
}

struct Preload {
    class: Arc<Class>,
    compile: bool,
}

impl Preload {
    /// Returns the preload, and whether it has succeeded.
    async fn attempt(self, classes: &ClassRegistry) -> (Self, bool) {
        let is_complete = classes.preload(&self.class, self.compile).await;
        (self, is_complete)
    }

    /// Whether its class was neither replaced nor removed.
    fn is_current(&self, classes: &ClassList) -> bool {
        let current = classes.get(&self.class.name);
        current.is_some_and(|current| Arc::ptr_eq(current, &self.class))
    }
}

impl PreloadState {
    /// Adds a preload for each class that has changed since the last update.
    fn update(&mut self, classes: &ClassList) {
        let before = std::mem::replace(&mut self.known, classes.clone());
        let mut changed = classes.changes_since(&before).new;

        self.retry_failed();
        self.pending.retain(|preload| preload.is_current(classes));
        changed.sort_unstable_by_key(|class| std::cmp::Reverse(class.revision));
        let new = (0..).zip(changed).map(|(index, class)| Preload {
            class: class.clone(),
            compile: index < COMPILED_MAX,
        });
        self.pending.splice(..0, new);
    }

    /// Takes the first pending preload that may start now.
    fn start_next(&mut self) -> Option<Preload> {
        if self.running >= RUNNING_MAX || self.pending.is_empty() {
            return None;
        }
        self.running += 1;
        Some(self.pending.remove(0))
    }

    /// Records the end of a preload from [`Self::start_next`].
    fn finish(&mut self, preload: Preload, is_complete: bool) {
        self.running -= 1;
        if !is_complete && preload.is_current(&self.known) {
            self.failed.push(preload);
        }
    }

    fn retry_failed(&mut self) {
        self.pending.append(&mut self.failed);
    }
}

/// Preloads classes whenever the catalog changes. Returns when the catalog closes.
pub(crate) async fn run(classes: Arc<ClassRegistry>) {
    let mut views = classes.odgm.catalog().watch();
    let mut state = PreloadState::default();
    let mut attempts = FuturesUnordered::new();
    let mut retries = interval(RETRY_INTERVAL);
    retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
    views.mark_changed();
    loop {
        tokio::select! {
            changed = views.changed() => {
                if changed.is_err() {
                    return;
                }
                let view = views.borrow_and_update().clone();
                state.update(&view.classes);
            }
            Some((preload, is_complete)) = attempts.next() => {
                state.finish(preload, is_complete);
            }
            _ = retries.tick(), if !state.failed.is_empty() => {
                state.retry_failed();
            }
        }
        while let Some(preload) = state.start_next() {
            attempts.push(preload.attempt(&classes));
        }
        yield_now().await; // thousands of preloads can end without a wait
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::id::Digest;

    use super::*;

    fn class(name: &str, revision: u64, component: &[u8]) -> Arc<Class> {
        Arc::new(Class {
            name: name.to_owned(),
            revision,
            digest: Digest::of(component).as_bytes().to_vec().into(),
            ..Class::default()
        })
    }

    #[test]
    fn only_changed_and_failed_classes_are_preloaded() {
        let all =
            (0..=COMPILED_MAX as u64).map(|number| class(&format!("C{number}"), number, b"one"));
        let mut classes: ClassList = all.collect();
        let mut state = PreloadState::default();
        state.update(&classes);
        state.pending.drain(..COMPILED_MAX - 2); // the three oldest have failed
        classes.put(class("C2", 100, b"two"));
        classes.remove("C1");
        state.update(&classes);
        let pending = state
            .pending
            .iter()
            .map(|preload| (preload.class.revision, preload.compile));
        assert_eq!(pending.collect::<Vec<_>>(), [(100, true), (0, false)]);
    }

    fn start_all(state: &mut PreloadState) -> Vec<Preload> {
        std::iter::from_fn(|| state.start_next()).collect()
    }

    #[test]
    fn running_preloads_are_limited() {
        let all = (0..=RUNNING_MAX).map(|number| class(&format!("C{number}"), 1, b"one"));
        let mut state = PreloadState::default();
        state.update(&all.collect());
        assert_eq!(start_all(&mut state).len(), RUNNING_MAX);
    }

    #[test]
    fn failed_preload_is_retried_unless_its_class_was_removed() {
        let mut classes = ClassList::default();
        classes.put(class("Kept", 1, b"one"));
        classes.put(class("Removed", 2, b"one"));
        let mut state = PreloadState::default();
        state.update(&classes);
        let started = start_all(&mut state);
        classes.remove("Removed");
        state.update(&classes);
        for preload in started {
            state.finish(preload, false);
        }
        assert_eq!(state.running, 0);
        assert!(state.start_next().is_none());
        state.retry_failed();
        let retried = start_all(&mut state);
        assert_eq!(retried.len(), 1);
        assert_eq!(retried[0].class.name, "Kept");
    }
}
