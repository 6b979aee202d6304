//! Reads the catalog from a host, for a process whose own copy lacks a class or a revision.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use oprc_types::id::NodeId;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::mesh::Mesh;

/// How long one host may take to return its catalog.
const RESPONSE_MS_MAX: u64 = 2_000;
/// Hosts that one refresh tries.
const HOSTS_MAX: usize = 3;

/// Concurrent callers share one refresh, so a flood of unknown class names costs the hosts one read
/// at a time.
pub(super) struct CatalogRefresher {
    mesh: Mesh,
    /// When the last successful refresh started.
    last_start: Mutex<Option<Instant>>,
    /// Counts the refreshes, to distribute them over the hosts.
    round_robin: AtomicUsize,
}

impl CatalogRefresher {
    pub(super) fn new(mesh: Mesh) -> Self {
        Self {
            mesh,
            last_start: Mutex::new(None),
            round_robin: AtomicUsize::new(0),
        }
    }

    /// Reads the catalog from any host. Returns false if none answered with a current one.
    pub(super) async fn refresh(&self, deadline: Instant) -> bool {
        let called = Instant::now();
        let Ok(mut last_start) = timeout_at(deadline, self.last_start.lock()).await else {
            return false;
        };
        if last_start.is_some_and(|start| start >= called) {
            return true; // another caller refreshed meanwhile
        }
        let start = Instant::now();
        let first = self.round_robin.fetch_add(1, Ordering::Relaxed);
        let alive = self.mesh.directory().live_nodes();
        for offset in 0..alive.len().min(HOSTS_MAX) {
            let Some(&node) = alive.iter().nth((first + offset) % alive.len()) else {
                continue;
            };
            if self.read_from(node, deadline).await {
                *last_start = Some(start);
                return true;
            }
        }
        false
    }

    /// Reads the catalog from `node`, which has `revision`, unless an earlier caller's read returns
    /// that revision.
    pub(super) async fn refresh_from(&self, node: NodeId, revision: u64, deadline: Instant) {
        let Ok(mut last_start) = timeout_at(deadline, self.last_start.lock()).await else {
            return;
        };
        if self.mesh.directory().catalog().revision >= revision {
            return;
        }
        let start = Instant::now();
        if self.read_from(node, deadline).await {
            *last_start = Some(start);
        }
    }

    /// Reads the catalog and the known leaders from `node`. Returns false if it did not answer.
    async fn read_from(&self, node: NodeId, deadline: Instant) -> bool {
        let deadline = deadline.min(Instant::now() + Duration::from_millis(RESPONSE_MS_MAX));
        self.mesh.read_catalog_from(node, deadline).await
    }
}
