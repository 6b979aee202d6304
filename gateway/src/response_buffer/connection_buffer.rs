//! The response bytes that one connection holds. [`CountedBytes`] counts as memory until it is dropped,
//! wherever hyper or h2 keeps it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Buf, Bytes};
use futures::future::AbortHandle;
use hyper::header::{HeaderMap, HeaderValue};

use super::memory::{BufferFull, BufferMemory, MemoryOwner, PieceKind};
use super::pending_responses::PendingResponses;
use super::progress::ResponseProgress;

/// Approximate memory of a response besides its bytes: stream, task and headers.
pub(super) const RESPONSE_OVERHEAD_BYTES: usize = 4 * 1024;
/// Approximate memory of each further piece besides its bytes.
pub(super) const PIECE_OVERHEAD_BYTES: usize = 512;
/// Headers or trailers up to this size do not count, so that they cost small calls no time. The number of streams limits them.
pub(super) const UNCOUNTED_HEADERS_BYTES: usize = 1024;
/// Size of a header besides its name and value (RFC 9113, 6.5.2).
pub(super) const HEADER_OVERHEAD_BYTES: usize = 32;
/// Pieces up to this size can use the reserve of their connection.
pub(super) const SMALL_RESPONSE_BYTES: usize = 64 * 1024;
/// Memory of each connection for small pieces beyond the share of their caller. It is not part of the buffer. So errors
/// and health checks reach a client that reads, and a client that does not read takes no memory from others.
pub(super) const RESERVE_BYTES: usize = SMALL_RESPONSE_BYTES + RESPONSE_OVERHEAD_BYTES;
/// Over HTTP/2, the last byte of a response larger than this is sent as a piece of its own.
const SPLIT_BYTES: usize = 16 * 1024;

tokio::task_local! {
    /// Aborts the HTTP/2 stream that the current task serves.
    pub(crate) static STREAM: AbortHandle;
}

/// The unsent responses of one connection.
pub(crate) struct ConnectionBuffer {
    memory: Arc<BufferMemory>,
    pub(super) pending: Arc<PendingResponses>,
    /// What is in use of [`RESERVE_BYTES`].
    reserved_bytes: AtomicUsize,
}

impl ConnectionBuffer {
    pub(crate) fn new(memory: &Arc<BufferMemory>) -> Arc<Self> {
        let pending = Arc::new(PendingResponses::new());
        memory.register(&pending);
        Arc::new(Self {
            memory: memory.clone(),
            pending,
            reserved_bytes: AtomicUsize::new(0),
        })
    }

    /// Returns whether the client has read all responses.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Counts `bytes` as a piece of the response `previous`, or as a new response. If the current task serves
    /// an HTTP/2 stream, aborting the response resets that stream; otherwise it closes the connection. The
    /// memory counts for `caller`, which is `None` on a gateway without authentication.
    ///
    /// # Errors
    /// [`BufferFull`] for a large piece if responses use twice the configured memory. Also if the caller
    /// has used its share, unless the piece fits into the reserve of the connection.
    pub(crate) fn add(
        self: &Arc<Self>,
        bytes: Bytes,
        owner: MemoryOwner,
        caller: Option<&Arc<str>>,
        previous: Option<&Arc<ResponseProgress>>,
    ) -> Result<CountedBytes, BufferFull> {
        let overhead = if previous.is_some() {
            PIECE_OVERHEAD_BYTES
        } else {
            RESPONSE_OVERHEAD_BYTES
        };
        let memory_bytes = match owner {
            MemoryOwner::Response => bytes.len() + overhead,
            MemoryOwner::Other if previous.is_none() => overhead,
            MemoryOwner::Other => 0,
        };
        let own_bytes = memory_bytes.saturating_sub(overhead);
        let charge = self.charge(own_bytes, memory_bytes, caller)?;
        Ok(self.add_piece(bytes, charge, caller, previous))
    }

