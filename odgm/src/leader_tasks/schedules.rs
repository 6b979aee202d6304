//! Runs the schedules of classes through the log.
//!
//! The leader of a schedule's partition decides about each of its times. The partition stores the
//! last one that was decided, so that another leader continues there.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oprc_types::Backoff;
use oprc_types::catalog::{CatalogView, Class, ClassList, Schedule};
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::limits::SCHEDULE_RUNS_WAITING_MAX;
use oprc_types::schedules::{ScheduleDecision, Timetable, decide};
use oprc_types::wire::PayloadForm;

use crate::catalog::SharedCatalog;
use crate::clock::Sleeper;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::partition::handle::Partition;
use crate::records::{Message, MessageOperation, RunSchedule};

/// Longest sleep before the clock is read again, because it may be corrected meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// Schedules of a partition that are decided at the same time.
const CONCURRENT_MAX: usize = 8;
/// The pauses after failures, and while too many runs wait.
const BACKOFF: Backoff = Backoff::from_millis(1_000, 16_000);

/// A schedule that the partition runs, and when it needs the next decision.
struct Planned {
    class: Arc<Class>,
    schedule: Schedule,
    timetable: Timetable,
    /// Earlier times do not count as missed, because the schedule did not exist.
    start_ms: u64,
    /// `u64::MAX` if it has no further time.
    due_ms: u64,
    /// The pause before `due_ms` if the last attempt has failed; otherwise 0.
    retry_ms: u64,
    backoff: Backoff,
}

/// Runs the schedules of a partition until the future is dropped. Run it only while this host leads
/// the partition.
pub(crate) async fn run_schedules(partition: &Partition, catalog: &SharedCatalog) {
    let mut views = catalog.watch();
    let mut sleeper = Sleeper::default();
    let mut known = ClassList::default();
    let mut agenda: Vec<Planned> = Vec::new();
    loop {
        // Only the classes that have changed are planned again.
        let view = views.borrow_and_update().clone();
        let changes = view.classes.changes_since(&known);
        agenda.retain(|planned| changes.old.iter().all(|old| old.id != planned.class.id));
        for class in changes.new {
            agenda.extend(plan(partition.id(), &view, class));
        }
        known = view.classes.clone();

        agenda.sort_by_key(|planned| planned.due_ms);
        let mut runs = Vec::new();
        let now_ms = partition.now_ms();
        for planned in &mut agenda {
            if runs.len() < CONCURRENT_MAX && planned.is_due(now_ms) {
                runs.push(planned.run(partition));
            }
        }
        join_all(runs).await;
        let next_ms = agenda.iter().map(|planned| planned.due_ms).min();
        let pause_ms = next_ms
            .unwrap_or(u64::MAX)
            .saturating_sub(partition.now_ms());
        let pause = Duration::from_millis(pause_ms).min(SLEEP_MAX);
        tokio::select! {
            biased;
            result = views.changed() => if result.is_err() { return },
            // A decision to wait needs no entry, so thousands of them would keep the thread.
            () = tokio::task::yield_now(), if pause.is_zero() => {}
            () = sleeper.sleep(pause), if !pause.is_zero() && next_ms.is_some() => {}
        }
    }
}

/// The schedules of a class that `partition` runs. All are due, because their next times are not
/// known yet.
fn plan(partition: PartitionId, view: &CatalogView, class: &Arc<Class>) -> Vec<Planned> {
    let mut planned = Vec::new();
    let schedules = &class.settings.schedules;
    for (schedule, &start_ms) in schedules.iter().zip(&class.schedule_starts_ms) {
        let owner = view.locate_schedule(class, schedule);
        if owner.is_none_or(|owner| owner.id != partition) {
            continue;
        }
        match Timetable::of(schedule) {
            Ok(timetable) => planned.push(Planned {
                class: class.clone(),
                schedule: schedule.clone(),
                timetable,
                start_ms,
                due_ms: 0,
                retry_ms: 0,
                backoff: BACKOFF,
            }),
            // A newer version of oprc can know more time zones.
            Err(error) => {
                tracing::warn!(class = %class.name, schedule = %schedule.name, %error, "this host cannot run a schedule");
            }
        }
    }
    planned
}

