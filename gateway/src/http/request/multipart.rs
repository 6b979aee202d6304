//! Reads `multipart/form-data` (RFC 7578) part by part, without buffering the body. axum's parser consumes
//! all data that its stream has ready. This module therefore passes it one small slice at a time, and limits what
//! it may hold.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};

use axum::body::Body;
use axum::extract::multipart::{Field, MultipartError};
use axum::extract::{DefaultBodyLimit, FromRequest as _, Multipart};
use bytes::Bytes;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use hyper::{Request, StatusCode};
use oprc_types::error::Code;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};

use crate::http::api_error::ApiError;
use crate::http::request::body::{RequestBody, timed_out};
use crate::http::request::incoming_body::BodyAborted;

/// Bytes of a body that may be preamble, boundaries and part headers. The parser searches all that it holds of them again
/// after each frame, and a frame can have one byte.
const UNPARSED_BYTES_MAX: usize = 8 * 1024;
/// Bytes that the parser gets at a time. It can hold one slice that it has not searched yet, which counts as unparsed.
const SLICE_BYTES: usize = UNPARSED_BYTES_MAX / 2;
/// Maximum length of a boundary (RFC 2046, 5.1.1).
const BOUNDARY_BYTES_MAX: usize = 70;

/// Reader of a multipart body.
pub(crate) struct MultipartReader {
    inner: Multipart,
    shared: Arc<ParserState>,
    deadline: Instant,
}

/// State that the reader shares with the body inside the parser.
#[derive(Default)]
struct ParserState {
    /// Bytes that the parser has received and not returned.
    unparsed_bytes: AtomicUsize,
    /// The body was below the minimum data rate.
    was_too_slow: AtomicBool,
}

impl MultipartReader {
    /// Starts to read `body`.
    ///
    /// # Errors
    /// `invalid` if the content type has no boundary, or one that is too long.
    pub(crate) async fn new(
        headers: &HeaderMap,
        body: RequestBody,
        deadline: Instant,
    ) -> Result<Self, ApiError> {
        let shared = Arc::new(ParserState::default());
        let rate_timer = Box::pin(sleep_until(body.data_rate.window_end()));
        let body = PacedBody {
            body,
            rest: Bytes::new(),
            was_polled: true,
            shared: shared.clone(),
            rate_timer,
        };
        let mut request = Request::new(Body::new(body));
        if let Some(content_type) = headers.get(CONTENT_TYPE) {
            if has_long_boundary(content_type.as_bytes()) {
                let detail = format!("the boundary has more than {BOUNDARY_BYTES_MAX} bytes");
                return Err(ApiError::invalid(detail));
            }
            request
                .headers_mut()
                .insert(CONTENT_TYPE, content_type.clone());
        }
        DefaultBodyLimit::disable().apply(&mut request); // each part has its own limit
        let inner = Multipart::from_request(request, &())
            .await
            .map_err(|rejection| {
                ApiError::invalid(rejection.body_text())
                    .hint("send Content-Type: multipart/form-data; boundary=...")
            })?;
        Ok(Self {
            inner,
            shared,
            deadline,
        })
    }

    /// Returns the next part, or `None` after the last. The caller must have read the previous part to its end.
    pub(crate) async fn next_part(&mut self) -> Result<Option<Part<'_>>, ApiError> {
        let shared = &*self.shared;
        let mut next_field = pin!(self.inner.next_field());
        let field = poll_fn(|cx| match next_field.as_mut().poll(cx) {
            Poll::Pending if shared.unparsed_bytes.load(Ordering::Relaxed) > UNPARSED_BYTES_MAX => {
                let detail = format!("no part begins within {UNPARSED_BYTES_MAX} bytes");
                Poll::Ready(Err(ApiError::invalid(detail)))
            }
            polled => polled.map_err(|error| shared.error(&error)),
        });
        let field = timeout_at(self.deadline, field)
            .await
            .map_err(|_| timed_out())??;
        Ok(field.map(|field| Part {
            field,
            shared,
            deadline: self.deadline,
        }))
    }
}

/// Whether a content type has a boundary past the limit. Checks each occurrence, because axum does not show its choice.
fn has_long_boundary(content_type: &[u8]) -> bool {
    let content_type = String::from_utf8_lossy(content_type).to_ascii_lowercase();
    content_type.match_indices("boundary=").any(|(at, name)| {
        let (value, end) = match &content_type.as_bytes()[at + name.len()..] {
            [b'"', quoted @ ..] => (quoted, b'"'),
            token => (token, b';'),
        };
        // the parser accepts a quote as the first byte
        let tail = value.get(1..=BOUNDARY_BYTES_MAX);
        tail.is_some_and(|tail| !tail.contains(&end))
    })
}

