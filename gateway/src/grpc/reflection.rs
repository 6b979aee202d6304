//! Server reflection, in the current version and in the previous one (`v1alpha`), which many tools still use.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use hyper::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic_reflection::server::{Builder, Error};

use super::pb::DESCRIPTORS;
use super::status;
use crate::shared_state::GatewayState;

/// Maximum size of a request.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;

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

/// The status for an unknown symbol or file repeats its name.
fn with_short_status(mut frame: Frame<Bytes>) -> Frame<Bytes> {
    if let Some(trailers) = frame.trailers_mut() {
        status::shorten_message(trailers);
    }
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_valid() {
        assert!(V1.is_ok() && V1_ALPHA.is_ok());
    }
}
