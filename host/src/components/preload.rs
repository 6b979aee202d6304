//! Fetches the components of the classes that a change of the catalog deploys, and loads the newest ones. So the first call after a
//! deployment does not wait for that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream;
use oprc_odgm::Odgm;
use oprc_types::catalog::{Class, ClassList};
use oprc_types::id::Digest;

use crate::components::class_registry::ClassRegistry;
use crate::wasm::Runtime;

/// Classes of one change or start whose components are compiled, and loaded if there is room. Further ones are only fetched.
const COMPILED_MAX: usize = 64;
/// Classes that are preloaded concurrently.
const CONCURRENT_CLASSES: usize = 4;
/// When a failed preload is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// What follows from the revisions of the catalog so far.
#[derive(Default)]
struct PreloadState {
    known: ClassList,
    /// How many of these classes and their canaries run each component.
    uses: BTreeMap<Digest, usize>,
    /// The preloads that have not succeeded yet, newest class first.
    pending: Vec<Preload>,
}

struct Preload {
    class: Arc<Class>,
    compile: bool,
}

impl Preload {
    /// Returns the preload if it has failed.
    async fn attempt(self, classes: &ClassRegistry) -> Option<Self> {
        let is_complete = classes.preload(&self.class, self.compile).await;
        (!is_complete).then_some(self)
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
        self.pending.retain(|Preload { class, .. }| {
            let current = classes.get(&class.name);
            current.is_some_and(|current| Arc::ptr_eq(current, class))
        });
        changes
            .new
            .sort_unstable_by_key(|class| std::cmp::Reverse(class.revision));
        let new = changes
            .new
            .into_iter()
            .enumerate()
            .map(|(index, class)| Preload {
                class: class.clone(),
                compile: index < COMPILED_MAX,
            });
        self.pending.splice(..0, new);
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
    loop {
        let view = views.borrow_and_update().clone();
        state.update(&view.classes);
        runtime.set_deployed(state.uses.keys().copied().collect());
        let pending = state.pending.drain(..);
        let attempts: Vec<_> = pending.map(|preload| preload.attempt(&classes)).collect();
        let failed = stream::iter(attempts).buffer_unordered(CONCURRENT_CLASSES);
        state.pending = failed.filter_map(std::future::ready).collect().await;
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_INTERVAL), if !state.pending.is_empty() => {}
        }
    }
}

#[cfg(test)]
mod tests {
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
}
