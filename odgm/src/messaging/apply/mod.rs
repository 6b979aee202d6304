//! What commits, deliveries and the passing of time do to the messages of a partition. All of it is
//! a function of the log.

mod apply_command;
#[cfg(test)]
mod async_invocation_tests;
mod backoff;
mod connections;
mod dead_letters;
mod deletion;
mod delivery_queues;
mod ended_workflows;
#[cfg(test)]
mod fuzz_tests;
mod handover;
mod invocation_index;
mod job_index;
#[cfg(test)]
mod job_tests;
mod journal;
mod outbox;
#[cfg(test)]
mod recovery_tests;
mod replies;
mod schedules;
mod send;
mod settlement;
#[cfg(test)]
mod simulation_tests;
#[cfg(test)]
mod stopped_work_tests;
mod task_groups;
#[cfg(test)]
mod test_partition;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod timer_tests;
mod timers;
mod transaction;
#[cfg(test)]
mod workflow_tests;
mod workflows;

pub(crate) use self::apply_command::apply_command;
pub use self::backoff::NEVER_MS;
pub(crate) use self::connections::change_connections;
pub(crate) use self::dead_letters::{add_released, erase as erase_dead_letters};
pub(crate) use self::deletion::{cancel_all, requested_erasure, store_erasure_time};
pub(crate) use self::delivery_queues::is_ready;
pub(crate) use self::invocation_index::mark_cancelled;
pub(crate) use self::outbox::{Arrivals, hold_departures, receive, release_departures};
pub(crate) use self::schedules::purge as purge_schedules;
#[cfg(test)]
pub(crate) use self::send::send;
pub(crate) use self::send::send_all;
pub(crate) use self::settlement::{settle, settle_purged};
pub(crate) use self::timers::{
    cancel as cancel_timer, has_timer, purge as purge_timers, send_parked as send_parked_timers,
};
pub(crate) use self::transaction::{MessageStore, MessageTransaction, Record, Records};
#[cfg(test)]
use crate::records::*;
