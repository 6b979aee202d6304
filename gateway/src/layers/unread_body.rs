//! Reads the rest of a body that was rejected early. hyper would close the connection, and a client
//! that is still sending would see that instead of the response.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::header::EXPECT;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Frame, SizeHint};
use oprc_types::limits::MIB;
use tokio::runtime::Handle;
use tokio::time::timeout;

const DISCARDED_BYTES_MAX: usize = 128 * MIB;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// Wraps the body of a request, if it has one.
pub(super) fn discard_on_drop(request: Request) -> Request {
    if request.body().is_end_stream() {
        return request;
    }
    // such a client waits for `100 Continue`, and sends no body if it gets an error instead
    let is_arriving = !request.headers().contains_key(EXPECT);
    request.map(|body| Body::new(DiscardOnDrop { body, is_arriving }))
}

struct DiscardOnDrop {
    body: Body,
    is_arriving: bool,
}

impl HttpBody for DiscardOnDrop {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        self.is_arriving = matches!(polled, Poll::Pending | Poll::Ready(Some(Ok(_))));
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for DiscardOnDrop {
    fn drop(&mut self) {
        if self.is_arriving
            && !self.body.is_end_stream()
            && let Ok(runtime) = Handle::try_current()
        {
            let mut rest = Limited::new(std::mem::take(&mut self.body), DISCARDED_BYTES_MAX);
            let discard = async move { while let Some(Ok(_)) = rest.frame().await {} };
            runtime.spawn(timeout(DISCARD_TIMEOUT, discard));
        }
    }
}
