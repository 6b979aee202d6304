//! The timers of an object, and the schedules that call it, as items of work.

use oprc_odgm::{NamedTimer, PageRange};
use oprc_types::catalog::{Class, Schedule};
use oprc_types::error::Problem;
use oprc_types::id::ObjectId;
use oprc_types::schedules::Timetable;
use oprc_types::wire::{Work, WorkKind, WorkState};

use super::item::{Batch, Item, Record, Selection, batch, invalid_cursor, party};

/// Reads the timers that an object has set, ordered by name.
pub(super) fn read(
    selection: &Selection<'_>,
    object: &ObjectId,
    range: PageRange<'_>,
) -> Result<Batch, Problem> {
    let after = str::from_utf8(range.after).map_err(|_| invalid_cursor())?;
    let messages = selection.partition.messages();
    let (timers, more) = messages.timers(
        selection.class,
        object.as_str(),
        after,
        range.items,
        range.bytes,
    )?;
    let timers = timers
        .into_iter()
        .map(|timer| (timer.name.clone().into_bytes(), timer));
    batch(timers, more, |_, timer| {
        let NamedTimer {
            name,
            due_ms,
            message,
        } = timer;
        let work = Work {
            receiver: Some(party(&message.class, &message.object)),
            since_ms: Some(message.sent_ms),
            ..describe(object, name, message.method, due_ms)
        };
        Ok(Some(Item::new(work, Record::Timer)))
    })
}

/// Reads the next call of each schedule that calls an object, ordered by name.
pub(super) fn schedules(
    selection: &Selection<'_>,
    object: &ObjectId,
    range: PageRange<'_>,
) -> Result<Batch, Problem> {
    let catalog = selection.turns.locator.catalog();
    let now_ms = selection.partition.now_ms();
    let class = catalog.class(selection.name.as_str());
    let mut calls = class.map_or_else(Vec::new, |class| scheduled_calls(class, object, now_ms));
    calls.retain(|call| call.id.as_bytes() > range.after);
    calls.sort_by(|one, other| one.id.cmp(&other.id));

    let calls = calls
        .into_iter()
        .map(|call| (call.id.clone().into_bytes(), call));
    batch(calls, false, |_, call| {
        Ok(Some(Item::new(call, Record::ReadOnly)))
    })
}

fn scheduled_calls(class: &Class, object: &ObjectId, now_ms: u64) -> Vec<Work> {
    let schedules = class.settings.schedules.iter();
    let here = schedules.filter(|schedule| schedule.object.as_deref() == Some(object.as_str()));
    let next_call = |schedule: &Schedule| {
        let due_ms = Timetable::of(schedule).ok()?.next_after(now_ms)?;
        Some(Work {
            receiver: Some(party(&class.name, object.as_str())),
            ..describe(object, schedule.label(), schedule.method.clone(), due_ms)
        })
    };
    here.filter_map(next_call).collect()
}

fn describe(object: &ObjectId, name: String, method: String, due_ms: u64) -> Work {
    Work {
        id: name,
        kind: WorkKind::Timer as i32,
        state: WorkState::Waiting as i32,
        object: Some(object.to_string()),
        method: Some(method),
        due_ms: Some(due_ms),
        ..Work::default()
    }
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
        let object = ObjectId::parse("o").unwrap();
        let expected = Work {
            receiver: Some(party("C", "o")),
            ..describe(&object, "schedule:a".into(), "m".into(), 1_200_000)
        };
        assert_eq!(scheduled_calls(&class, &object, 600_000), [expected]);
    }
}
