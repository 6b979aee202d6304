//! Request bodies: read completely within limits of size, time and memory, or chunk by chunk.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use http_body_util::{BodyExt as _, BodyStream};
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::EXPECT;
use hyper::http::request::Parts;
use oprc_types::error::{Code, Execution};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::TaskTracker;

use super::incoming_body::{BodyAborted, IncomingBody};
use super::min_data_rate::{DataRateCheck, RATE_WINDOW_MS};
use crate::admission::{Admission, CallerShare, WaitingRoom};
use crate::http::api_error::ApiError;
use crate::http::client_address::ClientSource;

/// The first bytes of a body that need no share of the memory for bodies.
pub(crate) const UNCOUNTED_BYTES: usize = 64 * 1024;
/// Arguments and values up to this size are copied out of their request. Caches of a host keep no larger ones.
pub(crate) const DETACHED_BYTES_MAX: usize = 256 * 1024;
/// After an early response, the gateway still reads the rest of the body, up to this many bytes ...
const DISCARDED_BYTES_MAX: usize = 128 * 1024 * 1024;
/// ... and for this long. Otherwise the client would see a broken connection instead of the response.
const DISCARD_MS: u64 = 10_000;

/// Discards the bodies of requests that got an early response. These requests hold no permit, and need no credentials.
pub(crate) struct BodyDiscarder {
    tasks: TaskTracker,
    room: Arc<WaitingRoom>,
}

impl BodyDiscarder {
    /// Discards up to `bodies_max` bodies at a time, in `tasks`. With one more, it gives up the oldest of the largest source.
    pub(crate) fn new(tasks: TaskTracker, bodies_max: usize) -> Arc<Self> {
        let room = WaitingRoom::new(bodies_max);
        Arc::new(Self { tasks, room })
    }

    fn start(&self, body: IncomingBody, source: ClientSource) {
        let room = self.room.clone();
        let discarded = timeout(Duration::from_millis(DISCARD_MS), discard(body));
        self.tasks
            .spawn(async move { room.wait(source, discarded).await });
    }
}

/// The body of a request in progress.
pub(crate) struct RequestBody {
    body: Option<IncomingBody>,
    /// The client waits for `100 Continue`, and sends no body if it gets an error instead.
    expects_continue: bool,
    source: ClientSource,
    discarder: Arc<BodyDiscarder>,
    pub(crate) data_rate: DataRateCheck,
}

impl RequestBody {
    /// Wraps the body of a request from `source` with this head. `discarder` gets what remains unread.
    pub(crate) fn new(
        body: IncomingBody,
        head: &Parts,
        source: ClientSource,
        discarder: &Arc<BodyDiscarder>,
        bytes_per_s_min: u64,
    ) -> Self {
        Self {
            body: Some(body),
            expects_continue: head.headers.contains_key(EXPECT),
            source,
            discarder: discarder.clone(),
            data_rate: DataRateCheck::new(bytes_per_s_min, Instant::now()),
        }
    }

    /// Hands the unread rest to the discarder. The body is then empty.
    pub(crate) fn discard(&mut self) {
        if let Some(body) = self.body.take()
            && !body.is_end_stream()
            && !self.expects_continue
        {
            self.discarder.start(body, self.source);
        }
    }

    /// Remaining bytes according to `Content-Length`.
    pub(crate) fn declared_bytes(&self) -> Option<u64> {
        self.body
            .as_ref()
            .map_or(Some(0), |body| body.size_hint().exact())
    }

