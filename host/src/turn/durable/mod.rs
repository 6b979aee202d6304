//! Durable turns: a turn that calls others is finished whatever happens to its run, its client or its host.
//!
//! Before its first effect, a turn locks its object ([`state_machine`]). The grid stores the lock
//! (`oprc_odgm::LockChange`). If the run is lost before its commit, [`recovery`] replays the turn from its [`lock_record`]: on
//! the same state, with the same code and the same inputs. Its calls have the same ids, so the callees' stored outcomes answer them.
//!
//! A turn that cannot be finished is given up with a dead letter, or waits for [`operator_actions`] if its class wants that.
//!
//! Two turns may each wait for the other's object. [`super::wait_die`] decides which of them aborts, and [`reservation`] when it
//! is retried.

pub(crate) mod lock_record;
pub(crate) mod operator_actions;
pub(crate) mod recovery;
mod recovery_queue;
pub(crate) mod registry;
pub(crate) mod reservation;
pub(crate) mod state_machine;
