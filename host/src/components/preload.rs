//! Fetches the components of the classes that a change of the catalog deploys, and loads the newest ones. So the first call after a
//! deployment does not wait for that.
//!
//! A compilation can take minutes. So the catalog is followed meanwhile, and each team has a limit on its running preloads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use oprc_odgm::Odgm;
use oprc_types::access::Team;
use oprc_types::catalog::{Class, ClassList};
use oprc_types::id::Digest;
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval};

use crate::components::class_registry::ClassRegistry;
use crate::wasm::Runtime;

/// Classes of one change or start whose components are compiled, and loaded if there is room. Further ones are only fetched.
const COMPILED_MAX: usize = 64;
/// Classes that are preloaded concurrently.
const RUNNING_MAX: usize = 16;
/// Classes of one team that are preloaded concurrently. All classes without a team count as one team.
const TEAM_RUNNING_MAX: usize = 4;
/// When a failed preload is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// What follows from the revisions of the catalog so far.
#[derive(Default)]
struct PreloadState {
    known: ClassList,
    /// How many of these classes and their canaries run each component.
    uses: BTreeMap<Digest, usize>,
    /// The preloads that wait for their start, newest class first.
    pending: Vec<Preload>,
    /// The team of each running preload.
    running: Vec<Option<Team>>,
    /// The preloads that wait for [`RETRY_INTERVAL`] or the next change of the catalog.
    failed: Vec<Preload>,
}

struct Preload {
    class: Arc<Class>,
    team: Option<Team>,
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
        let mut changes = classes.changes_since(&before);
        for digest in digests(&changes.new) {
            *self.uses.entry(digest).or_default() += 1;
        }
        for digest in digests(&changes.old) {
            self.uses.entry(digest).and_modify(|uses| *uses -= 1);
        }
        self.uses.retain(|_, uses| *uses > 0);
        self.retry_failed();
        self.pending.retain(|preload| preload.is_current(classes));
        changes
            .new
            .sort_unstable_by_key(|class| std::cmp::Reverse(class.revision));
        let new = changes
            .new
            .into_iter()
            .enumerate()
            .map(|(index, class)| Preload {
                class: class.clone(),
                team: class.settings.team(),
                compile: index < COMPILED_MAX,
            });
        self.pending.splice(..0, new);
    }

    /// Takes the first pending preload that may start now.
    fn start_next(&mut self) -> Option<Preload> {
        if self.running.len() >= RUNNING_MAX {
            return None;
        }
        let index = self.pending.iter().position(|preload| {
            let of_team = self.running.iter().filter(|team| **team == preload.team);
            of_team.count() < TEAM_RUNNING_MAX
        })?;
        let preload = self.pending.remove(index);
        self.running.push(preload.team);
        Some(preload)
    }

    /// Records the end of a preload from [`Self::start_next`].
    fn finish(&mut self, preload: Preload, is_complete: bool) {
        if let Some(index) = self.running.iter().position(|team| *team == preload.team) {
            self.running.swap_remove(index);
        }
        if !is_complete && preload.is_current(&self.known) {
            self.failed.push(preload);
        }
    }

    fn retry_failed(&mut self) {
        self.pending.append(&mut self.failed);
    }
}

fn digests(classes: &[&Arc<Class>]) -> impl Iterator<Item = Digest> {
    let variants = classes.iter().flat_map(|class| class.variants());
    variants.filter_map(|variant| Digest::from_bytes(&variant.digest).ok())
}

/// Preloads classes whenever the catalog changes. Returns when the catalog closes.
pub(crate) async fn run(odgm: Arc<Odgm>, classes: Arc<ClassRegistry>, runtime: Runtime) {
    let mut views = odgm.catalog().watch();
    let mut state = PreloadState::default();
    let mut attempts = FuturesUnordered::new();
    let mut retries = interval(RETRY_INTERVAL);
    retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
    views.mark_changed();
    loop {
        let starts_max = tokio::select! {
            changed = views.changed() => {
                if changed.is_err() {
                    return;
                }
                let view = views.borrow_and_update().clone();
                state.update(&view.classes);
                runtime.set_deployed(state.uses.keys().copied().collect());
                RUNNING_MAX
            }
            Some((preload, is_complete)) = attempts.next() => {
                state.finish(preload, is_complete);
                1 // It has freed one place. The search for a second one would pass over all pending preloads.
            }
            _ = retries.tick(), if !state.failed.is_empty() => {
                state.retry_failed();
                RUNNING_MAX
            }
        };
        for preload in std::iter::from_fn(|| state.start_next()).take(starts_max) {
            attempts.push(preload.attempt(&classes));
        }
        yield_now().await; // thousands of preloads can end without a wait
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::ClassSettings;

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
        assert_eq!(state.uses.len(), 2);
        classes.remove("C2");
        state.update(&classes);
        assert!(state.uses.keys().eq([&Digest::of(b"one")]));
    }

    fn start_all(state: &mut PreloadState) -> Vec<Preload> {
        std::iter::from_fn(|| state.start_next()).collect()
    }

    #[test]
    fn running_preloads_of_a_team_do_not_delay_other_teams() {
        let mut classes = ClassList::default();
        let mut state = PreloadState::default();
        let teams = RUNNING_MAX / TEAM_RUNNING_MAX;
        for team in 0..=teams {
            for number in 0..=TEAM_RUNNING_MAX {
                classes.put(Arc::new(Class {
                    name: format!("T{team}C{number}"),
                    settings: ClassSettings::of_team(&format!("T{team}*")),
                    ..Class::default()
                }));
            }
            state.update(&classes);
            let expected = if team < teams { TEAM_RUNNING_MAX } else { 0 };
            assert_eq!(start_all(&mut state).len(), expected, "team {team}");
        }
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
        assert!(state.running.is_empty());
        assert!(state.start_next().is_none());
        state.retry_failed();
        let retried = start_all(&mut state);
        assert_eq!(retried.len(), 1);
        assert_eq!(retried[0].class.name, "Kept");
    }
}
