//! The connections of clients to objects. They are replicated state, which only [`turns`] change.
//!
//! | A connection is | by |
//! | --- | --- |
//! | added | the commit of `on_connect`, or a turn without a guest |
//! | kept | the reports of its gateway, which renew [`leases`] in memory and need no commit |
//! | removed | the commit of `on_close`, or a turn without a guest, when its gateway asks or its lease is over |
//! | removed without `on_close` | the commit that deletes its object |
//!
//! The gateway learns of each change from the object's events.

mod leases;
mod turns;

pub(crate) use leases::{Reports, close_abandoned};
pub(crate) use turns::{close, run_call};
