//! The schedules of one partition with their next times.
//!
//! A change of the catalog affects only the classes with a new revision, so the others keep their timetables and times. Classes
//! with due schedules take turns, so a class with many of them does not delay the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_types::catalog::{Class, ClassList, Schedule};
use oprc_types::schedules::Timetable;

/// Schedules of a partition that are decided at the same time. Each has an entry of its own in the log.
const CONCURRENT_MAX: usize = 8;
/// Pause after a failure, and while too many runs wait. It doubles with each further attempt.
const RETRY_MS_MIN: u64 = 1_000;
const RETRY_MS_MAX: u64 = 16_000;

/// The schedules that a partition runs.
#[derive(Default)]
pub(super) struct ScheduleAgenda {
    /// By the numbers of the classes.
    classes: BTreeMap<u64, ClassSchedules>,
    /// The class that had the last turn.
    last_class: u64,
    /// The classes of the last update.
    known: ClassList,
}

/// The schedules of one revision of a class that the partition runs.
struct ClassSchedules {
    class: Arc<Class>,
    schedules: Vec<PlannedSchedule>,
}

/// A schedule, and when it needs the next decision.
pub(super) struct PlannedSchedule {
    /// Its position in the settings of the class.
    pub(super) position: usize,
    /// `None` until the first decision.
    pub(super) timetable: Option<Timetable>,
    /// `None` if it has no further time.
    due_ms: Option<u64>,
    /// The pause before `due_ms` if the last attempt has failed; otherwise 0.
    retry_ms: u64,
}

impl ScheduleAgenda {
    /// Takes over the classes of the catalog. `is_here` says whether the partition runs a schedule. The answer cannot change
    /// within a revision, because partitions keep their slots.
    pub(super) fn update(
        &mut self,
        classes: &ClassList,
        is_here: impl Fn(&Class, &Schedule) -> bool,
    ) {
        let known = std::mem::replace(&mut self.known, classes.clone());
        let changes = classes.changes_since(&known);
        let old = changes.old.iter();
        let mut before: BTreeMap<_, _> = old
            .filter_map(|class| self.classes.remove_entry(&class.id))
            .collect();
        for class in changes.new {
            if class.settings.schedules.is_empty() {
                continue;
            }
            let schedules = match before.remove(&class.id) {
                Some(known) if known.class.revision == class.revision => known.schedules,
                _ => plan(class, &is_here),
            };
            let planned = ClassSchedules {
                class: class.clone(),
                schedules,
            };
            self.classes.insert(class.id, planned);
        }
    }

    /// The next schedules to decide, at most one of each class. Each comes with its class.
    pub(super) fn next_due(&mut self, now_ms: u64) -> Vec<(&Class, &mut PlannedSchedule)> {
        let has_due =
            |class: &ClassSchedules| class.schedules.iter().any(|planned| planned.is_due(now_ms));
        let later = self.classes.range(self.last_class + 1..);
        let due = later
            .chain(self.classes.range(..=self.last_class))
            .filter(|(_, class)| has_due(class));
        let chosen: Vec<u64> = due.map(|(id, _)| *id).take(CONCURRENT_MAX).collect();
        self.last_class = chosen.last().copied().unwrap_or(self.last_class);
        let mut next = Vec::new();
        for (id, class) in &mut self.classes {
            if chosen.contains(id) {
                let due = class
                    .schedules
                    .iter_mut()
                    .filter(|planned| planned.is_due(now_ms));
                let first = due.min_by_key(|planned| planned.due_ms);
                next.extend(first.map(|planned| (&*class.class, planned)));
            }
        }
        next
    }

    /// When the next schedule is due. `None` if none has a further time.
    pub(super) fn next_ms(&self) -> Option<u64> {
        let schedules = self.classes.values().flat_map(|class| &class.schedules);
        schedules.filter_map(|planned| planned.due_ms).min()
    }
}

