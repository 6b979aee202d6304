//! The background tasks of a partition, which run while this host leads it ([`supervisor`]).
//!
//! Each task finds its work in the replicated state, and changes that state only through the log.
//! So the next leader continues where this one has stopped.
//!
//! | task | work |
//! | --- | --- |
//! | [`relay`] | delivers the outboxes to other partitions, until each message is accepted |
//! | [`timers`], [`schedules`] | send the messages that are due |
//! | [`outcome_expiry`] | moves the clock of stored outcomes while no commit does |
//! | [`workflow_expiry`] | deletes ended workflows after their retention |
//! | [`index_builder`] | defines indexes, and adds the existing objects to them |
//! | [`purge`] | deletes the data of purged classes |

mod index_builder;
mod outcome_expiry;
mod purge;
mod relay;
mod schedules;
mod supervisor;
mod timers;
mod workflow_expiry;

pub(crate) use self::index_builder::maintain_indexes;
pub(crate) use self::outcome_expiry::expire_outcomes;
pub(crate) use self::purge::purge_classes;
pub(crate) use self::relay::{RelayContext, relay_messages};
pub(crate) use self::schedules::{has_due_schedule, run_schedules};
pub(crate) use self::supervisor::while_leading;
pub(crate) use self::timers::fire_timers;
pub(crate) use self::workflow_expiry::expire_workflows;
