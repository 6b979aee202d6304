//! Removes components that no class uses: those of failed deployments, ended canaries, dropped versions and purged classes.
//!
//! A component is stored before the catalog refers to it, so an unused one may be about to be deployed. It stays for an hour
//! after its last use or upload. The hour counts only up to the time at which the catalog here was current.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_odgm::Odgm;
use oprc_types::id::Digest;
use oprc_wasm::Runtime;

/// The interval between two runs.
const INTERVAL: Duration = Duration::from_mins(10);

/// Removes unused components at regular intervals. Never returns.
pub(crate) async fn run(odgm: Arc<Odgm>, runtime: Runtime) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        // read before the components, which are then at least as new as `as_of`
        let staleness = odgm.catalog().stale_ms().map(Duration::from_millis);
        let Some(as_of) = staleness.and_then(|staleness| Instant::now().checked_sub(staleness))
        else {
            continue;
        };
        let used: Result<BTreeSet<_>, _> = odgm
            .catalog()
            .components()
            .iter()
            .map(|digest| Digest::from_bytes(digest))
            .collect();
        let Ok(used) = used else { continue }; // an invalid digest: remove nothing
        for digest in runtime.remove_unused(used, as_of).await {
            tracing::info!(%digest, "removed a component that no class uses");
        }
    }
}
