//! The work of a class as operators see it.
//!
//! Each source turns one kind of record into items. A scan reads the sources that a filter can
//! match. A listing returns the items of a scan, and a verb changes them, so both select alike.

mod calls;
mod item;
mod jobs;
mod messages;
mod scan;
mod timers;
mod verbs;

pub(crate) use self::scan::list;
pub(crate) use self::verbs::change;
