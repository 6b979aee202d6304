//! `GET /classes/{class}/logs`: the output of a class's guests.
//!
//! Each host keeps the newest lines of its guests in memory; the gateway merges them into one list
//! ([`recent`]) or streams them ([`follow`]). Reading logs requires the permission `deploy`,
//! because guests may print secrets or data of other callers.

mod call_output;
mod follow;
mod hosts;
pub(crate) mod line;
pub(crate) mod recent;

pub(crate) use self::call_output::add_output;
