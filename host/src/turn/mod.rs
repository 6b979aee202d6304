//! Turns: a method, or a write of fields, that runs on one object and is committed as a whole or not at all.
//!
//! Start with [`executor`]. It takes a turn through these steps, each in a module of its name:
//!
//! ```text
//! request -> mailbox -> snapshot -> transaction -> run_outcome, write_set -> commit
//! ```
//!
//! Read-only methods and functions run guests in the same way ([`guest_run`]), without mailbox and commit.
//!
//! A turn touches the outside in [`transaction::external_access`]: nested calls, HTTP requests and reads of other objects.
//! Before the first effect that could not be undone, the turn locks its object and becomes [`durable`]. An [`atomic`] method
//! commits together with what it calls instead. [`output_gate`] says what must be certain before anything leaves a turn that
//! is not committed.

pub(crate) mod atomic;
pub(crate) mod commit;
mod commit_pipeline;
pub(crate) mod durable;
pub(crate) mod executor;
mod expiry_timer;
pub(crate) mod external_write;
pub(crate) mod guest_run;
pub(crate) mod idempotency;
pub(crate) mod mailbox;
pub(crate) mod object_location;
mod outgoing;
mod output_gate;
pub(crate) mod problems;
pub(crate) mod read_consistency;
pub(crate) mod replies;
pub(crate) mod request;
pub(crate) mod retry_policy;
mod run_outcome;
mod snapshot;
pub(crate) mod span_attributes;
mod standing_effects;
pub(crate) mod transaction;
mod triggers;
mod turn_queue;
mod wait_die;
mod write_set;

pub(crate) use executor::TurnExecutor;
