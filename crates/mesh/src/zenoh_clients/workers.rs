//! Finds workers, and tells them of waiting runs; see `host/src/workers/README.md`.

use std::collections::BTreeSet;

use oprc_types::id::NodeId;
use zenoh::Wait as _;
use zenoh::qos::{CongestionControl, Priority};

use crate::mesh::Mesh;
use crate::node::worker_directory::{ExternalFunction, Worker};

impl Mesh {
    /// The workers that this process sees, ordered by id.
    pub fn workers(&self) -> Vec<Worker> {
        self.worker_directory().0.values().cloned().collect()
    }

    /// The ids of the workers that serve `function`.
    pub fn workers_of(&self, function: &ExternalFunction) -> Vec<String> {
        let directory = self.worker_directory();
        let workers = directory.0.values();
        let serving = workers.filter(|worker| worker.functions.contains(function));
        serving.map(|worker| worker.id.clone()).collect()
    }

    /// What a worker serves. Empty if this process does not see it.
    pub fn functions_of(&self, worker: &str) -> BTreeSet<ExternalFunction> {
        let directory = self.worker_directory();
        let found = directory.0.get(worker);
        found.map_or_else(BTreeSet::new, |found| found.functions.clone())
    }

    /// Tells a worker that runs wait on `host`. Does not wait: if a link is congested, the notice
    /// is dropped. Its priority keeps it out of the queue in which replies to the worker can wait.
    pub fn notify_worker(&self, worker: &str, host: NodeId) {
        let Some(session) = self.session() else {
            return;
        };
        let session = session.session();
        let put = session
            .put(format!("oprc/notices/{worker}"), host.to_string())
            .priority(Priority::InteractiveHigh)
            .express(true)
            .congestion_control(CongestionControl::Drop);
        if let Err(error) = put.wait() {
            tracing::debug!(%error, worker, "a notice to a worker was lost");
        }
    }
}
