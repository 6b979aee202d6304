//! Handlers that use the types of the crates `http` and `http-body`, as axum and tower do.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf as _, Bytes};
use http_body::Frame;
use tower_service::Service;

use super::body::{Body, Error};
use super::handler::{HandlerRequest, HandlerResponse, block_on};
use super::server::{ServerRequest, ServerResponse};

/// Passes a request to a tower service, such as an axum router, and returns its response. It needs
/// the Cargo feature `http`.
///
/// ```ignore
/// #[http]
/// fn serve(request: http::Request<oprc::http::Body>) -> axum::response::Response {
///     oprc::http::serve(router(), request)
/// }
/// ```
///
/// # Panics
/// If the service waits for an async runtime such as Tokio, which a component does not have.
pub fn serve<S, B>(mut service: S, request: http::Request<B>) -> S::Response
where
    S: Service<http::Request<B>, Error = Infallible>,
{
    let Ok(()) = block_on(poll_fn(|context| service.poll_ready(context)));
    let Ok(response) = block_on(service.call(request));
    response
}

/// Polling blocks until the next bytes have arrived.
impl http_body::Body for Body {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let piece = self.get_mut().next_piece().transpose();
        Poll::Ready(piece.map(|piece| piece.map(|bytes| Frame::data(bytes.into()))))
    }
}

impl HandlerRequest for http::Request<Body> {
    fn from_server(request: ServerRequest) -> Self {
        let mut target = request.path;
        if !request.query.is_empty() {
            target = format!("{target}?{}", request.query);
        }
        let mut builder = http::Request::builder()
            .method(&*request.method)
            .uri(target);
        for (name, value) in request.headers {
            // As a string, a value could only be ASCII.
            builder = builder.header(name, value.into_bytes());
        }
        // The host has parsed the request with the same crate.
        builder.body(request.body).expect("the request is valid")
    }
}

/// Each frame of the body is sent when it exists. Trailers are dropped.
impl<B> HandlerResponse for http::Response<B>
where
    B: http_body::Body<Error: Into<Box<dyn std::error::Error>>> + 'static,
{
    fn into_server(self) -> ServerResponse {
        let (head, body) = self.into_parts();
        let mut response = ServerResponse::new(head.status.as_u16());
        for (name, value) in &head.headers {
            response = response.exact_header(name.as_str(), value.as_bytes());
        }

        let mut body = Box::pin(body);
        let next_frame = move || block_on(poll_fn(|context| body.as_mut().poll_frame(context)));
        response.stream(std::iter::from_fn(next_frame).filter_map(|frame| {
            // The panic breaks the response off, so the client cannot take it for complete.
            let frame = frame.unwrap_or_else(|error| {
                panic!("the body of the response has failed: {}", error.into())
            });
            let mut data = frame.into_data().ok()?;
            Some(Vec::from(data.copy_to_bytes(data.remaining())))
        }))
    }
}