/// The schedules of a class that the partition runs. All are due, because their times are not known yet.
fn plan(class: &Class, is_here: impl Fn(&Class, &Schedule) -> bool) -> Vec<PlannedSchedule> {
    let started = class
        .settings
        .schedules
        .iter()
        .take(class.schedule_starts_ms.len());
    let here = started
        .enumerate()
        .filter(|(_, schedule)| is_here(class, schedule));
    here.map(|(position, _)| PlannedSchedule {
        position,
        timetable: None,
        due_ms: Some(0),
        retry_ms: 0,
    })
    .collect()
}

impl PlannedSchedule {
    /// Sets the time of the next decision. `None` if there is none.
    pub(super) fn wait_until(&mut self, due_ms: Option<u64>) {
        self.due_ms = due_ms;
        self.retry_ms = 0;
    }

    /// Records that a decision has had no effect.
    pub(super) fn retry_later(&mut self, now_ms: u64) {
        self.retry_ms = (2 * self.retry_ms).clamp(RETRY_MS_MIN, RETRY_MS_MAX);
        self.due_ms = Some(now_ms + self.retry_ms);
    }

    fn is_due(&self, now_ms: u64) -> bool {
        self.due_ms.is_some_and(|due_ms| {
            let was_clock_set_back = self.retry_ms > 0 && now_ms + self.retry_ms < due_ms;
            due_ms <= now_ms || was_clock_set_back
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use oprc_types::catalog::ClassSettings;

    use super::*;

    fn class(id: usize, revision: u64, schedules: usize) -> Class {
        let settings = ClassSettings {
            schedules: vec![Schedule::default(); schedules],
            ..ClassSettings::default()
        };
        Class {
            id: id as u64,
            name: format!("C{id}"),
            revision,
            settings,
            schedule_starts_ms: vec![0; schedules],
            ..Class::default()
        }
    }

    /// Decides the next schedules. Returns the numbers of their classes.
    fn decide(agenda: &mut ScheduleAgenda) -> Vec<u64> {
        let wait = |(class, planned): (&Class, &mut PlannedSchedule)| {
            planned.wait_until(Some(60_000));
            class.id
        };
        agenda.next_due(0).into_iter().map(wait).collect()
    }

    #[test]
    fn change_of_the_catalog_affects_only_the_changed_class() {
        let located = Cell::new(0);
        let is_here = |_: &Class, _: &Schedule| {
            located.set(located.get() + 1);
            true
        };
        let mut agenda = ScheduleAgenda::default();
        agenda.update(&[class(1, 1, 1), class(2, 1, 1)].into(), is_here);
        assert_eq!((located.take(), decide(&mut agenda)), (2, vec![1, 2]));
        agenda.update(
            &[class(3, 1, 0), class(1, 1, 1), class(2, 2, 1)].into(),
            is_here,
        );
        assert_eq!((located.take(), decide(&mut agenda)), (1, vec![2]));
        assert_eq!(agenda.next_ms(), Some(60_000));
        agenda.update(&ClassList::default(), is_here);
        assert_eq!(agenda.next_ms(), None);
    }

    #[test]
    fn classes_take_turns_with_a_limited_number_of_decisions() {
        let classes = |revision| {
            (1..=CONCURRENT_MAX + 1)
                .map(|id| class(id, revision, 32))
                .collect::<ClassList>()
        };
        let mut agenda = ScheduleAgenda::default();
        agenda.update(&classes(1), |_, _| true);
        assert_eq!(decide(&mut agenda), [1, 2, 3, 4, 5, 6, 7, 8]);
        agenda.update(&classes(2), |_, _| true);
        assert_eq!(decide(&mut agenda), [1, 2, 3, 4, 5, 6, 7, 9]);
    }

    #[test]
    fn pause_between_attempts_grows_up_to_its_limit() {
        let mut planned = plan(&class(1, 1, 1), |_, _| true).remove(0);
        for pause_ms in [1_000, 2_000, 4_000, 8_000, RETRY_MS_MAX, RETRY_MS_MAX] {
            planned.retry_later(5);
            assert!(!planned.is_due(4 + pause_ms) && planned.is_due(5 + pause_ms));
            assert!(planned.is_due(4), "the clock was set back");
        }
    }
}
