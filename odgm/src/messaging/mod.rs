//! Messages, timers, schedules, tasks and workflows.

pub(crate) mod apply;
pub(crate) mod async_invocations;
#[cfg(test)]
mod backlog_tests;
pub(crate) mod due_work;
pub(crate) mod invocation_reads;
pub(crate) mod job_reads;
pub(crate) mod jobs;
pub(crate) mod messages;
pub(crate) mod notify;
pub(crate) mod pending_messages;
pub(crate) mod queue_depths;
pub(crate) mod reads;
pub(crate) mod relay;
pub(crate) mod timer_reads;
