//! Decides whether the call of a client still runs, and predicts what it needs.
//!
//! Such a call waits for its object, for a processor and for memory, so a burst only takes longer.
//! If the queues of a class outgrow the patience of its clients, the class sheds the calls that
//! have waited for too long. Messages, tasks, replays and nested calls take no part in this: the
//! host repeats them if they find no permit.

mod client_call;
mod load_shedder;
mod method_profile;

pub(crate) use client_call::Arrivals;
pub use client_call::{ClientCall, ClientGuard};
pub(crate) use method_profile::MethodProfile;
