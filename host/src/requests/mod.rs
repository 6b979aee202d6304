//! Requests for classes and objects, as they come over the mesh: checked here, then run by [`crate::turn`] or read from a
//! snapshot.

pub(crate) mod administration;
pub(crate) mod atomic_transactions;
pub(crate) mod call_listings;
pub(crate) mod class_config;
pub(crate) mod class_http;
pub(crate) mod held_turns;
pub(crate) mod invoke;
pub(crate) mod query_objects;
pub(crate) mod read_object;
mod remove_class;
pub(crate) mod response_streams;
pub(crate) mod timers;
pub(crate) mod uploads;
pub(crate) mod withdraw_call;
pub(crate) mod write_object;
