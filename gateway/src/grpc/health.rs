//! The standard health service (`grpc.health.v1`). It reports the state of `/readyz`, for the whole server
//! (the empty service name) and for each service.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::AbortHandle;
use futures::stream::{BoxStream, unfold};
use http_body_util::{BodyExt as _, Full};
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tonic::codegen::Service as _;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::message_check::{PREFIX_BYTES, only_message};
use super::{pb, status};
use crate::handlers::health;
use crate::http::client_address::ClientSource;
use crate::response_buffer::STREAM;
use crate::shared_state::GatewayState;

/// Interval at which a watched status is checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum size of a request.
const MESSAGE_BYTES_MAX: usize = 4 * 1024;

const SERVICE_NAMES: [&str; 4] = [
    "",
    pb::invocation_service_server::SERVICE_NAME,
    pb::object_service_server::SERVICE_NAME,
    pb::event_service_server::SERVICE_NAME,
];

/// The implementation of the service for one request, with the source of that request.
struct HealthService(Arc<GatewayState>, ClientSource);

/// Handles a request to the health service.
///
/// # Errors
/// `DEADLINE_EXCEEDED` if its message does not arrive in time; `RESOURCE_EXHAUSTED` if too many later requests wait for theirs.
pub(super) async fn handle_request(
    state: &Arc<GatewayState>,
    source: ClientSource,
    request: hyper::Request<Body>,
) -> Result<hyper::Response<Body>, Status> {
    let response = state
        .health_requests
        .wait(source, read_and_call(state, source, request));
    match timeout(Duration::from_millis(state.config.body_ms), response).await {
        Ok(Some(response)) => response,
        Ok(None) => Err(Status::resource_exhausted(
            "too many health requests wait for their messages",
        )),
        Err(_) => Err(Status::deadline_exceeded(
            "the request message did not arrive in time",
        )),
    }
}

/// Reads the body first, because tonic would decode any number of further messages.
async fn read_and_call(
    state: &Arc<GatewayState>,
    source: ClientSource,
    request: hyper::Request<Body>,
) -> Result<hyper::Response<Body>, Status> {
    let (parts, mut body) = request.into_parts();
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        if bytes.len() + data.len() > PREFIX_BYTES + MESSAGE_BYTES_MAX {
            let detail = format!("the request is larger than {MESSAGE_BYTES_MAX} bytes");
            return Err(Status::out_of_range(detail));
        }
        bytes.extend_from_slice(&data);
    }
    only_message(&bytes).map_err(status::from_error)?;
    let request = hyper::Request::from_parts(parts, Full::new(Bytes::from(bytes)));
    let mut server = HealthServer::new(HealthService(state.clone(), source))
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let Ok(response) = server.call(request).await;
    Ok(response)
}

fn serving_status(state: &GatewayState, service: &str) -> ServingStatus {
    if !SERVICE_NAMES.contains(&service) {
        return ServingStatus::ServiceUnknown;
    }
    if health::ready(state).is_ok() {
        ServingStatus::Serving
    } else {
        ServingStatus::NotServing
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status as i32,
    }
}

#[tonic::async_trait]
impl Health for HealthService {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match serving_status(&self.0, &request.into_inner().service) {
            ServingStatus::ServiceUnknown => {
                Err(Status::not_found("the gateway has no service of this name"))
            }
            known => Ok(Response::new(response(known))),
        }
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let service = request.into_inner().service;
        // a reset ends the stream even if its client reads nothing
        let stream = STREAM
            .try_with(AbortHandle::clone)
            .map_err(|_| Status::internal("the health watch has no HTTP/2 stream"))?;
        let place = self.0.health_watches.enter(self.1, stream);
        let changes = unfold(
            (self.0.clone(), service, None, place),
            |(state, service, last, place)| async move {
                loop {
                    let current = serving_status(&state, &service);
                    if last != Some(current) {
                        return Some((
                            Ok(response(current)),
                            (state, service, Some(current), place),
                        ));
                    }
                    sleep(CHECK_INTERVAL).await;
                }
            },
        );
        Ok(Response::new(changes.boxed()))
    }
}
