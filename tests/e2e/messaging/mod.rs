//! Work that runs later: messages, asynchronous calls, triggers, schedules, tasks and workflows.

mod async_invocation_cancellation;
mod async_invocation_durability;
mod async_invocation_idempotency;
pub(crate) mod async_invocations;
pub(crate) mod call_listings;
mod dead_letters;
pub(crate) mod job_listings;
mod message_crashes;
mod message_deployments;
mod messages;
mod object_deletion;
mod rejected_messages;
mod schedules;
mod signals;
mod task_runtime;
mod triggers;
mod workflow_deployments;
mod workflow_hash_maps;
