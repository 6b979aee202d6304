//! Turns that call other objects: durable turns with their locks, and atomic methods.

mod atomic_crashes;
mod atomic_methods;
mod bank;
mod deadlock_prevention;
mod deterministic_replay;
mod durable_turns;
mod keyed_functions;
pub(crate) mod nested_call_crashes;
mod nested_calls;
mod object_lock_effects;
pub(crate) mod object_locks;
mod object_locks_under_load;
mod replayed_queries;
