//! Fair shares of what all classes of a host use together: places for turns, deliveries, compilations and requests, and memory.
//!
//! The code of a class decides how long it occupies a place, and the host cannot take the place back. So a [`FairPool`] always
//! leaves some places free for other classes. The fair shares of a gateway (`gateway/src/admission`) are another policy: there,
//! one class can use everything until others call, which then wait for the end of its calls.
//!
//! The classes of a team count as one class in all pools; see [`Shareholder`].

mod class_share_pool;
mod payload_memory;
mod read_pool;
mod request_windows;
mod shareholder;
mod shareholder_queues;
mod step_permits;
mod threads;

pub(crate) use class_share_pool::{Evictable, FairPool, PoolSize, PoolUsage, Share, ShareReached};
pub(crate) use payload_memory::PayloadMemory;
pub(crate) use read_pool::{ReadPool, ReadSlice};
pub(crate) use request_windows::RequestWindows;
pub(crate) use shareholder::Shareholder;
pub(crate) use step_permits::{StepPermit, StepPermits};
pub(crate) use threads::{runtime_threads, thread_nanos};
