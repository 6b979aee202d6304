//! Live methods: read-only calls that the gateway repeats when what they have read changes. Nothing
//! is stored, and no instance exists between two runs.
//!
//! [`runs`] decides when to run. [`access_watch`] uses it to keep asking the `authorize` of an open
//! connection. See `docs/build/live-methods.md`.

mod access_watch;
mod runs;

pub(crate) use self::access_watch::AccessWatch;
pub(crate) use self::runs::{LiveCall, Outcome, Runs};
