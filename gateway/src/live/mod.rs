//! Live methods: read-only calls that the gateway repeats when what they have read changes. Nothing
//! is stored, and no instance exists between two runs.
//!
//! [`runs`] decides when one call runs again, and each [`run`] knows how long its outcome holds. A
//! [`subscription`] takes the runs that it has in common with others from [`shared`], and checks
//! them against its own runs of `authorize`. [`access_watch`] keeps asking the `authorize` of an
//! open connection. Both hold a [`lease`], which ends without a commit. A [`patch`] is the
//! difference of two results. See `docs/build/live-methods.md`.

mod access_watch;
mod lease;
mod patch;
mod run;
mod runs;
mod shared;
mod subscription;

pub(crate) use self::access_watch::AccessWatch;
pub(crate) use self::patch::LiveResult;
pub(crate) use self::run::Validity;
pub(crate) use self::runs::LiveCall;
pub(crate) use self::shared::SharedRuns;
pub(crate) use self::subscription::{Subscription, Update};
