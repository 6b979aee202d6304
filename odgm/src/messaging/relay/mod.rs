//! Delivers messages from partition to partition.
//!
//! The leader of each partition runs a [`outbox`] for its outboxes, and [`timers`] and [`schedules`] for the
//! messages that it sends later. Deliveries are repeated until they succeed. The receiving partition accepts each message once and in order, see
//! [`crate::messaging`].

mod accept_delivery;
mod leader_tasks;
mod outbox;
mod schedules;
mod timers;

pub(crate) use self::accept_delivery::accept_delivery;
pub(crate) use self::leader_tasks::while_leading;
pub(crate) use self::outbox::{RelayContext, relay_messages};
pub(crate) use self::schedules::{has_due_schedule, run_schedules};
pub(crate) use self::timers::fire_timers;