    /// Returns the next chunk of data, or `None` at the end.
    ///
    /// # Errors
    /// `deadline` if no data arrives before `deadline` or the body is too slow; `invalid` if the client
    /// aborts.
    pub(crate) async fn next_chunk(
        &mut self,
        deadline: Instant,
    ) -> Result<Option<Bytes>, ApiError> {
        self.data_rate.resume(Instant::now());
        loop {
            let window_end = self.data_rate.window_end();
            let frame = timeout_at(deadline.min(window_end), self.frame()).await;
            if !self.data_rate.is_fast_enough(Instant::now()) {
                return Err(below_min_data_rate(self.data_rate.bytes_min));
            }
            let frame = match frame {
                Ok(Some(frame)) => frame.map_err(|error| aborted(&error))?,
                Ok(None) => return Ok(None),
                Err(_) if window_end < deadline => continue,
                Err(_) => return Err(timed_out()),
            };
            if let Ok(data) = frame.into_data() {
                self.data_rate.record(data.len());
                return Ok(Some(data));
            }
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyAborted;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyAborted>>> {
        let Some(body) = &mut self.body else {
            return Poll::Ready(None);
        };
        let polled = Pin::new(body).poll_frame(cx);
        match &polled {
            // nothing is left to discard
            Poll::Ready(None | Some(Err(_))) => self.body = None,
            Poll::Ready(Some(Ok(_))) => self.expects_continue = false,
            Poll::Pending => {}
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(IncomingBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body
            .as_ref()
            .map_or_else(|| SizeHint::with_exact(0), IncomingBody::size_hint)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.discard();
    }
}

async fn discard(body: IncomingBody) {
    let mut frames = BodyStream::new(body);
    let mut bytes = 0;
    while let Some(Ok(frame)) = frames.next().await {
        bytes += frame.data_ref().map_or(0, Bytes::len);
        if bytes > DISCARDED_BYTES_MAX {
            break;
        }
    }
}

/// A complete body with the permit for its memory. Keep it as long as the bytes are in use.
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    _memory: Vec<CallerShare>,
}

/// Reads the whole body of a request of `caller`. A body that arrives in one chunk is not copied.
///
/// # Errors
/// `payload-too-large` beyond `bytes_max`, at once if the request declares its size; `overloaded` without
/// free memory; `deadline` if it is incomplete at `deadline` or too slow; `invalid` if the client aborts.
pub(crate) async fn read_to_end(
    mut body: RequestBody,
    bytes_max: usize,
    deadline: Instant,
    admission: &Admission,
    caller: &str,
) -> Result<BufferedBody, ApiError> {
    let declared = body.declared_bytes();
    if declared.is_some_and(|declared| declared > bytes_max as u64) {
        return Err(too_large(bytes_max));
    }
    // memory is reserved for received bytes, not for declared ones: a client that sends nothing occupies
    // nothing
    let mut memory = Vec::new();
    let Some(first) = body.next_chunk(deadline).await? else {
        return Ok(BufferedBody {
            bytes: Bytes::new(),
            _memory: memory,
        });
    };
    if body.is_end_stream() && first.len() <= bytes_max {
        return Ok(BufferedBody {
            bytes: first,
            _memory: memory,
        });
    }
    let mut reserved = UNCOUNTED_BYTES;
    let mut bytes = BytesMut::new();
    let mut next = Some(first);
    while let Some(chunk) = next {
        let len = bytes.len() + chunk.len();
        if len > bytes_max {
            return Err(too_large(bytes_max));
        }
        while len > reserved {
            // doubles like the capacity of the buffer
            memory.push(admission.reserve_body_memory(caller, reserved)?);
            reserved *= 2;
        }
        // a client that chooses among many capacities can fragment the heap
        bytes.reserve(len.next_power_of_two() - bytes.len());
        bytes.extend_from_slice(&chunk);
        next = body.next_chunk(deadline).await?;
    }
    Ok(BufferedBody {
        bytes: bytes.freeze(),
        _memory: memory,
    })
}

/// Reserves memory for `bytes` that the gateway has built from a smaller request of `caller`, except for [`UNCOUNTED_BYTES`].
///
/// # Errors
/// `overloaded` without free memory.
pub(crate) fn reserve_expanded(
    admission: &Admission,
    caller: &str,
    bytes: usize,
) -> Result<Option<CallerShare>, ApiError> {
    let reserve = || admission.reserve_body_memory(caller, bytes - UNCOUNTED_BYTES);
    (bytes > UNCOUNTED_BYTES).then(reserve).transpose()
}

/// Copies a small part of a request. A host in this process may keep the part after the request, and counts only its length.
/// A slice would keep the whole body, which can be 32 MiB of padding.
pub(crate) fn detached(part: Bytes) -> Bytes {
    if part.len() > DETACHED_BYTES_MAX {
        return part;
    }
    Bytes::copy_from_slice(&part)
}

pub(crate) fn too_large(bytes_max: usize) -> ApiError {
    ApiError::new(
        Code::PayloadTooLarge,
        format!("the body is larger than {bytes_max} bytes"),
    )
    .execution(Execution::NotRun)
}

fn below_min_data_rate(bytes_min: u64) -> ApiError {
    let seconds = RATE_WINDOW_MS / 1_000;
    let detail = format!("the body arrives too slowly: less than {bytes_min} bytes in {seconds} s");
    ApiError::new(Code::Deadline, detail)
        .hint("send the body faster")
        .execution(Execution::NotRun)
}

pub(crate) fn timed_out() -> ApiError {
    ApiError::new(Code::Deadline, "the body did not arrive in time")
        .hint("send the body faster, or allow more time with X-Request-Timeout-Ms")
        .execution(Execution::NotRun)
}

fn aborted(error: &BodyAborted) -> ApiError {
    ApiError::invalid(format!("the body is incomplete: {error}")).execution(Execution::NotRun)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::admission::AdmissionLimits;

    #[test]
    fn expanded_request_past_the_uncounted_bytes_needs_memory() {
        let admission = Admission::new(AdmissionLimits {
            calls_min: 1,
            calls_max: 1,
            queue_delay_us: 1,
            body_bytes_max: 1_024,
            response_bytes_max: 1,
        });
        let _all = reserve_expanded(&admission, "", UNCOUNTED_BYTES + 1_024).unwrap();
        assert!(reserve_expanded(&admission, "", UNCOUNTED_BYTES).is_ok());
        assert!(reserve_expanded(&admission, "", UNCOUNTED_BYTES + 1).is_err());
    }
}
