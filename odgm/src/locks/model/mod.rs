//! A model of hosts that run turns which call each other, above the real `apply`.
//!
//! The hosts follow the rules of `docs/internals/durable-turns.md`. A test chooses the order of
//! events: which call runs next, which message is late, which run is lost. [`World::step`] fails as
//! soon as something happens that the rules exclude.

mod events;
mod guest;
mod partition;
mod run;
mod world;

pub(super) use self::events::{ClientCall, Event, Faults, Rule};
pub(super) use self::guest::{ACCOUNTS, BOTH, CHAIN, CHOICE, CLIENT_METHODS, DIRECT};
pub(super) use self::world::World;
