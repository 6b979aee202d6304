//! Finishes the [durable turns](crate::durable) whose run was lost.
//!
//! [`replays`] runs such a turn again: on the same state, with the same code and the same inputs.
//! Its calls have the same ids, so the callees' stored outcomes answer them. A lock that belongs to
//! a transaction is passed to [`crate::atomic::recovery`].
//!
//! A turn that cannot be finished is given up with a dead letter, or waits for [`operator_actions`]
//! if its class wants that.

pub(crate) mod operator_actions;
mod replays;

pub(crate) use replays::{StoredTurn, run};
