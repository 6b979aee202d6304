//! What a run keeps between its calls of `oprc:primitives`.

use std::sync::Arc;
use std::time::Duration;

use oprc_primitives::collation::Collator;
use tokio::time::Instant;

/// A part of the data of a store.
#[derive(Default)]
pub(crate) struct PrimitivesState {
    /// That of the last comparison. A sort makes thousands with the same one.
    pub(crate) collator: Option<Arc<Collator>>,
    /// The memory of the guest's compressors and decompressors.
    pub(crate) codec_bytes: usize,
    /// The sum of the completed waits for a thread.
    pub(crate) queued: Duration,
    /// The start of the current one.
    pub(crate) queued_since: Option<Instant>,
}

impl PrimitivesState {
    /// How long the run has waited behind the primitives of other calls of its class.
    pub(crate) fn queued_time(&self) -> Duration {
        self.queued
            + self
                .queued_since
                .map_or(Duration::ZERO, |since| since.elapsed())
    }
}
