//! Server reflection, in the current version and in the previous one (`v1alpha`), which many tools still use.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::BoxFuture;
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

/// Handles a request to the reflection service `service`. It holds a permit until both request and response end.
pub(super) async fn handle_request(
    state: &GatewayState,
    service: &str,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let server = match service {
        "grpc.reflection.v1.ServerReflection" => &*V1,
        "grpc.reflection.v1alpha.ServerReflection" => &*V1_ALPHA,
        _ => return Err(status::unknown_service()),
    };
    let permit = state.reflection_streams.clone().try_acquire_owned();
    let permit = permit.map_err(|_| {
        Status::resource_exhausted("the gateway has too many open reflection streams")
    })?;
    let permit = Arc::new(permit);
    let keep_permit = move |frame| {
        let _permit = &permit;
        frame
    };
    let request = request.map(|body| read_ahead(body, &state.background_tasks));
    // a task of tonic reads the request, and can outlive an aborted response
    let request = request.map(|body| Body::new(body.map_frame(keep_permit.clone())));
    match server {
        Ok(server) => Ok(server(request)
            .await
            .map(|body| Body::new(body.map_frame(keep_permit).map_frame(with_short_status)))),
        Err(error) => Err(Status::internal(format!(
            "cannot read the service descriptors: {error}"
        ))),
    }
}

/// Reads the frames of `body` as they arrive, and ends it beyond [`BACKLOG_BYTES_MAX`]. tonic stops reading while the client reads no
/// responses. A client without a key could so use up the flow-control window of a connection that a proxy shares with others.
fn read_ahead(mut body: Body, tasks: &TaskTracker) -> Body {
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
    Body::new(StreamBody::new(backlog.map(move |(data, _permit)| {
        let _reader = &reader;
        Ok::<_, Status>(Frame::data(data))
    })))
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
            let body = read_ahead(body, &TaskTracker::new());
            assert_eq!(body.collect().await.unwrap().to_bytes().len(), received);
        }
    }

    #[test]
    fn descriptors_are_valid() {
        assert!(V1.is_ok() && V1_ALPHA.is_ok());
    }
}
