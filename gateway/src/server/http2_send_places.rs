//! Limits the number of response pieces that one connection has in h2.
//!
//! h2 limits only their bytes. Each queued piece also takes about 300 bytes in a table that never shrinks, so tiny pieces could
//! occupy hundreds of MiB until the connection ends. A charge does not help: it ends with its piece.

use std::sync::Arc;

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// Places that each stream has for itself, so that stalled streams cannot block it. Enough for a complete body and its last byte.
pub(super) const STREAM_PLACES: usize = 2;
/// Further places for all streams of a connection, so that a busy stream sends many pieces with one write.
pub(super) const SHARED_PLACES: usize = 256;

/// The shared places of one connection.
pub(super) struct ConnectionPlaces(Arc<Semaphore>);

impl ConnectionPlaces {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(SHARED_PLACES)))
    }

    /// Returns the places for a new stream.
    pub(super) fn for_stream(&self) -> StreamPlaces {
        StreamPlaces {
            own: Arc::new(Semaphore::new(STREAM_PLACES)),
            shared: self.0.clone(),
        }
    }
}

/// The places that one stream can use.
pub(super) struct StreamPlaces {
    own: Arc<Semaphore>,
    shared: Arc<Semaphore>,
}

impl StreamPlaces {
    /// Waits for a place for one piece. Cancel safe.
    ///
    /// # Errors
    /// None in practice: the semaphores are never closed.
    pub(super) async fn acquire(&self) -> Result<OwnedSemaphorePermit, AcquireError> {
        tokio::select! {
            biased;
            place = self.own.clone().acquire_owned() => place,
            place = self.shared.clone().acquire_owned() => place,
        }
    }
}
