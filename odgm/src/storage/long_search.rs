//! Keeps long searches of background tasks off the threads of the runtime.

use std::sync::Arc;

use super::group_state::GroupState;
use super::read_meter::read_within;
use crate::error::OdgmError;

/// A search that counts more in the read meter leaves the threads of the runtime. This is about a millisecond.
const SHORT_SEARCH_BYTES_MAX: u64 = 128 * 1024;

impl GroupState {
    /// Runs a search. If it turns out long, it is stopped and repeated on a thread that may block.
    pub(crate) async fn run_search<T: Send + 'static>(
        self: &Arc<Self>,
        search: impl Fn(&Self) -> Result<T, OdgmError> + Send + 'static,
    ) -> Result<T, OdgmError> {
        if let Some(found) = read_within(SHORT_SEARCH_BYTES_MAX, || search(self.as_ref())) {
            return found;
        }
        let state = self.clone();
        tokio::task::spawn_blocking(move || search(state.as_ref()))
            .await
            .map_err(|error| OdgmError::raft("search the state", self.space().group, error))?
    }
}