/// Whether a schedule of the partition has a time that is due and not decided.
pub(crate) fn has_due_schedule(
    partition: &Partition,
    view: &CatalogView,
) -> Result<bool, OdgmError> {
    let plan = |class| plan(partition.id(), view, class);
    for planned in view.classes.iter().flat_map(plan) {
        if !matches!(planned.decision(partition)?, ScheduleDecision::Wait(_)) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Planned {
    fn is_due(&self, now_ms: u64) -> bool {
        let was_clock_set_back = self.retry_ms > 0 && now_ms + self.retry_ms < self.due_ms;
        self.due_ms <= now_ms || was_clock_set_back
    }

    /// Records that a decision has had no effect.
    fn retry_later(&mut self, now_ms: u64) {
        self.retry_ms = self.backoff.next_delay().as_millis() as u64;
        self.due_ms = now_ms + self.retry_ms;
    }

    /// What to do about the times after the last decided one.
    fn decision(&self, partition: &Partition) -> Result<ScheduleDecision, OdgmError> {
        let key = keys::SCHEDULE.class(self.class.id).raw(&self.schedule.name);
        let decided_ms = partition.messages().number(&key)?.max(self.start_ms);
        let missed = self.schedule.missed();
        let now_ms = partition.now_ms();
        Ok(decide(&self.timetable, missed, decided_ms, now_ms))
    }

    /// Makes one decision, and plans the next one.
    async fn run(&mut self, partition: &Partition) {
        match self.propose(partition).await {
            Ok(next_ms) => {
                // A schedule that makes up for missed times goes behind the others that are due.
                self.due_ms = next_ms.unwrap_or(u64::MAX).max(partition.now_ms());
                self.retry_ms = 0;
                self.backoff.reset();
            }
            Err(problem) => {
                tracing::debug!(class = %self.class.name, schedule = %self.schedule.name, %problem, "a schedule is delayed");
                self.retry_later(partition.now_ms());
            }
        }
    }

    /// Decides about the next time if it is due. Returns the time of the next decision, if there is
    /// one.
    async fn propose(&self, partition: &Partition) -> Result<Option<u64>, Problem> {
        let (through_ms, message) = match self.decision(partition)? {
            ScheduleDecision::Wait(next_ms) => return Ok(next_ms),
            ScheduleDecision::Run(at_ms) => (at_ms, Some(message(&self.class, &self.schedule))),
            ScheduleDecision::Skip(at_ms) => (at_ms, None),
        };
        partition.check_class_space(self.class.id)?;
        let run = MessageOperation::RunSchedule(RunSchedule {
            class: self.class.id,
            name: self.schedule.name.clone(),
            through_ms,
            message,
            waiting_max: SCHEDULE_RUNS_WAITING_MAX,
        });
        if partition.change_messages(run).await? == 0 {
            return Err(Problem::new(Code::Overloaded, "too many runs wait"));
        }
        Ok(self.timetable.next_after(through_ms))
    }
}

/// The call that a schedule makes. The schedule takes the place of a sending object, so that its
/// runs are in order.
fn message(class: &Class, schedule: &Schedule) -> Message {
    Message {
        from_class: class.name.clone(),
        from_object: schedule.label(),
        class: class.name.clone(),
        object: schedule.object.clone().unwrap_or_default(),
        method: schedule.method.clone(),
        payload: schedule.arguments.clone().into(),
        class_number: Some(class.id),
        form: PayloadForm::Json as i32,
        ..Message::default()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn pause_between_attempts_grows_up_to_its_limit() {
        let schedule = Schedule {
            cron: "* * * * *".into(),
            timezone: "UTC".into(),
            ..Schedule::default()
        };
        let mut planned = Planned {
            class: Arc::default(),
            timetable: Timetable::of(&schedule).unwrap(),
            schedule,
            start_ms: 0,
            due_ms: 0,
            retry_ms: 0,
            backoff: BACKOFF,
        };
        for pause_ms in [1_000, 2_000, 4_000, 8_000, 16_000, 16_000] {
            planned.retry_later(5);
            assert!(!planned.is_due(4 + pause_ms) && planned.is_due(5 + pause_ms));
            assert!(planned.is_due(4), "the clock was set back");
        }
    }
}
