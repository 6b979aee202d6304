//! Holds: a turn that calls others is finished whatever happens to its run, its client or its host.
//!
//! Before the first effect leaves a turn, [`turn_hold`] commits an entry that holds the object for this turn, with the
//! inputs that the turn was given so far (`oprc_odgm::HoldChange`). The turn's own commit ends the hold. If the run is
//! lost in between, [`recovery`] runs the turn again from the [`held_call`]: on the same state, with the same code and the
//! same inputs. Its calls have the same ids, so the callees' stored outcomes answer them.
//!
//! A turn that cannot be finished is given up ([`given_up_turn`]), or waits for an operator, if its class wants that
//! ([`operator_actions`]). A turn that is given up leaves a [`dead_letter`] with its effects ([`held_effects`]).
//!
//! Two turns may each wait for the other's object. [`deadlock_prevention`] decides which of them gives way. It then waits
//! for the [`busy_object`], which its leader may reserve ([`reservation`]).

pub(crate) mod lock_record;
pub(crate) mod operator_actions;
pub(crate) mod recovery;
mod recovery_queue;
pub(crate) mod registry;
pub(crate) mod reservation;
pub(crate) mod state_machine;
