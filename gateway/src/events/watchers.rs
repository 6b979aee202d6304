//! The live methods that wait for commits in one hub, by their dependencies. They need no queue,
//! because any number of commits causes one further run.

use std::cell::LazyCell;
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use oprc_types::id::{ClassName, PartitionId};
use oprc_types::indexes::{IndexField, words};
use oprc_types::read_set::{Dependency, DependencyKind};
use oprc_types::scalar::Scalar;
use oprc_types::wire::{Event, EventPage, ObjectAction, Tag};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Says whether the outcome of one run may be out of date.
#[derive(Default)]
pub(super) struct Outdated {
    /// The version that the first such commit has given its object. `None` for any other cause.
    pub(super) cause: OnceLock<Option<Tag>>,
    pub(super) token: CancellationToken,
    /// The run has read something that was not watched, so `cause` may not be the first commit.
    pub(super) is_incomplete: AtomicBool,
}

impl Outdated {
    pub(super) fn set(&self, cause: Option<Tag>) {
        if self.cause.set(cause).is_ok() {
            self.token.cancel();
        }
    }
}

/// That of the newest run of a watch.
pub(super) type Signal = Mutex<Arc<Outdated>>;

/// The signals of each dependency, by their addresses.
type Signals = HashMap<Arc<Dependency>, HashMap<usize, Arc<Signal>>>;

#[derive(Default)]
pub(super) struct Watchers {
    /// Ranges and searches are under their object or path, because each must be compared with a
    /// commit. All other dependencies are under the empty text.
    groups: HashMap<String, Signals>,
    /// The last event of each partition that they have seen. It can be ahead of the hub's position.
    pub(super) positions: HashMap<PartitionId, u64>,
}

fn group_of(dependency: &Dependency) -> &str {
    match dependency.kind() {
        DependencyKind::Fields | DependencyKind::Values | DependencyKind::Words => {
            &dependency.subject
        }
        _ => "",
    }
}

impl Watchers {
    pub(super) fn add(&mut self, dependency: &Arc<Dependency>, signal: &Arc<Signal>) {
        let group = self.groups.entry(group_of(dependency).to_owned());
        let signals = group.or_default().entry(dependency.clone()).or_default();
        signals.insert(Arc::as_ptr(signal).addr(), signal.clone());
    }

    pub(super) fn remove(&mut self, dependency: &Dependency, signal: &Arc<Signal>) {
        let Some(group) = self.groups.get_mut(group_of(dependency)) else {
            return;
        };
        if let Some(signals) = group.get_mut(dependency) {
            signals.remove(&Arc::as_ptr(signal).addr());
            if signals.is_empty() {
                group.remove(dependency);
            }
        }
        if group.is_empty() {
            self.groups.remove(group_of(dependency));
        }
    }

    /// Wakes the watchers that the events of a page touch, unless they have seen those before.
    /// `path` is the field whose values the events have, if the hub is for one.
    pub(super) fn deliver(
        &mut self,
        class: &ClassName,
        path: Option<&str>,
        partition: PartitionId,
        page: &EventPage,
    ) {
        let position = self.positions.entry(partition).or_default();
        let seen = *position;
        if page.gap.is_some() {
            // After a restore, the numbers can also go back.
            *position = page.read_up_to;
            return self.wake_all();
        }
        *position = seen.max(page.read_up_to);
        if self.groups.is_empty() {
            return;
        }

        for event in page.items.iter().filter(|event| event.seq > seen) {
            match path.zip(event.values.as_ref()) {
                None => {
                    self.wake(&Dependency::of_event(class, event), event);
                    self.wake_ranges(&event.object, event, |range| range.has_change_of(event));
                }
                Some(_) if event.action() == ObjectAction::None => {}
                Some((_, values)) if !values.omitted.is_empty() => return self.wake_all(),
                Some((path, _)) if event.action() == ObjectAction::Delete => {
                    self.wake_for_lost_values(class, path, event);
                }
                Some((path, values)) => {
                    self.wake_for_lost_values(class, path, event);
                    let value = values.fields.first().map_or(&b"null"[..], |it| &it.value);
                    self.wake(&Dependency::of_value(class, path, value), event);
                    let pointer = IndexField::parse(path).pointer();
                    let text = LazyCell::new(|| Scalar::of_field(value, pointer));
                    let words = LazyCell::new(|| words::of_value(&text));
                    self.wake_ranges(path, event, |range| match range.kind() {
                        DependencyKind::Words => range.is_met_by(&text, &words),
                        _ => range.has_value(value),
                    });
                }
            }
        }
    }

    fn wake_for_lost_values(&self, class: &ClassName, path: &str, event: &Event) {
        match Dependency::of_lost_values(class, path, event) {
            Some(lost) => self.wake(&lost, event),
            None => self.wake_ranges("", event, |it| it.kind() == DependencyKind::HeldValue),
        }
    }

    fn wake(&self, touched: &[Dependency], event: &Event) {
        let Some(group) = self.groups.get("") else {
            return;
        };
        let signals = touched.iter().filter_map(|key| group.get(key));
        for signal in signals.flat_map(HashMap::values) {
            signal.lock().set(Some(event.tag));
        }
    }

    fn wake_ranges(&self, group: &str, event: &Event, is_touched: impl Fn(&Dependency) -> bool) {
        let ranges = self.groups.get(group).into_iter().flatten();
        let touched = ranges.filter(|(range, _)| is_touched(range));
        for signal in touched.flat_map(|(_, signals)| signals.values()) {
            signal.lock().set(Some(event.tag));
        }
    }

    pub(super) fn wake_all(&self) {
        let all = self.groups.values().flat_map(HashMap::values);
        for signal in all.flat_map(HashMap::values) {
            signal.lock().set(None);
        }
    }
}
