//! Lists and cancels the timers of an object. The listing includes the schedules that call the
//! object.

use oprc_odgm::NamedTimer;
use oprc_types::catalog::{Class, Schedule};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{FieldKey, ObjectId};
use oprc_types::limits::PAGE_BYTES_MAX;
use oprc_types::schedules::Timetable;
use oprc_types::wire::{CancelTimer, Consistency, Empty, ListTimers, Timer, TimerPage};
use tokio::time::Instant;

use super::checks::{known_class, page_limit};
use crate::executor::TurnExecutor;

/// Lists a page of an object's timers, and of the schedules that call it.
///
/// # Errors
/// `invalid` for a name or page size; `not-found` for the class; `not-leader`, `no-quorum`.
pub(crate) async fn list(
    turns: &TurnExecutor,
    list: &ListTimers,
    deadline: Instant,
) -> Result<TimerPage, Problem> {
    let object = ObjectId::parse(&list.object)?;
    let limit = page_limit(list.limit)?;
    let class = known_class(turns, &list.class, list.revision, deadline).await?;
    let location = turns.locator.locate(&class, &object)?;
    let partition = &location.partition;
    partition.confirm_leadership(Consistency::Lease).await?;
    let (timers, more) = partition.messages().timers(
        location.class,
        object.as_str(),
        &list.after,
        limit,
        PAGE_BYTES_MAX,
    )?;
    let catalog = turns.locator.catalog();
    let mut scheduled = catalog
        .class(class.as_str())
        .map_or_else(Vec::new, |class| {
            scheduled_calls(class, &object, location.partition.now_ms())
        });
    scheduled.retain(|timer| timer.name > list.after);
    let items = timers.into_iter().map(timer).collect();
    Ok(with_schedules(TimerPage { items, more }, scheduled, limit))
}

/// Adds the calls of schedules to a page of stored timers.
fn with_schedules(mut page: TimerPage, mut scheduled: Vec<Timer>, limit: usize) -> TimerPage {
    // The next page begins after the last item, so no item may follow a timer that was not read.
    if let Some(last) = page.items.last().filter(|_| page.more) {
        scheduled.retain(|timer| timer.name < last.name);
    }
    page.items.extend(scheduled);
    page.items.sort_by(|a, b| a.name.cmp(&b.name));
    page.more |= page.items.len() > limit;
    page.items.truncate(limit);
    page
}

/// The next call of each schedule that calls this object.
fn scheduled_calls(class: &Class, object: &ObjectId, now_ms: u64) -> Vec<Timer> {
    let schedules = class.settings.schedules.iter();
    let here = schedules.filter(|schedule| schedule.object.as_deref() == Some(object.as_str()));
    let next_call = |schedule: &Schedule| {
        Some(Timer {
            name: schedule.label(),
            due_ms: Timetable::of(schedule).ok()?.next_after(now_ms)?,
            class: class.name.clone(),
            object: object.as_str().to_owned(),
            method: schedule.method.clone(),
        })
    };
    here.filter_map(next_call).collect()
}

fn timer(timer: NamedTimer) -> Timer {
    Timer {
        name: timer.name,
        due_ms: timer.due_ms,
        class: timer.message.class,
        object: timer.message.object,
        method: timer.message.method,
    }
}

/// Cancels a timer of an object.
///
/// # Errors
/// `not-found` if the object has no timer of this name; `suspended` if the class is read-only;
/// `not-leader`, `no-quorum` or `unavailable`.
pub(crate) async fn cancel(
    turns: &TurnExecutor,
    request: &CancelTimer,
    deadline: Instant,
) -> Result<Empty, Problem> {
    let object = ObjectId::parse(&request.object)?;
    let name = FieldKey::parse(&request.name)?;
    let class = known_class(turns, &request.class, request.revision, deadline).await?;
    let location = turns.locator.locate(&class, &object)?;
    location.catalog().check_writable(&class)?;
    if location
        .partition
        .cancel_timer(location.class, &object, name.as_str())
        .await?
    {
        return Ok(Empty {});
    }
    let detail = format!("{class}/{object} has no timer {:?}", name.as_str());
    Err(Problem::not_run(Code::NotFound, detail))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::manifest::Manifest;

    use super::*;

    #[test]
    fn schedules_of_an_object_have_their_next_time() {
        let schedule = |name: &str, call: &str| {
            format!("[[class.schedule]]\nname = \"{name}\"\ncron = \"*/10 * * * *\"\n{call}\n")
        };
        let manifest = schedule("a", "method = \"m\"\nobject = \"o\"")
            + &schedule("b", "method = \"m\"")
            + &schedule("c", "function = \"o\"");
        let settings = Manifest::parse(&manifest).unwrap().settings;
        let class = Class {
            name: "C".into(),
            settings,
            ..Class::default()
        };
        let calls = scheduled_calls(&class, &ObjectId::parse("o").unwrap(), 600_000);
        let expected = Timer {
            name: "schedule:a".into(),
            due_ms: 1_200_000,
            class: "C".into(),
            object: "o".into(),
            method: "m".into(),
        };
        assert_eq!(calls, [expected]);
    }

    #[test]
    fn page_that_ends_early_has_no_schedule_after_its_last_timer() {
        let named = |name: &str| Timer {
            name: name.into(),
            ..Timer::default()
        };
        let page = |more, limit| {
            let items = vec![named("b")];
            let page = with_schedules(
                TimerPage { items, more },
                vec![named("a"), named("c")],
                limit,
            );
            let listed: String = page.items.into_iter().map(|timer| timer.name).collect();
            (listed, page.more)
        };
        assert_eq!(page(true, 3), ("ab".into(), true));
        assert_eq!(page(false, 3), ("abc".into(), false));
        assert_eq!(page(false, 2), ("ab".into(), true));
    }
}
