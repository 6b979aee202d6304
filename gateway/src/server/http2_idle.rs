//! Notices an HTTP/2 connection on which nothing happens: its client sends no requests, or takes no
//! responses. hyper would keep it as long as the client answers pings. For HTTP/1.1 it has a
//! timeout of its own.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use hyper::body::Frame;
use tower::ServiceExt;

/// A smaller write can be a ping or its answer.
const RESPONSE_BYTES_MIN: usize = 128;

/// What happens on one connection.
#[derive(Default)]
pub(super) struct Activity {
    is_http2: AtomicBool,
    /// Requests for which the client waits for the gateway.
    working: AtomicUsize,
    has_progressed: AtomicBool,
}

impl Activity {
    /// Serves a request of HTTP/2. The gateway works until the head of the response is ready, and
    /// while the body waits for data.
    pub(super) async fn serve(self: Arc<Self>, router: Router, request: Request) -> Response {
        self.is_http2.store(true, Relaxed);
        let _working = Working::new(&self);
        let Ok(response) = router.oneshot(request).await;
        if response.size_hint().exact().is_some() {
            return response;
        }
        response.map(|body| {
            Body::new(StreamedBody {
                body,
                activity: self.clone(),
                working: None,
            })
        })
    }

    pub(super) fn record_write(&self, bytes: usize) {
        self.has_progressed
            .fetch_or(bytes >= RESPONSE_BYTES_MIN, Relaxed);
    }

    /// Whether nothing has happened since the last call.
    pub(super) fn was_idle(&self) -> bool {
        let has_progressed = self.has_progressed.swap(false, Relaxed);
        self.is_http2.load(Relaxed) && self.working.load(Relaxed) == 0 && !has_progressed
    }
}

/// Counts in [`Activity::working`] until it is dropped.
struct Working(Arc<Activity>);

impl Working {
    fn new(activity: &Arc<Activity>) -> Self {
        activity.working.fetch_add(1, Relaxed);
        Self(activity.clone())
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
