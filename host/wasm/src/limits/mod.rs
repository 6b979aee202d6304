//! Limits on what the classes of a host use together. The class is the only unit of accounting.
//!
//! Each run of a guest has one [`CallPermit`]: a slot and its bytes. A permit, like everything else that the code of a class can
//! occupy for long, comes from a [`ClassPool`]. No class gets the last part of a pool.

mod call_permits;
mod class_pool;
pub(crate) mod cpu_time;
pub(crate) mod epoch_ticker;
mod keyed_semaphores;
pub(crate) mod memory_limiter;
pub(crate) mod scheduler;
mod threads;
pub(crate) mod total_memory;

pub(crate) use call_permits::{CallPermit, CallPermits, PermitRequest, SLOTS_PER_CALL_MAX};
pub use class_pool::{ClassPool, LimitReached, Reservation};
pub use keyed_semaphores::{ClassSemaphores, KeyedSemaphores};
pub(crate) use threads::{runtime_threads, thread_nanos};

/// Parses the name of a class.
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub fn test_class(name: &str) -> oprc_types::id::ClassName {
    oprc_types::id::ClassName::parse(name).unwrap()
}
