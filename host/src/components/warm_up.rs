//! Compiles the deployed classes when a host starts without their machine code: it is new, or its
//! program has another engine than the one before.
//!
//! | state | ends when |
//! | --- | --- |
//! | joining | the catalog here is up to date. Until then, it may lack classes |
//! | compiling | each component has compiled or failed, or at the time limit |
//! | warm | never. Components beyond the time limit are still compiled |
//!
//! Until the host is warm, it is not ready. While code is missing, it also has the condition
//! `compiling`, so that others lead if they can. It still serves what no other host can, and such a
//! call waits for its class. A host that has all its code never gets the condition, so an ordinary
//! restart moves no leadership.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use oprc_types::id::{ClassName, Digest};
use tokio::time::sleep;

use super::class_registry::ClassRegistry;

/// Concurrent compilations. More would only queue, ahead of those that calls wait for.
const RUNNING_MAX: usize = 2;

/// Components without machine code, each with one of its classes.
type Missing = BTreeMap<Digest, ClassName>;

/// Takes the host through the states above. `wait_max` is the time limit.
pub(crate) async fn run(classes: Arc<ClassRegistry>, wait_max: Duration) {
    let missing = missing_after_join(&classes).await;
    if missing.is_empty() {
        return classes.set_warm();
    }

    let mut left = missing.len();
    tracing::info!(components = left, "compiling the deployed classes");
    let compilations = stream::iter(missing)
        .map(|(digest, class)| compile(&classes, digest, class))
        .buffer_unordered(RUNNING_MAX);
    let mut compilations = pin!(compilations);
    let mut time_limit = pin!(sleep(wait_max));
    while left > 0 {
        classes.odgm.report_compiling(left);
        tokio::select! {
            _ = compilations.next() => left -= 1,
            () = &mut time_limit => break,
        }
    }

    classes.set_warm();
    if left > 0 {
        tracing::warn!(
            components = left,
            "compile-wait is over: this host is ready, but calls may wait for its compiler"
        );
    }
    while compilations.next().await.is_some() {}
    tracing::info!("finished compiling the deployed classes");
}

/// Reports the missing components while the host joins, and returns those of the current catalog.
async fn missing_after_join(classes: &ClassRegistry) -> Missing {
    let mut views = classes.odgm.catalog().watch();
    let mut readiness = classes.odgm.watch_ready();
    loop {
        // before the catalog, which is then at least as new
        let has_joined = *readiness.borrow_and_update();
        let missing = missing(classes);
        if has_joined {
            return missing;
        }

        classes.odgm.report_compiling(missing.len());
        tokio::select! {
            Ok(()) = views.changed() => {}
            _ = readiness.changed() => {} // the grid has the sender
        }
    }
}

/// Lists what this host lacks to run the classes of its grids, and their canaries.
fn missing(classes: &ClassRegistry) -> Missing {
    let view = classes.odgm.catalog().view();
    let node = classes.odgm.node_id();
    let mut missing = Missing::new();
    for class in view.classes.iter() {
        if !view.serves_class(node, &class.name) || classes.is_paused(&class.name) {
            continue;
        }
        for variant in class.variants() {
            if let Ok(digest) = Digest::from_bytes(&variant.digest)
                && let Ok(name) = ClassName::parse(&class.name)
                && !classes.runtime.is_compiled(&digest)
            {
                missing.insert(digest, name);
            }
        }
    }
    missing
}

/// Makes one attempt, because one broken class must not keep a host from serving all others. Its
/// calls try again.
async fn compile(classes: &ClassRegistry, digest: Digest, class: ClassName) {
    let compile = || classes.runtime.compile(&digest, &class);
    if let Err(problem) = classes.fetcher.read_or_fetch(digest, compile).await {
        tracing::warn!(%class, %digest, %problem, "cannot compile a deployed class");
    }
}
