//! The state of one instance, and the run of a call in it.

mod event_loop;
mod idle;
mod native_work;
mod panic_report;
mod primitives_state;
mod refusal;
mod run;
mod state_version;
mod stdio;
mod store_data;
mod trap;
mod upgrade_reads;

pub(crate) use event_loop::EventLoop;
#[cfg(test)]
pub(crate) use idle::{IDLE_INSTANCES_MAX, IDLE_TIME_MAX};
pub(crate) use idle::{IdleInstance, IdleInstances, InstanceKey};
pub(crate) use native_work::INLINE_BYTES_MAX;
pub use refusal::is_refusal;
pub(crate) use refusal::refusal;
pub(crate) use run::{
    InstanceRun, RunResources, RunResult, check_request, end_run, payload_bytes_max,
};
pub use run::{check_result_size, is_queue_timeout, is_slow_request};
pub(crate) use state_version::{check_stored, record_version};
pub use stdio::{GuestOutput, log_failure, log_step_failure};
#[cfg(test)]
pub(crate) use store_data::HANDLES_MAX;
pub(crate) use store_data::{
    EndedTurn, FreshInstanceNeeded, NextTurn, StoreData, arguments_bytes_max, begin_call, new_store,
};
