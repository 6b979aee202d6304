//! The work of a class that is not finished: calls that wait, tasks, workflows, turns that have
//! locked their objects, and messages that have failed.

pub(crate) mod calls;
pub(crate) mod dead_letters;
pub(crate) mod job_documents;
pub(crate) mod jobs;
pub(crate) mod object_locks;
mod pager;
pub(crate) mod turn_effects;
