//! Reads many files at the same time, and yields them in order.
//!
//! A bucket needs a round trip for each file, and an archive has two files for each restore point.
//! The reader therefore requests many files at once, but keeps only a few large files in memory.
//! It learns the size of a file from the response headers, and receives the content of a large
//! file only when the consumer is close to that file.

use std::future::Future;
use std::io;

use futures::{Stream, StreamExt as _, stream};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::failure::Result;

/// How many bytes are read ahead if all files have the same size. With mixed sizes, it is at most
/// six times as much for 128 files, besides the file that the consumer waits for.
const READ_AHEAD_BYTES: u64 = 16 * 1024 * 1024;

/// The place of a read in a sequence of reads. The default is for a single read, which never waits.
#[derive(Clone, Default)]
pub(crate) struct ReadPosition(Option<InSequence>);

#[derive(Clone)]
struct InSequence {
    index: u64,
    /// The number of results that the consumer has taken.
    consumed: watch::Receiver<u64>,
}

impl ReadPosition {
    /// Waits until a file of this size may be loaded into memory. The read whose result the
    /// consumer takes next never waits.
    pub(super) async fn wait_for_room(&self, bytes: u64) {
        let Some(InSequence {
            index,
            mut consumed,
        }) = self.0.clone()
        else {
            return;
        };
        let fits = |consumed: &u64| {
            index.saturating_sub(*consumed).saturating_mul(bytes) <= READ_AHEAD_BYTES
        };
        // An error means that the sequence was dropped, which also aborts this read.
        let _ = consumed.wait_for(fits).await;
    }
}

/// Calls `read` for each item, for up to `concurrency` items at a time, and yields the results in
/// order. The reads are tasks, so they continue while the consumer works.
pub(super) fn read_in_order<I, T, F>(
    concurrency: usize,
    items: impl IntoIterator<Item = I>,
    read: impl Fn(ReadPosition, I) -> F,
) -> impl Stream<Item = Result<T>> + Unpin
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    let (progress, consumed) = watch::channel(0);
    let start = move |(index, item): (u64, I)| {
        let consumed = consumed.clone();
        let position = ReadPosition(Some(InSequence { index, consumed }));
        AbortOnDropHandle::new(tokio::spawn(read(position, item)))
    };
    stream::iter((0_u64..).zip(items))
        .map(start)
        .buffered(concurrency)
        .map(move |joined| {
            progress.send_modify(|consumed| *consumed += 1);
            joined.map_err(io::Error::from)?
        })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use futures::TryStreamExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn small_files_fill_the_window_and_large_files_wait_for_the_consumer() {
        for (bytes, ahead) in [(1, 99), (READ_AHEAD_BYTES / 4, 5), (u64::MAX, 1)] {
            let loaded = Arc::new(AtomicUsize::new(0));
            let mut files = read_in_order(100, 0..300, |position, number: usize| {
                let loaded = Arc::clone(&loaded);
                async move {
                    position.wait_for_room(bytes).await;
                    loaded.fetch_add(1, Ordering::Relaxed);
                    Ok(number)
                }
            });
            assert_eq!(files.try_next().await.unwrap(), Some(0));
            // The paused clock advances when all tasks wait.
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(loaded.load(Ordering::Relaxed), 1 + ahead, "{bytes}");
            let rest: Vec<usize> = files.try_collect().await.unwrap();
            assert_eq!(rest, Vec::from_iter(1..300));
        }
    }
}
