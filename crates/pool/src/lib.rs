//! Limits what requests occupy on hosts and gateways: slots, streams, connections and bytes.
//!
//! Each such resource is a [`Pool`], and all pools have one rule: a [`Holder`] may have a
//! [`Fraction`] of the units that the other holders leave (dynamic thresholds: Choudhury and Hahne,
//! IEEE/ACM Transactions on Networking 6, 1998). So quotas shrink as a pool fills.

mod holder;
mod keyed_semaphores;
mod pool;

pub use holder::{Fraction, Holder};
pub use keyed_semaphores::{ClassSemaphores, KeyedSemaphores};
pub use pool::{Limit, LimitReached, Pool, PoolUsage, Reservation};
