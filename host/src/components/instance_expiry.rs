//! Drops idle instances that have expired, and those of classes that were changed or removed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_odgm::Odgm;
use oprc_types::catalog::{CatalogView, Class};
use oprc_wasm::{ClassRevision, Runtime};

/// The interval between two runs while the catalog does not change.
const INTERVAL: Duration = Duration::from_secs(10);

/// Drops instances at regular intervals and after each change of the catalog. Returns when the catalog closes.
pub(crate) async fn run(odgm: Arc<Odgm>, runtime: Runtime) {
    let mut views = odgm.catalog().watch();
    loop {
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(INTERVAL) => {}
        }
        let view = views.borrow_and_update().clone();
        let expired =
            runtime.take_expired_instances(Instant::now(), |class| is_deployed(&view, class));
        if !expired.is_empty() {
            // a panic must not end later expiries
            let _ = tokio::task::spawn_blocking(move || drop(expired)).await;
        }
    }
}

fn is_deployed(view: &CatalogView, class: &ClassRevision) -> bool {
    let is_same = |other: &Class| other.is_variant(class.revision, class.version);
    let deployed = view.class(class.class.as_str());
    deployed.is_some_and(|deployed| deployed.variants().any(is_same))
}
