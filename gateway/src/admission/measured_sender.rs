//! Sends operations to hosts and measures how long they take, as the input of the adaptive limit.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use oprc_mesh::Mesh;
use oprc_mesh::cluster_client::RequestSender;
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op};
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use super::adaptive_limit::{HostLoad, OverloadCheck};
use super::latency_monitor::{LatencyMonitor, LatencySample};

/// How long a ping may take that checks a host for overload.
const PING_MS_MAX: u64 = 1_000;

/// The mesh, with a latency sample for each operation.
pub(crate) struct MeasuredSender {
    mesh: Mesh,
    latency: Arc<LatencyMonitor>,
    /// Runs the pings, which outlive the request.
    background_tasks: TaskTracker,
}

impl MeasuredSender {
    pub(crate) fn new(
        mesh: Mesh,
        latency: Arc<LatencyMonitor>,
        background_tasks: TaskTracker,
    ) -> Self {
        Self {
            mesh,
            latency,
            background_tasks,
        }
    }

    /// Records the latency of a response. If most responses are late, pings the host: only slow pings mean
    /// that the machine is overloaded.
    fn record(&self, sample: LatencySample<'_>, node: NodeId, result: &Result<Answer, Problem>) {
        let check = match result.as_ref().map_err(Problem::kind) {
            Ok(_) => sample.succeeded(),
            Err(Code::Deadline | Code::Overloaded) => sample.timed_out(),
            Err(_) => None,
        };
        let Some(check) = check else { return };
        let mesh = self.mesh.clone();
        let latency = self.latency.clone();
        self.background_tasks.spawn(async move {
            let load = check_host(&mesh, node, check).await;
            latency.finish_check(check, load);
        });
    }
}

/// Pings a host until the check has a result.
async fn check_host(mesh: &Mesh, node: NodeId, check: OverloadCheck) -> HostLoad {
    let mut pings_us = Vec::new();
    loop {
        let start = Instant::now();
        let is_answered = mesh
            .ping(node, start + Duration::from_millis(PING_MS_MAX))
            .await;
        let elapsed = start.elapsed();
        let is_alive = mesh.directory().live_nodes().contains(&node);
        if !shows_load(is_answered, is_alive, elapsed) {
            return HostLoad::Unreachable;
        }
        pings_us.push(elapsed.as_micros() as u64);
        if let Some(load) = check.host_load(&pings_us) {
            return load;
        }
        let random = RandomState::new().hash_one(start);
        sleep(Duration::from_micros(check.pause_us(random))).await;
    }
}

/// Returns whether the time of a ping shows the load of its host. A ping without a response does only if it timed out at a live host.
fn shows_load(is_answered: bool, is_alive: bool, elapsed: Duration) -> bool {
    is_answered || (is_alive && elapsed >= Duration::from_millis(PING_MS_MAX))
}

impl RequestSender for MeasuredSender {
    async fn send(&self, node: NodeId, op: Op, deadline: Instant) -> Result<Answer, Problem> {
        let sample = self.latency.begin(&op);
        let result = self.mesh.call(node, op, deadline).await;
        self.record(sample, node, &result);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_ping_counts_only_if_it_timed_out_at_a_live_host() {
        for (is_answered, is_alive, ms, expected) in [
            (true, true, 0, true),
            (false, true, 0, false),
            (false, true, PING_MS_MAX - 1, false),
            (false, true, PING_MS_MAX, true),
            (false, false, PING_MS_MAX, false),
        ] {
            let shows = shows_load(is_answered, is_alive, Duration::from_millis(ms));
            assert_eq!(shows, expected, "{is_answered} {is_alive} {ms}");
        }
    }
}
