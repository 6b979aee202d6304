//! The host of a unit test: the objects of the crate's classes, in the memory of the test's thread.
//!
//! It runs the same code of the SDK as a server does, and follows the server's rules for turns,
//! calls, messages, timers and users. It leaves [`queries`] to the program `oprc`. What it cannot
//! imitate ends the test: see [`refuse`].

mod evaluator;
pub(crate) mod imports;
mod queries;
mod turns;
mod world;

pub(crate) use self::evaluator::program;
pub(crate) use self::turns::{advance, run_handler, run_on_object};
pub(crate) use self::world::{now, refuse, with};
