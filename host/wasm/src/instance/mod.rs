//! The state of one instance, and the run of a call in it.

pub(crate) mod event_loop;
pub(crate) mod event_order;
pub(crate) mod idle;
pub(crate) mod run;
pub(crate) mod stdio;
pub(crate) mod store_data;
mod trap;
