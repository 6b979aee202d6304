//! The HTTP state of a turn, and `wasi:http/client` of WASI 0.3.
//!
//! [`OutgoingRequests`] checks, sends and records each request, as for WASI 0.2.
//!
//! The head of a response and the end of its body are events of an [`EventOrder`]. The parts of the
//! body are not: a response that is requested again arrives in other parts.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt as _;
use hyper::Request;
use hyper::body::{Body, Frame};
use wasmtime_wasi::runtime::spawn;
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpCtx, WasiHttpHooks};

use super::exchange::ResponseHead;
use super::outgoing_handler::{BODY_CHUNK_BYTES, OutgoingRequests, PendingResponse};
use crate::journal::{Event, EventOrder};

/// The context of `wasi:http`, and the requests that the turn sends. It belongs to the turn's
/// store, so no other turn can see it.
pub(crate) struct HttpState {
    pub(crate) ctx: WasiHttpCtx,
    pub(crate) outgoing: AsyncRequests,
}

/// The HTTP requests of one turn, as WASI 0.3 sends them.
pub(crate) struct AsyncRequests {
    /// Also has the turn's requests of WASI 0.2, so that both count towards the same limits.
    pub(crate) requests: OutgoingRequests,
    /// `None` if the run is never repeated.
    pub(crate) order: Option<Arc<EventOrder>>,
}

impl WasiHttpHooks for AsyncRequests {
    fn send_request(
        &mut self,
        request: Request<WasiBody>,
        options: Option<RequestOptions>,
        processed: Box<dyn Future<Output = Result<(), Error>> + Send>,
    ) -> PendingResponse {
        // The event loop stands still while the guest calls another object. That call may wait for
        // this request.
        let response = spawn(receive(
            self.requests.send_request(request, options, processed),
        ));
        let Some(order) = &self.order else {
            return Box::new(response);
        };
        let head = order.event();
        let end = order.event();
        Box::new(async move {
            let (response, connection) = head.after(response).await?;
            let ordered = |inner| OrderedBody {
                inner,
                end,
                has_ended: false,
                last: None,
            };
            Ok((response.map(ordered).map(WasiBody::new), connection))
        })
    }

    fn p3_outgoing_body_chunk_size(&mut self) -> usize {
        BODY_CHUNK_BYTES
    }
}

/// Waits for the head of a response, and goes on to receive its body. The body reports a failure of
/// the connection.
async fn receive(response: PendingResponse) -> Result<ResponseHead, Error> {
    let (response, connection) = Box::into_pin(response).await?;
    let connection = spawn(Box::into_pin(connection)).map(|_| Ok(()));
    Ok((response, Box::new(connection)))
}

/// The body of a response, which ends in the order of the turn's events.
struct OrderedBody {
    inner: WasiBody,
    end: Event,
    has_ended: bool,
    /// The trailers or the error that `inner` has ended with.
    last: Option<Result<Frame<Bytes>, Error>>,
}

impl Body for OrderedBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        if !self.has_ended {
            match ready!(Pin::new(&mut self.inner).poll_frame(cx)) {
                Some(Ok(frame)) if frame.is_data() => return Poll::Ready(Some(Ok(frame))),
                last => self.last = last,
            }
            self.has_ended = true;
        }
        ready!(self.end.poll_delivery(cx));
        Poll::Ready(self.last.take())
    }
}
