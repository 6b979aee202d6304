//! Calls, messages and timers, with the types of their methods.
//!
//! The macros generate a *stub* for each class: a struct with its methods, around a [`Target`].
//! Each of these methods encodes its arguments and passes them to the target, which calls an
//! object, sends a message, or begins a step.

mod answer;
mod arguments;
mod messages;
mod outcome;
mod remote;
mod target;

#[cfg(not(target_family = "wasm"))]
pub(crate) use self::answer::decode;
pub use self::answer::{Answer, CallError, Classify, NotResult, Probe, encode};
pub(crate) use self::arguments::is_optional;
pub use self::arguments::{Arguments, Payload};
pub use self::messages::{Due, Message, Timer, cancel_timer};
pub use self::outcome::{Failure, Outcome, Reply, reply};
pub use self::remote::{Checked, Remote};
pub use self::target::{Address, Callee, IsHelper, StartsWorkflows, Target};
