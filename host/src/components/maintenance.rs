//! Background tasks that keep the stored components, their code and the idle instances in line
//! with the catalog.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_odgm::Odgm;
use oprc_types::Backoff;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::Problem;
use oprc_types::id::Digest;
use oprc_wasm::{ClassRevision, Runtime};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use super::fetch::ComponentFetcher;

/// The pause before each pass over the components, which doubles while components are missing. The
/// longest pause is also the longest wait for a change of the catalog.
const BACKFILL_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_mins(5));
/// Replaced code is unloaded between one and two of these after its last use.
const UNLOAD_INTERVAL: Duration = Duration::from_secs(30);
/// The interval between two runs while the catalog does not change.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// When a host deletes components and compiled code that it no longer needs.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    /// The time between two passes.
    interval: Duration,
    /// How long a component stays after its last use or upload. Every deployment must end sooner.
    unused: Duration,
}

impl Retention {
    /// For a server that gets a new version with each save, and has little data to index for it.
    pub const DEVELOPMENT: Self = Self {
        interval: Duration::from_secs(5),
        unused: Duration::from_mins(5),
    };
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            interval: Duration::from_mins(10),
            unused: Duration::from_hours(1),
        }
    }
}

/// Fetches the components of earlier versions and removed classes, which rollbacks and backups
/// need.
///
/// [`super::preload`] fetches only those of current versions. A host that joins or was down would
/// never get the others, so replacing all hosts would lose them. This also replaces the files that
/// the store has found damaged.
pub(crate) async fn backfill(odgm: Arc<Odgm>, fetcher: ComponentFetcher) {
    let mut views = odgm.catalog().watch();
    let mut backoff = BACKFILL_BACKOFF;
    loop {
        sleep(backoff.next_delay()).await;
        views.mark_unchanged();
        let used = odgm.catalog().components();
        let digests = used
            .iter()
            .filter_map(|bytes| Digest::from_bytes(bytes).ok());
        let mut missing = Vec::new();
        for digest in digests {
            if fetcher.fetch(digest, None).await.is_err() {
                missing.push(digest);
            }
            yield_now().await; // thousands of stored components need no wait
        }
        if let Some(first) = missing.first() {
            let missing = missing.len();
            tracing::warn!(missing, %first, "cannot fetch components that backups and rollbacks need; retrying");
            continue;
        }
        backoff.reset();
        if let Ok(Err(_)) = timeout(backoff.max(), views.changed()).await {
            return;
        }
    }
}

/// Removes components that no class uses: those of failed deployments, ended canaries, dropped
/// versions and purged classes. Those that `locked` returns stay, because an unfinished turn is
/// replayed with the code that began it.
///
/// A component is stored before the catalog refers to it, so an unused one may be about to be
/// deployed. It stays for the time of the `retention`, which counts only up to the moment at which
/// the catalog here was current.
///
/// Also deletes the compiled code of old versions, which is most of their size. That of the
/// previous version stays, so that the usual rollback needs no compiler.
pub(crate) async fn remove_unused(
    odgm: Arc<Odgm>,
    runtime: Runtime,
    locked: fn(&Odgm) -> Result<BTreeSet<Digest>, Problem>,
    retention: Retention,
) {
    loop {
        sleep(retention.interval).await;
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
        // If a digest or a lock cannot be read, nothing is removed.
        let (Ok(mut used), Ok(locked)) = (used, locked(&odgm)) else {
            continue;
        };
        used.extend(locked);
        for digest in runtime.remove_unused(used, as_of, retention.unused).await {
            tracing::info!(%digest, "removed a component that no class uses");
        }

        let old = odgm.catalog().old_components();
        let old = old
            .iter()
            .filter_map(|bytes| Digest::from_bytes(bytes).ok());
        runtime.remove_compiled_code(old.collect()).await;
    }
}

/// Unloads the code of versions that were replaced, removed, or never deployed.
pub(crate) async fn unload_replaced(odgm: Arc<Odgm>, runtime: Runtime) {
    loop {
        sleep(UNLOAD_INTERVAL).await;
        let view = odgm.catalog().view();
        let deployed = view.classes.iter().flat_map(|class| class.variants());
        let deployed = deployed.filter_map(|class| Digest::from_bytes(&class.digest).ok());
        runtime.unload_replaced(deployed.collect()).await;
    }
}

/// Drops idle instances that have expired, and those of classes that were changed or removed.
pub(crate) async fn expire_instances(odgm: Arc<Odgm>, runtime: Runtime) {
    let mut views = odgm.catalog().watch();
    loop {
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(EXPIRY_INTERVAL) => {}
        }
        let view = views.borrow_and_update().clone();
        let expired =
            runtime.take_expired_instances(Instant::now(), |class| is_deployed(&view, class));
        if !expired.is_empty() {
            // a panic must not end later expiries
            let _ = oprc_system::spawn_blocking(move || drop(expired)).await;
        }
    }
}

fn is_deployed(view: &CatalogView, class: &ClassRevision) -> bool {
    let is_same = |other: &Class| other.is_variant(class.revision, class.version);
    let deployed = view.class(class.class.as_str());
    deployed.is_some_and(|deployed| deployed.variants().any(is_same))
}
