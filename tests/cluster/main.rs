//! Many hosts, and what goes wrong between them: one promise per module, which stands at its head. The modules in this folder are the
//! essential ones, which `make test` runs.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests fail by panicking"
)]

mod backup;
mod bank;
mod exactly_once;
mod failover;
mod fault_injection;
mod linearizable;
mod long_suite;
mod membership;
mod single_host;
mod snapshot_transfer;
mod write_durability;
