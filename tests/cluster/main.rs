//! Many hosts, and what goes wrong between them: one promise per module, which stands at its head. Two tests run at
//! a time, because each is several processes. `make test` runs all of it; `make soak` runs `soak` and `resource_drift` for long;
//! `cargo test --test cluster NAME` runs a part.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests fail by panicking"
)]

mod async_invocations;
mod atomic_purge;
mod audit;
mod backup;
mod bank;
mod canary;
mod catalog_leader;
mod class_lifecycle;
mod clock_skew;
mod default_consistency;
mod event_fan_out;
mod events;
mod exactly_once;
mod fault_injection;
mod guest_logs;
mod indexed_objects;
mod indexes;
mod key_revocation;
mod leak_workload;
mod linearizable;
mod log_merge;
mod log_split;
mod long_turns;
mod maintenance;
mod membership;
mod messages;
mod nested_calls;
mod no_quorum;
mod old_copy;
mod output_gate;
mod placement;
mod quorum_loss_recovery;
mod redundancy;
mod replica_verification;
mod resource_drift;
mod resource_samples;
mod rolling_upgrade;
mod router;
mod single_host;
mod snapshot_transfer;
mod soak;
mod stale_reads;
mod write_durability;
mod wrong_cluster_id;

use std::future::Future;
use std::time::Duration;

use tokio::sync::Semaphore;

/// Longer than a leader's lease (at most 1 s) and the election after it (at most 1 s more).
const PAST_THE_LEASE: Duration = Duration::from_millis(2_500);

/// Runs a test when fewer than two others run, in the order of their arrival: each is several processes.
fn run_in_turn(test: impl Future<Output = ()>) {
    static TURNS: Semaphore = Semaphore::const_new(2);
    oprc_tests::run(async {
        let _turn = TURNS.acquire().await.unwrap();
        test.await;
    });
}
