//! Ends an HTTP/2 connection on which nothing happens: its client sends no requests, or takes no
//! responses. hyper would keep it as long as the client answers pings. For HTTP/1.1 it has a
//! timeout of its own.
//!
//! After one idle period, the gateway sends GOAWAY (RFC 9113, section 6.8). A request that crosses
//! this frame is still served, and the client sends later ones on a new connection. A connection
//! that is still open after another idle period has a stalled client, and is dropped.

use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use axum_server::ConnectionShutdown;
use hyper::body::Frame;

/// A smaller write can be a ping or its answer.
const RESPONSE_BYTES_MIN: usize = 128;

/// What happens on one connection.
#[derive(Default)]
pub(super) struct Activity {
    /// Sends GOAWAY. The first request of HTTP/2 sets it, so it stays empty for HTTP/1.1.
    shutdown: OnceLock<ConnectionShutdown>,
    has_sent_goaway: AtomicBool,
    /// Requests for which the client waits for the gateway.
    working: AtomicUsize,
    has_progressed: AtomicBool,
}

impl Activity {
    /// Counts a request of HTTP/2 as work, until the head of its response is ready.
    pub(super) fn begin(self: &Arc<Self>, request: &Request) -> Working {
        if let Some(shutdown) = request.extensions().get::<ConnectionShutdown>() {
            self.shutdown.get_or_init(|| shutdown.clone());
        }
        Working::new(self)
    }

    pub(super) fn record_write(&self, bytes: usize) {
        self.has_progressed
            .fetch_or(bytes >= RESPONSE_BYTES_MIN, Relaxed);
    }

    /// Ends a period, and sends GOAWAY if nothing has happened in it. Returns whether the
    /// connection must be dropped, because it is idle although it has got GOAWAY before.
    pub(super) fn end_period(&self) -> bool {
        let has_progressed = self.has_progressed.swap(false, Relaxed);
        let is_idle = self.working.load(Relaxed) == 0 && !has_progressed;
        let Some(shutdown) = self.shutdown.get().filter(|_| is_idle) else {
            return false;
        };
        shutdown.graceful_shutdown();
        self.has_sent_goaway.swap(true, Relaxed)
    }
}

/// Counts in [`Activity::working`] until it is dropped.
pub(super) struct Working(Arc<Activity>);

impl Working {
    fn new(activity: &Arc<Activity>) -> Self {
        activity.working.fetch_add(1, Relaxed);
        Self(activity.clone())
    }

    /// Ends the work on a request. The gateway works again while the body of the response waits for
    /// data.
    pub(super) fn end(self, response: Response) -> Response {
        if response.size_hint().exact().is_some() {
            return response;
        }
        response.map(|body| {
            Body::new(StreamedBody {
                body,
                activity: self.0.clone(),
                working: None,
            })
        })
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        self.0.has_progressed.store(true, Relaxed);
        self.0.working.fetch_sub(1, Relaxed);
    }
}

struct StreamedBody {
    body: Body,
    activity: Arc<Activity>,
    working: Option<Working>,
}

impl HttpBody for StreamedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        self.working = polled.is_pending().then(|| Working::new(&self.activity));
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
