//! Reads the catalog from a host, for a process whose own copy lacks a class or a revision.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use oprc_types::id::NodeId;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::attempts::Attempts;
use super::retry::no_host;
use crate::mesh::Mesh;

/// How long one host may take to return its catalog.
const RESPONSE_MS_MAX: u64 = 2_000;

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
        let offset = self.round_robin.fetch_add(1, Ordering::Relaxed);
        let hosts = Vec::from_iter(self.mesh.directory().live_nodes());
        let read = |node, until| async move {
            let is_current = self.read_from(node, until).await;
            is_current.then_some(()).ok_or_else(no_host)
        };
        let attempts = Attempts::with_offset(&self.mesh, offset);
        let is_current = attempts.first_success(hosts, deadline, read).await.is_ok();
        if is_current {
            *last_start = Some(start);
        }
        is_current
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
