//! Fetches the components of earlier versions and removed classes, which rollbacks and backups need.
//!
//! [`super::preload`] fetches only those of current versions. A host that joins or was down would never get the others, so
//! replacing all hosts would lose them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::Odgm;
use oprc_types::id::Digest;
use tokio::task::yield_now;
use tokio::time::sleep;

use super::fetch::ComponentFetcher;

/// The pause before each pass over the components.
const INTERVAL: Duration = Duration::from_secs(5);
/// The pause doubles up to this time while components are missing.
const INTERVAL_MAX: Duration = Duration::from_mins(5);

/// Fetches the missing components of the catalog, one at a time. Returns when the catalog closes.
pub(crate) async fn run(odgm: Arc<Odgm>, fetcher: ComponentFetcher) {
    let mut views = odgm.catalog().watch();
    let mut stored = BTreeSet::new();
    let mut pause = INTERVAL;
    loop {
        sleep(pause).await;
        views.mark_unchanged();
        let used = odgm.catalog().components();
        let digests = used
            .iter()
            .filter_map(|bytes| Digest::from_bytes(bytes).ok());
        let used: BTreeSet<_> = digests.collect();
        stored.retain(|digest| used.contains(digest));
        for digest in &used - &stored {
            if fetcher.fetch(digest, None).await.is_ok() {
                stored.insert(digest);
            }
            yield_now().await; // thousands of stored components need no wait
        }
        if let Some(first) = used.difference(&stored).next() {
            let missing = used.len() - stored.len();
            tracing::warn!(missing, %first, "cannot fetch components that backups and rollbacks need; retrying");
            pause = INTERVAL_MAX.min(2 * pause);
            continue;
        }
        pause = INTERVAL;
        if views.changed().await.is_err() {
            return;
        }
    }
}
