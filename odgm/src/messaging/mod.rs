//! Durable messages, timers, schedules, tasks and workflows.
//!
//! The path of a message:
//! 1. The sender's commit [sends](send) it: into the outbox for the receiver's partition, or into
//!    the timers of the sender's partition if it is not due yet.
//! 2. `leader_tasks/relay.rs` delivers the outbox, and repeats deliveries until they succeed. The
//!    receiver's partition accepts each message exactly once. Within one Raft group, the sender's
//!    entry does this step itself.
//! 3. Accepted messages wait in delivery queues, one for each pair of sender and receiver. The
//!    first message of each queue is ready, and runs as a turn.
//! 4. The turn's commit [settles](settle) the message in the same log entry.
//!
//! A client's asynchronous call begins at step 3, and so does the run of a schedule. Tasks and
//! workflows are *jobs*: messages that take long, and that the job index finds by name. A sender
//! can ask for replies.
//!
//! `records/messaging` and [`keys`] define what is stored, [`apply`] changes it, and [`Messages`]
//! reads it. On the leader, `partition/messages.rs` proposes changes.

mod apply;
#[cfg(test)]
mod backlog_tests;
pub(crate) mod keys;
mod queue_depths;
mod reads;
mod stopped_work;

pub use self::apply::*;
pub(crate) use self::queue_depths::{QueueDepths, next_message_ages};
pub use self::reads::{Messages, NamedTimer, ReadyEntry, ReadyMessage};
