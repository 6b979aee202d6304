//! Tells a stalled request from a slow one.
//!
//! A request has no total time limit, because its duration depends on its size and on the link. It
//! is stalled when it makes no progress for [`IDLE_SECONDS_MAX`].
//!
//! Progress is not always visible. Socket buffers and proxies take megabytes of an upload at once,
//! and pass them on slowly. So the idle time begins only when a slow link, shared by all waiting
//! requests, would have carried the bytes that can be in transit.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use object_store::client::{HttpError, HttpErrorKind};
use tokio::time::sleep;

/// The smallest step in which progress is visible: one TLS record.
pub(super) const CHUNK_BYTES: usize = 16 * 1024;
const IDLE_SECONDS_MAX: u32 = 10;
/// The rate of the slow link, about 0.5 Mbit/s. A slower link also works, unless it has large
/// buffers.
const SLOW_LINK_BYTES_PER_SECOND: usize = 64 * 1024;
/// What the buffers of one connection can hold. Linux limits a send buffer to 4 MiB by default.
const IN_TRANSIT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Watches the requests that share one link.
#[derive(Debug, Default)]
pub(super) struct Watchdog {
    /// Each running call of [`Self::watch`] holds a clone, so the reference count gives their
    /// number.
    waiting: Arc<()>,
}

impl Watchdog {
    /// Waits for `transfer`, which receives the head of a response or the next chunk of its body.
    /// The body of the request adds the size of each chunk that the connection takes to `sent`.
    ///
    /// # Errors
    /// The transfer has failed, or has stalled.
    pub(super) async fn watch<T>(
        &self,
        sent: &AtomicUsize,
        transfer: impl Future<Output = Result<T, HttpError>>,
    ) -> Result<T, HttpError> {
        let waiting = Arc::clone(&self.waiting);
        let stalled = async {
            let mut in_transit = CHUNK_BYTES;
            let mut idle_seconds = 0;
            while idle_seconds < IDLE_SECONDS_MAX {
                sleep(Duration::from_secs(1)).await;
                let requests = Arc::strong_count(&waiting) - 1;
                let carried = SLOW_LINK_BYTES_PER_SECOND.div_ceil(requests);
                let buffered = in_transit + sent.swap(0, Ordering::Relaxed);
                idle_seconds = if buffered == 0 { idle_seconds + 1 } else { 0 };
                in_transit = buffered.min(IN_TRANSIT_BYTES_MAX).saturating_sub(carried);
            }
        };
        tokio::select! {
            biased;
            result = transfer => result,
            () = stalled => {
                let cause = io::Error::new(io::ErrorKind::TimedOut, "the request makes no progress");
                // The library would not retry a deletion after an error of the kind `Timeout`.
                Err(HttpError::new(HttpErrorKind::Request, cause))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::future::join_all;

    use super::*;

    const MIB: usize = 1024 * 1024;

    /// Whether a request is cancelled that sends `bytes` at once, and gets its response after some
    /// seconds.
    async fn is_cancelled(watchdog: &Watchdog, bytes: usize, seconds: u64) -> bool {
        let response = async {
            sleep(Duration::from_secs(seconds)).await;
            Ok(())
        };
        let sent = AtomicUsize::new(bytes);
        watchdog.watch(&sent, response).await.is_err()
    }

    #[tokio::test(start_paused = true)]
    async fn request_may_wait_longer_while_buffers_can_hold_its_body() {
        let watchdog = Watchdog::default();
        for (bytes, enough, too_long) in [(0, 10, 12), (MIB, 25, 30), (64 * MIB, 135, 140)] {
            assert!(!is_cancelled(&watchdog, bytes, enough).await, "{bytes}");
            assert!(is_cancelled(&watchdog, bytes, too_long).await, "{bytes}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn requests_that_share_the_link_may_wait_longer() {
        let watchdog = Watchdog::default();
        let uploads = (0..8).map(|_| is_cancelled(&watchdog, MIB, 130));
        assert_eq!(join_all(uploads).await, [false; 8]);
        assert!(is_cancelled(&watchdog, MIB, 130).await);
    }

    #[tokio::test(start_paused = true)]
    async fn upload_that_makes_progress_has_no_time_limit() {
        let sent = AtomicUsize::new(0);
        let upload = async {
            for _ in 0..1_000 {
                sleep(Duration::from_secs(8)).await;
                sent.fetch_add(CHUNK_BYTES, Ordering::Relaxed);
            }
            Ok(())
        };
        Watchdog::default().watch(&sent, upload).await.unwrap();
    }
}
