//! Schedules of classes: their form in the manifest, the times of their cron expressions, and what
//! becomes of missed times.

mod cron_expression;
mod decision;
mod definition;
mod timetable;

pub use decision::{ScheduleDecision, decide};
pub(crate) use definition::{ScheduleTable, check_schedule_tables};
pub use timetable::Timetable;
