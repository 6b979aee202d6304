//! Fetches the components of all classes when the catalog changes, and loads the newest ones. So the first call after a
//! deployment does not wait for that.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream;
use oprc_odgm::Odgm;
use oprc_types::catalog::Class;
use oprc_types::id::Digest;

use crate::components::class_registry::ClassRegistry;
use crate::wasm::Runtime;

/// Classes whose components are compiled, and loaded if there is room. The components of further classes are only fetched.
const COMPILED_MAX: usize = 64;
/// Classes that are preloaded concurrently.
const CONCURRENT_CLASSES: usize = 4;
/// When a failed preload is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Preloads classes whenever the catalog changes. Returns when the catalog closes.
pub(crate) async fn run(odgm: Arc<Odgm>, classes: Arc<ClassRegistry>, runtime: Runtime) {
    let mut views = odgm.catalog().watch();
    loop {
        let view = views.borrow_and_update().clone();
        let variants = view.classes.iter().flat_map(Class::variants);
        let digests = variants.filter_map(|variant| Digest::from_bytes(&variant.digest).ok());
        runtime.set_deployed(digests.collect());
        let mut newest: Vec<&Class> = view.classes.iter().collect();
        newest.sort_unstable_by_key(|class| std::cmp::Reverse(class.revision));
        let preloads: Vec<_> = newest
            .into_iter()
            .enumerate()
            .map(|(index, class)| classes.preload(class, index < COMPILED_MAX))
            .collect();
        let results: Vec<bool> = stream::iter(preloads)
            .buffer_unordered(CONCURRENT_CLASSES)
            .collect()
            .await;
        let is_complete = results.into_iter().all(|is_complete| is_complete);
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_INTERVAL), if !is_complete => {}
        }
    }
}
