//! Takes a turn from its request to its reply. Start with [`turn_executor`].
//!
//! ```text
//! turn::request -> mailbox -> turn::snapshot -> guest -> run_outcome -> commit
//! ```
//!
//! A read-only method skips the mailbox and the commit, and also its run if [`memo`] has the
//! result. A call within an atomic method runs in [`participant`], and leaves the commit to its
//! transaction. A turn that had to abort for an older one is retried when [`reservation`] finds the
//! busy object free. An object with an earlier state version first gets its [`state_upgrade`].

mod connection_turn;
pub(crate) mod idle_upgrades;
pub(crate) mod keyed_functions;
mod memo;
pub(crate) mod output_starts;
pub(crate) mod participant;
mod precondition;
mod read_only;
pub(crate) mod reservation;
pub(crate) mod run_outcome;
mod running_functions;
pub(crate) mod state_upgrade;
mod step_failures;
mod turn_commit;
mod turn_executor;
pub(crate) mod unbound_calls;
pub(crate) mod workflow_turn;

pub(crate) use read_only::run_read_only;
pub(crate) use turn_executor::TurnExecutor;
