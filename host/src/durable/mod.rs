//! Durable turns: a turn that calls others is finished whatever happens to its run, its client or
//! its host.
//!
//! Before its first effect, a turn locks its object ([`state_machine`]). The grid stores the lock
//! (`oprc_odgm::LockChange`) with a [`lock_record`], which says how to replay the turn. If the run
//! is lost before its commit, the [`registry`] lists the turn until [`crate::recovery`] has
//! finished it. The [`recovery_queue`] limits how many such turns a class can have.
//!
//! Two turns may each wait for the other's object. [`crate::mailbox::wait_die`] decides which of
//! them aborts, and [`crate::executor::reservation`] when it is retried.

pub(crate) mod lock_record;
pub(crate) mod recovery_queue;
pub(crate) mod registry;
pub(crate) mod state_machine;