/// One part of a multipart body.
pub(crate) struct Part<'a> {
    field: Field<'a>,
    shared: &'a ParserState,
    deadline: Instant,
}

impl Part<'_> {
    /// The part's name, or an empty string.
    pub(crate) fn name(&self) -> &str {
        self.field.name().unwrap_or_default()
    }

    /// Returns the next chunk of the content, or `None` at its end.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>, ApiError> {
        let chunk = timeout_at(self.deadline, self.field.chunk())
            .await
            .map_err(|_| timed_out())?;
        let chunk = chunk.map_err(|error| self.shared.error(&error))?;
        self.shared
            .unparsed_bytes
            .fetch_sub(chunk.as_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        Ok(chunk)
    }

    /// Reads the whole content as text.
    ///
    /// # Errors
    /// `payload-too-large` beyond `bytes_max`, `invalid` if it is not UTF-8.
    pub(crate) async fn text(mut self, bytes_max: usize) -> Result<String, ApiError> {
        let mut text = Vec::new();
        while let Some(chunk) = self.next_chunk().await? {
            if text.len() + chunk.len() > bytes_max {
                let detail = format!("part {:?} is larger than {bytes_max} bytes", self.name());
                return Err(ApiError::new(Code::PayloadTooLarge, detail));
            }
            text.extend_from_slice(&chunk);
        }
        String::from_utf8(text)
            .map_err(|_| ApiError::invalid(format!("part {:?} is not UTF-8", self.name())))
    }
}

impl ParserState {
    /// The cause of a parser error.
    fn error(&self, error: &MultipartError) -> ApiError {
        if self.was_too_slow.load(Ordering::Relaxed) {
            timed_out()
        } else {
            malformed(error)
        }
    }
}

fn malformed(error: &MultipartError) -> ApiError {
    let detail = format!("the multipart body is malformed: {}", error.body_text());
    match error.status() {
        StatusCode::PAYLOAD_TOO_LARGE => ApiError::new(Code::PayloadTooLarge, detail),
        _ => ApiError::invalid(detail),
    }
}

/// Returns one slice of a frame, then `Pending` once, so that the parser processes the slice before it gets another.
struct PacedBody {
    body: RequestBody,
    /// The part of the last frame that the parser has not received.
    rest: Bytes,
    /// The last poll returned a frame; the next one returns `Pending`.
    was_polled: bool,
    shared: Arc<ParserState>,
    /// Expires at the end of the window for the data rate.
    rate_timer: Pin<Box<Sleep>>,
}

#[derive(Debug, thiserror::Error)]
enum PacedError {
    #[error("the body arrives too slowly")]
    Slow,
    #[error(transparent)]
    Body(#[from] BodyAborted),
}

impl PacedBody {
    fn next_slice(&mut self) -> Frame<Bytes> {
        let slice = self.rest.split_to(self.rest.len().min(SLICE_BYTES));
        self.shared
            .unparsed_bytes
            .fetch_add(slice.len(), Ordering::Relaxed);
        self.was_polled = true;
        Frame::data(slice)
    }

    fn reset_timer(&mut self) {
        let window_end = self.body.data_rate.window_end();
        self.rate_timer.as_mut().reset(window_end);
    }
}

impl hyper::body::Body for PacedBody {
    type Data = Bytes;
    type Error = PacedError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, PacedError>>> {
        if std::mem::take(&mut self.was_polled) {
            // the time in which the parser did not ask for data does not count
            self.body.data_rate.resume(Instant::now());
            self.reset_timer();
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if !self.rest.is_empty() {
            return Poll::Ready(Some(Ok(self.next_slice())));
        }
        let polled = Pin::new(&mut self.body)
            .poll_frame(cx)
            .map_err(PacedError::from);
        if let Poll::Ready(Some(Ok(frame))) = polled {
            let data = frame.into_data().unwrap_or_default();
            self.body.data_rate.record(data.len());
            self.rest = data;
            return Poll::Ready(Some(Ok(self.next_slice())));
        }
        while polled.is_pending() && self.rate_timer.as_mut().poll(cx).is_ready() {
            if !self.body.data_rate.is_fast_enough(Instant::now()) {
                self.shared.was_too_slow.store(true, Ordering::Relaxed);
                return Poll::Ready(Some(Err(PacedError::Slow)));
            }
            self.reset_timer();
        }
        polled
    }
}

#[cfg(test)]
mod fuzz_tests;
