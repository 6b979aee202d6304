//! The connections to objects that this gateway holds. It reports them to all hosts, which close
//! the stored connections that no gateway reports.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::join_all;
use oprc_mesh::Mesh;
use oprc_types::wire::{ConnectionId, ReportConnections};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// All connections of this process.
pub(crate) struct HeldConnections {
    gateway: u64,
    next_number: AtomicU64,
    numbers: Mutex<BTreeSet<u64>>,
}

/// A connection that is reported until this is dropped.
pub(crate) struct HeldConnection {
    pub(crate) id: ConnectionId,
    all: Arc<HeldConnections>,
}

impl HeldConnections {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            gateway: rand::random(),
            next_number: AtomicU64::new(1),
            numbers: Mutex::default(),
        })
    }

    /// Adds a connection with a new id.
    pub(crate) fn add(self: &Arc<Self>) -> HeldConnection {
        let gateway = self.gateway;
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        self.numbers.lock().insert(number);
        HeldConnection {
            id: ConnectionId { gateway, number },
            all: self.clone(),
        }
    }

    /// Sends reports until the future is dropped. The next one replaces one that has failed.
    pub(crate) async fn report(self: Arc<Self>, mesh: Mesh) {
        loop {
            let next = Instant::now() + ReportConnections::INTERVAL;
            let report = ReportConnections {
                gateway: self.gateway,
                numbers: self.numbers.lock().iter().copied().collect(),
            };
            if !report.numbers.is_empty() {
                let hosts = mesh.directory().reachable_nodes().into_iter();
                join_all(hosts.map(|host| mesh.request(host, report.clone(), next))).await;
            }
            sleep_until(next).await;
        }
    }
}

impl Drop for HeldConnection {
    fn drop(&mut self) {
        self.all.numbers.lock().remove(&self.id.number);
    }
}