    /// Counts large headers or trailers as [`Self::add`] counts a piece, until the connection has encoded them. HTTP/2 queues
    /// them without a limit while the client does not read.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub(crate) fn add_headers(
        self: &Arc<Self>,
        headers: &mut HeaderMap,
        caller: Option<&Arc<str>>,
        previous: Option<&Arc<ResponseProgress>>,
    ) -> Result<(), BufferFull> {
        let bytes: usize = headers
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES)
            .sum();
        if bytes <= UNCOUNTED_HEADERS_BYTES {
            return Ok(());
        }
        let charge = self.charge(bytes, bytes + RESPONSE_OVERHEAD_BYTES, caller)?;
        // hyper and h2 do not report when they have sent headers, but drop them then: so one value owns the charge
        let value = headers.values_mut().max_by_key(|value| value.len());
        let text = value
            .as_deref()
            .map(HeaderValue::as_bytes)
            .unwrap_or_default();
        let piece = self.add_piece(Bytes::copy_from_slice(text), charge, caller, previous);
        if let Some(value) = value
            && let Ok(counted) = HeaderValue::from_maybe_shared(Bytes::from_owner(piece))
        {
            *value = counted;
            value.set_sensitive(true); // otherwise the HPACK table would keep it
        }
        Ok(())
    }

    fn add_piece(
        self: &Arc<Self>,
        bytes: Bytes,
        charge: Charge,
        caller: Option<&Arc<str>>,
        previous: Option<&Arc<ResponseProgress>>,
    ) -> CountedBytes {
        let stream = || STREAM.try_with(AbortHandle::clone).ok();
        let now_ms = self.memory.now_ms();
        let progress = self.pending.add_piece(
            bytes.len(),
            charge.buffer_bytes,
            caller,
            previous,
            stream,
            now_ms,
        );
        CountedBytes::new(bytes, charge, self, &progress)
    }

    /// Takes `memory_bytes` for a piece of `piece_bytes` from the buffer, or else from the reserve.
    fn charge(
        &self,
        piece_bytes: usize,
        memory_bytes: usize,
        caller: Option<&Arc<str>>,
    ) -> Result<Charge, BufferFull> {
        let kind = if piece_bytes > SMALL_RESPONSE_BYTES {
            PieceKind::Large
        } else {
            PieceKind::Small
        };
        let Err(full) = self.memory.add(memory_bytes, kind, caller) else {
            return Ok(Charge {
                buffer_bytes: memory_bytes,
                caller: caller.cloned(),
                reserved_bytes: 0,
            });
        };
        if kind == PieceKind::Small && self.reserve(memory_bytes) {
            return Ok(Charge {
                reserved_bytes: memory_bytes,
                ..Charge::default()
            });
        }
        self.memory.aborted.no_memory.increment();
        Err(full)
    }

    /// Takes `bytes` from the reserve. Returns false if they do not fit.
    fn reserve(&self, bytes: usize) -> bool {
        let add = |used: usize| Some(used + bytes).filter(|sum| *sum <= RESERVE_BYTES);
        self.reserved_bytes
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .is_ok()
    }

    /// Aborts responses that the client reads too slowly. `written_bytes` is what the connection has written
    /// so far. Call this about once per second.
    pub(crate) fn abort_stuck(&self, written_bytes: u64, bytes_per_s_min: u64) {
        let now_ms = self.memory.now_ms();
        self.pending
            .abort_stuck(written_bytes, bytes_per_s_min, now_ms, &self.memory.aborted);
        self.memory.relieve();
    }

    /// Returns when the connection must be closed, because an aborted response does not go away by itself.
    pub(crate) async fn must_close(&self) {
        self.pending.close_connection.notified().await;
    }
}

/// A piece of a response, counted until it is dropped.
pub(crate) struct CountedBytes {
    bytes: Bytes,
    /// `None` for bytes that are not counted.
    accounting: Option<Accounting>,
}

struct Accounting {
    buffer: Arc<ConnectionBuffer>,
    progress: Arc<ResponseProgress>,
    charge: Charge,
}

/// Where the memory of a piece counts.
#[derive(Default)]
struct Charge {
    /// In the buffer, and in the share of `caller`.
    buffer_bytes: usize,
    caller: Option<Arc<str>>,
    /// In the reserve of the connection.
    reserved_bytes: usize,
}

/// Bytes that are not counted.
impl From<Bytes> for CountedBytes {
    fn from(bytes: Bytes) -> Self {
        Self {
            bytes,
            accounting: None,
        }
    }
}

impl CountedBytes {
    fn new(
        bytes: Bytes,
        charge: Charge,
        buffer: &Arc<ConnectionBuffer>,
        progress: &Arc<ResponseProgress>,
    ) -> Self {
        let accounting = Accounting {
            buffer: buffer.clone(),
            progress: progress.clone(),
            charge,
        };
        Self {
            bytes,
            accounting: Some(accounting),
        }
    }

    /// The progress of the response that the bytes belong to.
    pub(crate) fn progress(&self) -> Option<&Arc<ResponseProgress>> {
        self.accounting
            .as_ref()
            .map(|accounting| &accounting.progress)
    }

    /// Splits off the last byte of a large response on HTTP/2. The task of a stream ends when it has handed
    /// over its last piece, and then nothing can reset the stream any more. The flow-control window opens for
    /// the last byte only after all others were sent, so the task lives until then.
    pub(crate) fn split_last(&mut self) -> Option<Self> {
        let accounting = self.accounting.as_mut()?;
        if self.bytes.len() <= SPLIT_BYTES || STREAM.try_with(|_| ()).is_err() {
            return None;
        }
        accounting.buffer.pending.split_piece(&accounting.progress);
        // both pieces share one allocation, which is freed with the last byte
        let charge = std::mem::take(&mut accounting.charge);
        let last = self.bytes.split_off(self.bytes.len() - 1);
        Some(Self::new(
            last,
            charge,
            &accounting.buffer,
            &accounting.progress,
        ))
    }
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Buf for CountedBytes {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if let Some(accounting) = &self.accounting {
            accounting.progress.record_sent(count);
        }
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        let Some(Accounting {
            buffer,
            progress,
            charge,
        }) = &self.accounting
        else {
            return;
        };
        progress.record_dropped(self.bytes.len());
        drop(std::mem::take(&mut self.bytes)); // free the memory before it counts as free
        buffer.pending.remove_piece(progress, charge.buffer_bytes);
        buffer
            .memory
            .subtract(charge.buffer_bytes, charge.caller.as_ref());
        buffer
            .reserved_bytes
            .fetch_sub(charge.reserved_bytes, Ordering::Relaxed);
    }
}
