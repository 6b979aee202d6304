//! Limits, and how a server behaves when clients exceed them.

mod address_space;
mod boundaries;
pub(crate) mod call_floods;
mod concurrency_limit;
mod file_descriptor_limit;
mod host_fairness;
mod identifiers;
mod memory;
mod overload;
mod rate_limits;
mod slow_clients;
