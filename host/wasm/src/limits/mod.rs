//! Limits on what the classes of a host use together. The class is the only unit of accounting.
//!
//! Each run of a guest has one [`CallPermit`]: a slot and its bytes. A permit, like everything else
//! that the code of a class can occupy for long, comes from a [`oprc_pool::Pool`].

mod call_permits;
mod counted_stacks;
mod cpu_time;
mod epoch_ticker;
mod guest_stack;
mod memory_limiter;
mod scheduler;
mod threads;
mod total_memory;

pub(crate) use call_permits::{CallPermit, CallPermits, SLOTS_PER_CALL_MAX};
pub(crate) use counted_stacks::{CountedStacks, GUARD_BYTES};
pub(crate) use cpu_time::{ExecutionTime, run_metered};
pub(crate) use epoch_ticker::{EpochTicker, TICK, TickerGuard};
pub(crate) use guest_stack::GUEST_STACK_BYTES;
pub(crate) use memory_limiter::{MemoryLimiter, TABLE_ELEMENTS_MAX};
pub use scheduler::ScheduledCall;
pub(crate) use scheduler::{Scheduler, mark_preempted, queued_time};
pub(crate) use threads::{runtime_threads, thread_nanos};
pub(crate) use total_memory::TotalMemory;

/// Parses the name of a class.
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub fn test_class(name: &str) -> oprc_types::id::ClassName {
    oprc_types::id::ClassName::parse(name).unwrap()
}
