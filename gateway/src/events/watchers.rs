//! The live methods that wait for commits in one hub, by their dependencies. They need no queue,
//! because any number of commits causes one further run.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::id::ClassName;
use oprc_types::read_set::Dependency;
use oprc_types::wire::{EventPage, ObjectAction};
use tokio::sync::Notify;

#[derive(Default)]
pub(super) struct Watchers(HashMap<Dependency, Vec<Arc<Notify>>>);

impl Watchers {
    pub(super) fn add(&mut self, dependency: &Dependency, signal: &Arc<Notify>) {
        let signals = self.0.entry(dependency.clone()).or_default();
        signals.push(signal.clone());
    }

    pub(super) fn remove(&mut self, dependency: &Dependency, signal: &Arc<Notify>) {
        let Some(signals) = self.0.get_mut(dependency) else {
            return;
        };
        signals.retain(|other| !Arc::ptr_eq(other, signal));
        if signals.is_empty() {
            self.0.remove(dependency);
        }
    }

    /// Wakes the watchers that these events touch. `path` is the field whose values they have, if
    /// the hub is for one.
    pub(super) fn deliver(&self, class: &ClassName, path: Option<&str>, page: &EventPage) {
        if self.0.is_empty() {
            return;
        }
        if page.gap.is_some() {
            return self.wake_all();
        }

        for event in &page.items {
            match path.zip(event.values.as_ref()) {
                None => self.wake(&Dependency::of_event(class, event)),
                Some(_) if event.action() == ObjectAction::None => {}
                Some((_, values)) if !values.omitted.is_empty() => return self.wake_all(),
                Some((path, values)) => {
                    for field in &values.fields {
                        self.wake(&Dependency::of_value(class, path, &field.value));
                    }
                }
            }
        }
    }

    fn wake(&self, touched: &[Dependency]) {
        for signal in touched.iter().filter_map(|key| self.0.get(key)).flatten() {
            signal.notify_one();
        }
    }

    pub(super) fn wake_all(&self) {
        for signal in self.0.values().flatten() {
            signal.notify_one();
        }
    }
}
