//! Server reflection, in the current version and in the previous one (`v1alpha`), which many tools still use.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::{AbortHandle, BoxFuture};
use futures::{FutureExt as _, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::{Request, Response};
use tokio::sync::Semaphore;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic_reflection::server::{Builder, Error};

use super::pb::DESCRIPTORS;
use super::status;
use crate::http::client_address::ClientSource;
use crate::response_buffer::STREAM;
use crate::shared_state::GatewayState;

/// Maximum size of a request.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;
/// Maximum size of the requests of a stream that wait for their responses.
const BACKLOG_BYTES_MAX: usize = 64 * 1024;
/// What a waiting frame counts in addition to its data.
const FRAME_OVERHEAD_BYTES: usize = 64;

type ReflectionServer =
    Box<dyn Fn(Request<Body>) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

static V1: LazyLock<Result<ReflectionServer, Error>> = LazyLock::new(|| {
    let server = builder()
        .build_v1()?
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(Box::new(move |request| {
        server
            .clone()
            .call(request)
            .map(|Ok(response)| response)
            .boxed()
    }))
});

static V1_ALPHA: LazyLock<Result<ReflectionServer, Error>> = LazyLock::new(|| {
    let server = builder()
        .build_v1alpha()?
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(Box::new(move |request| {
        server
            .clone()
            .call(request)
            .map(|Ok(response)| response)
            .boxed()
    }))
});

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// Handles a request to the reflection service `service`. It holds a place until its response ends, or a later stream needs it.
pub(super) async fn handle_request(
    state: &GatewayState,
    service: &str,
    source: ClientSource,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let server = match service {
        "grpc.reflection.v1.ServerReflection" => &*V1,
        "grpc.reflection.v1alpha.ServerReflection" => &*V1_ALPHA,
        _ => return Err(status::unknown_service()),
    };
    // a reset ends the stream even if its client reads nothing
    let stream = STREAM
        .try_with(AbortHandle::clone)
        .map_err(|_| Status::internal("the reflection request has no HTTP/2 stream"))?;
    let place = state.reflection_streams.enter(source, stream);
    let (parts, body) = request.into_parts();
    let (body, reader) = read_ahead(body, &state.background_tasks);
    let request = Request::from_parts(parts, body);
    // the response owns the reader: otherwise the task of tonic that waits for requests would outlive an aborted response
    let keep_place = move |frame: Frame<Bytes>| {
        let _place = &place;
        let _reader = &reader;
        frame
    };
    match server {
        Ok(server) => Ok(server(request)
            .await
            .map(|body| Body::new(body.map_frame(keep_place).map_frame(with_short_status)))),
        Err(error) => Err(Status::internal(format!(
            "cannot read the service descriptors: {error}"
        ))),
    }
}

/// Reads the frames of `body` as they arrive, and ends it beyond [`BACKLOG_BYTES_MAX`]. tonic stops reading while the client reads no
/// responses. A client without a key could so use up the flow-control window of a connection that a proxy shares with others.
/// The returned body also ends when the handle of the reader is dropped.
fn read_ahead(mut body: Body, tasks: &TaskTracker) -> (Body, AbortOnDropHandle<()>) {
    let (sender, backlog) = mpsc::unbounded();
    let reader = AbortOnDropHandle::new(tasks.spawn(async move {
        let free_bytes = Arc::new(Semaphore::new(BACKLOG_BYTES_MAX));
        while let Some(Ok(frame)) = body.frame().await {
            let data = frame.into_data().unwrap_or_default();
            let bytes = u32::try_from(data.len() + FRAME_OVERHEAD_BYTES).unwrap_or(u32::MAX);
            let Ok(permit) = free_bytes.clone().try_acquire_many_owned(bytes) else {
                return;
            };
            if sender.unbounded_send((data, permit)).is_err() {
                return;
            }
        }
    }));
    let frames = backlog.map(|(data, _permit)| Ok::<_, Status>(Frame::data(data)));
    (Body::new(StreamBody::new(frames)), reader)
}

/// The status for an unknown symbol or file repeats its name.
fn with_short_status(mut frame: Frame<Bytes>) -> Frame<Bytes> {
    if let Some(trailers) = frame.trailers_mut() {
        status::shorten_message(trailers);
    }
    frame
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn request_ends_beyond_the_backlog() {
        let fitting = BACKLOG_BYTES_MAX - FRAME_OVERHEAD_BYTES;
        for (sent, received) in [(fitting, fitting), (fitting + 1, 0)] {
            let body = Body::new(http_body_util::Full::new(Bytes::from(vec![0; sent])));
            let (body, _reader) = read_ahead(body, &TaskTracker::new());
            assert_eq!(body.collect().await.unwrap().to_bytes().len(), received);
        }
    }

    #[test]
    fn descriptors_are_valid() {
        assert!(V1.is_ok() && V1_ALPHA.is_ok());
    }
}
