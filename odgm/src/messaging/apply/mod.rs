//! Durable messages: what commits, deliveries and the passing of time do to the messages of a partition.
//!
//! The path of a message:
//! 1. The sender's commit [sends](send) it: into the [`outbox`] for the receiver's partition, or into the
//!    [`timers`] of the sender's partition if it is not due yet.
//! 2. [`crate::messaging::relay`] delivers the outbox, and repeats deliveries until they succeed. The receiver's
//!    partition accepts each message exactly once.
//! 3. Accepted messages wait in [`delivery_queues`], one for each pair of sender and receiver. The first
//!    message of each queue is ready, and runs as a turn.
//! 4. The turn's commit [settles](settlement) the message in the same log entry.
//!
//! A client's asynchronous call begins at step 3, and so does the run of a schedule. Tasks and [`workflows`] are *jobs*: messages
//! that take long, and that the [`job_index`] finds by name. A sender can ask for [`replies`].

mod apply_command;
#[cfg(test)]
mod async_invocation_tests;
mod commands;
mod dead_letters;
mod delivery_queues;
mod field_expiry;
#[cfg(test)]
mod fuzz_tests;
mod invocation_index;
mod job_index;
mod job_records;
#[cfg(test)]
mod job_tests;
mod message;
pub(crate) mod message_keys;
mod object_expiry;
mod outbox;
mod records;
#[cfg(test)]
mod recovery_tests;
mod replies;
mod schedules;
mod send;
mod settlement;
#[cfg(test)]
mod simulation_tests;
#[cfg(test)]
mod test_partition;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod timer_tests;
mod timers;
mod transaction;
mod workflows;

pub(crate) use self::apply_command::apply_command;
pub(crate) use self::commands::{
    AcceptMessages, EnqueueInvocation, FireTimers, MessageCommand, MessageOperation, MessageReply,
    PurgeQueues, RunSchedule, TrimOutbox,
};
pub use self::commands::{ChangeDeadLetters, DeadLetterAction, EnqueueResult};
pub(crate) use self::dead_letters::add_released;
pub(crate) use self::delivery_queues::is_ready;
pub use self::field_expiry::field_timer;
pub(crate) use self::invocation_index::mark_cancelled;
pub use self::job_records::{
    JobAddress, JournalEntry, JournalEvent, StepEnd, StepStart, Suspension, step_task_key,
};
pub use self::message::{
    AsyncInvocation, Message, MessageEffects, MessageKind, OutgoingMessage, ReadyKey, ReleasedCall,
    ReplyAddress, SettleAction, SettleMessage, shortened_problem,
};
pub use self::object_expiry::EXPIRY_TIMER;
pub use self::records::{
    DeadLetterKey, DeadLetterRecord, InvocationFailure, JobRecord, TimerTotals,
};
pub(crate) use self::records::{
    InvocationRecord, OutboxRecord, QueueRecord, ReadyRecord, TimerNameRecord, TimerRecord,
};
pub(crate) use self::schedules::purge as purge_schedules;
pub(crate) use self::send::{cancel_all, send};
pub(crate) use self::settlement::{reads_message, settle, settle_purged};
pub(crate) use self::timers::{
    cancel as cancel_timer, has_timer, purge as purge_timers, send_parked as send_parked_timers,
};
pub(crate) use self::transaction::{MessageStore, MessageTransaction, Record, Records, Wakeups};
pub use self::workflows::NEVER_MS;
