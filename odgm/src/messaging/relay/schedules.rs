//! Runs the schedules of classes through the log.
//!
//! The leader of a schedule's partition decides about each of its times. The partition stores the last one that
//! was decided, so that another leader continues there.

use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::{CatalogView, Class, Schedule};
use oprc_types::error::Problem;
use oprc_types::limits::SCHEDULE_RUNS_WAITING_MAX;
use oprc_types::schedules::{ScheduleDecision, Timetable, decide};
use oprc_types::wire::PayloadForm;

use super::schedule_agenda::{PlannedSchedule, ScheduleAgenda};
use crate::catalog::SharedCatalog;
use crate::cluster::clock::Sleeper;
use crate::error::OdgmError;
use crate::messaging::apply::{Message, MessageOperation, RunSchedule};
use crate::partition::handle::Partition;

/// Longest sleep before the clock is read again, because it may be corrected meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(30);

/// Runs the schedules of a partition until the future is dropped. Run it only while this host leads the partition.
pub(crate) async fn run_schedules(partition: &Partition, catalog: &SharedCatalog) {
    let mut views = catalog.watch();
    let mut sleeper = Sleeper::default();
    let mut agenda = ScheduleAgenda::default();
    loop {
        let view = views.borrow_and_update().clone();
        agenda.update(&view.classes, |class, schedule| {
            is_run_by(partition.group(), &view, class, schedule)
        });
        loop {
            let pause = run_due(partition, &mut agenda).await;
            tokio::select! {
                biased;
                changed = views.changed() => if changed.is_ok() { break } else { return },
                // A decision to wait needs no entry, so thousands of them would keep the thread.
                () = tokio::task::yield_now(), if pause == Some(Duration::ZERO) => {}
                () = sleeper.sleep(pause.unwrap_or(SLEEP_MAX)), if pause.is_some() => {}
            }
        }
    }
}

/// Decides about some of the schedules that are due. Returns the time until the next call; `None` if the partition has no
/// schedules.
async fn run_due(partition: &Partition, agenda: &mut ScheduleAgenda) -> Option<Duration> {
    let now_ms = partition.now_ms();
    let mut runs = Vec::new();
    for (class, planned) in agenda.next_due(now_ms) {
        runs.push(run_or_delay(partition, class, planned));
    }
    if !join_all(runs).await.is_empty() {
        return Some(Duration::ZERO);
    }
    Some(Duration::from_millis(agenda.next_ms()?.saturating_sub(now_ms)).min(SLEEP_MAX))
}

fn is_run_by(group: u64, view: &CatalogView, class: &Class, schedule: &Schedule) -> bool {
    view.locate_schedule(class, schedule)
        .is_some_and(|owner| owner.group == group)
}

/// The schedules that a partition runs, with their classes and the times from which they apply.
fn schedules_of(group: u64, view: &CatalogView) -> Vec<(&Class, &Schedule, u64)> {
    let mut schedules = Vec::new();
    for class in view.classes.iter() {
        for (schedule, start_ms) in class
            .settings
            .schedules
            .iter()
            .zip(&class.schedule_starts_ms)
        {
            if is_run_by(group, view, class, schedule) {
                schedules.push((&**class, schedule, *start_ms));
            }
        }
    }
    schedules
}

/// Whether a schedule of the partition has a time that is due and not decided.
///
/// # Errors
/// The database cannot be read.
pub(crate) fn has_due_schedule(
    partition: &Partition,
    view: &CatalogView,
) -> Result<bool, OdgmError> {
    for (class, schedule, start_ms) in schedules_of(partition.group(), view) {
        let Ok(timetable) = Timetable::of(schedule) else {
            continue;
        };
        let decided_ms = partition
            .state()
            .schedule_decided_ms(class.id, &schedule.name)?
            .max(start_ms);
        if timetable
            .next_after(decided_ms)
            .is_some_and(|next_ms| next_ms <= partition.now_ms())
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes one decision about a schedule, and plans the next one.
async fn run_or_delay(partition: &Partition, class: &Class, planned: &mut PlannedSchedule) {
    let schedule = &class.settings.schedules[planned.position];
    let start_ms = class.schedule_starts_ms[planned.position];
    let timetable = match planned
        .timetable
        .take()
        .map_or_else(|| Timetable::of(schedule), Ok)
    {
        Ok(timetable) => timetable,
        Err(error) => {
            // A newer version of oprc can know more time zones.
            tracing::warn!(class = %class.name, schedule = %schedule.name, %error, "this host cannot run a schedule");
            planned.wait_until(None);
            return;
        }
    };
    match run(partition, class, schedule, &timetable, start_ms).await {
        Ok(NextDecision::At(due_ms)) => planned.wait_until(due_ms),
        Ok(NextDecision::AfterPause) => planned.retry_later(partition.now_ms()),
        Err(problem) => {
            tracing::debug!(class = %class.name, schedule = %schedule.name, %problem, "a schedule is delayed");
            planned.retry_later(partition.now_ms());
        }
    }
    planned.timetable = Some(timetable);
}

/// When a schedule needs another decision.
enum NextDecision {
    /// At its next time; `None` if it has none.
    At(Option<u64>),
    /// The last one has had no effect, because too many runs wait.
    AfterPause,
}

/// Decides about the next time of a schedule if it is due.
async fn run(
    partition: &Partition,
    class: &Class,
    schedule: &Schedule,
    timetable: &Timetable,
    start_ms: u64,
) -> Result<NextDecision, Problem> {
    let decided_ms = partition
        .state()
        .schedule_decided_ms(class.id, &schedule.name)?
        .max(start_ms);
    let now_ms = partition.now_ms();
    let (through_ms, message) = match decide(timetable, schedule.missed(), decided_ms, now_ms) {
        ScheduleDecision::Wait(next_ms) => return Ok(NextDecision::At(next_ms)),
        ScheduleDecision::Run(through_ms) => {
            let mut message = message(class, schedule);
            message.class_number = Some(class.id);
            (through_ms, Some(message))
        }
        ScheduleDecision::Skip(through_ms) => (through_ms, None),
    };
    partition.check_class_space(class.id)?;
    let decision = RunSchedule {
        class: class.id,
        name: schedule.name.clone(),
        through_ms,
        message,
        waiting_max: SCHEDULE_RUNS_WAITING_MAX,
    };
    let changed = partition
        .change_messages(MessageOperation::RunSchedule(decision))
        .await?;
    Ok(if changed == 0 {
        NextDecision::AfterPause
    } else {
        NextDecision::At(timetable.next_after(through_ms))
    })
}

/// The call that a schedule makes. The schedule takes the place of a sending object, so that its runs are in order.
fn message(class: &Class, schedule: &Schedule) -> Message {
    Message {
        from_class: class.name.clone(),
        from_object: schedule.label(),
        class: class.name.clone(),
        object: schedule.object.clone().unwrap_or_default(),
        method: schedule.method.clone(),
        payload: schedule.arguments.clone().into(),
        form: PayloadForm::Json as i32,
        ..Message::default()
    }
}
