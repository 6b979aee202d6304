//! Runs the messages that partitions have accepted, each as a turn, a read-only method, a function
//! or one of the [`tasks`].
//!
//! On each partition's leader, [`delivery_loop`] takes the first message of each queue, within
//! bounds, and [`delivery`] runs it. Waiting messages stay in the database; memory holds only the
//! keys of those that run.

pub(crate) mod delivery;
pub(crate) mod delivery_loop;
mod delivery_tasks;
mod delivery_window;
pub(crate) mod external_work;
pub(crate) mod lifetimes;
mod lost_runs;
mod object_deletion;
mod object_expiry;
pub(crate) mod purged_receivers;
mod tasks;
