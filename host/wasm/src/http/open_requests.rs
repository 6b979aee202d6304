//! The requests of a run that wait for their servers, so that the error of a late run can name one.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::time::Instant;

/// A request that has passed the output gate, and whose response has not ended.
pub(crate) struct OpenRequest {
    /// The method and the URL without its query.
    pub(crate) target: String,
    pub(crate) may_change: bool,
    pub(crate) since: Instant,
}

/// The open requests of one run, oldest first. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct OpenRequests(Arc<Mutex<Vec<Weak<OpenRequest>>>>);

impl OpenRequests {
    /// Adds a request. It is open until the result is dropped.
    pub(super) fn add(&self, target: String, may_change: bool) -> Arc<OpenRequest> {
        let request = Arc::new(OpenRequest {
            target,
            may_change,
            since: Instant::now(),
        });
        let mut open = self.0.lock();
        open.retain(|request| request.strong_count() > 0);
        open.push(Arc::downgrade(&request));
        request
    }

    /// Returns the oldest request that may change something, or else the oldest one.
    pub(crate) fn oldest(&self) -> Option<Arc<OpenRequest>> {
        let open = self.0.lock();
        open.iter()
            .filter_map(Weak::upgrade)
            .min_by_key(|request| !request.may_change)
    }
}
