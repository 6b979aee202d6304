//! All services as one router, and the operations of their methods.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use axum::middleware::{from_fn, map_request_with_state, map_response_with_state};
use axum::response::Response;
use futures::{StreamExt as _, stream};
use http_body_util::{BodyStream, Full, StreamBody};
use hyper::body::Frame;
use oprc_types::limits::{KIB, REQUEST_BYTES_MAX};
use tokio::time::sleep;
use tonic::Status;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::{HealthReporter, health_reporter};
use tonic_reflection::server::{Builder, Error};
use tower::ServiceExt as _;

use super::events::Events;
use super::invocations::Invocations;
use super::message_check::{check_body, check_message};
use super::objects::Objects;
use super::pb::DESCRIPTORS;
use super::pb::event_service_server::{EventServiceServer, SERVICE_NAME as EVENTS};
use super::pb::invocation_service_server::{InvocationServiceServer, SERVICE_NAME as INVOCATIONS};
use super::pb::object_service_server::{ObjectServiceServer, SERVICE_NAME as OBJECTS};
use super::status::status_code;
use crate::context::Context;
use crate::error::ApiError;
use crate::events::Hubs;
use crate::http::operation::{Operation, Scope};
use crate::limits::Load::{self, Call, Probe, Stream};
use crate::state::GatewayState;

const HEALTH: &str = "grpc.health.v1.Health";
const REFLECTION: &str = "grpc.reflection.v1.ServerReflection";
/// The previous version, which many tools still use.
const REFLECTION_ALPHA: &str = "grpc.reflection.v1alpha.ServerReflection";

/// Maximum size of a request that has only names, conditions and positions.
const SMALL: usize = 128 * KIB;
/// Maximum size of a request with arguments or the values of fields.
const LARGE: usize = REQUEST_BYTES_MAX + 64 * KIB;
/// Maximum size of a message that needs no credentials.
const PUBLIC: usize = 4 * KIB;

/// Each method with the name of the same operation in REST, and the size of its request.
const METHODS: [(&str, &str, &str, Load, Option<usize>); 20] = [
    (INVOCATIONS, "Invoke", "invoke", Call, Some(LARGE)),
    (INVOCATIONS, "Submit", "submit", Call, Some(LARGE)),
    (
        INVOCATIONS,
        "GetInvocation",
        "read invocation",
        Stream,
        Some(SMALL),
    ),
    (OBJECTS, "Get", "read object", Call, Some(SMALL)),
    (OBJECTS, "Put", "replace object", Call, Some(LARGE)),
    (OBJECTS, "Patch", "change object", Call, Some(LARGE)),
    (OBJECTS, "Delete", "delete object", Call, Some(SMALL)),
    (OBJECTS, "GetField", "read field", Call, Some(SMALL)),
    (OBJECTS, "PutField", "write field", Call, Some(LARGE)),
    (OBJECTS, "DeleteField", "delete field", Call, Some(SMALL)),
    (OBJECTS, "ListFields", "list fields", Call, Some(SMALL)),
    (OBJECTS, "List", "list objects", Call, Some(SMALL)),
    (OBJECTS, "Find", "list objects", Call, Some(SMALL)),
    (OBJECTS, "Count", "count objects", Call, Some(SMALL)),
    (OBJECTS, "Query", "query objects", Call, Some(SMALL)),
    (EVENTS, "Watch", "watch", Stream, Some(SMALL)),
    (HEALTH, "Check", "health", Probe, Some(PUBLIC)),
    (HEALTH, "Watch", "health", Probe, Some(PUBLIC)),
    // their requests are streams
    (
        REFLECTION,
        "ServerReflectionInfo",
        "reflection",
        Probe,
        None,
    ),
    (
        REFLECTION_ALPHA,
        "ServerReflectionInfo",
        "reflection",
        Probe,
        None,
    ),
];

/// The operations of all methods. Those of oprc check their permission themselves, because the
/// message names the class.
pub(crate) fn operations() -> impl Iterator<Item = Operation> {
    METHODS
        .into_iter()
        .map(|(service, method, name, load, body_bytes_max)| Operation {
            name,
            route: format!("/{service}/{method}"),
            method: Some(Method::POST),
            scope: if load == Probe {
                Scope::Public
            } else {
                Scope::Authenticated
            },
            load,
            body_bytes_max,
            query: None,
            is_web_socket: false,
            admits_visitors: service == INVOCATIONS,
        })
}

/// The routes of all services. It has no fallback, so it can be merged with the REST routes.
pub(crate) fn router(state: &Arc<GatewayState>, hubs: &Arc<Hubs>) -> Router {
    let (reporter, health) = health_reporter();
    state.spawn(report_health(state.clone(), reporter));
    let health = Routes::from(Router::new())
        .add_service(health)
        .into_axum_router();
    let services =
        Routes::from(health.route_layer(map_response_with_state(state.clone(), end_response)))
            .add_service(invocations())
            .add_service(ObjectServiceServer::new(Objects).max_decoding_message_size(LARGE))
            .add_service(EventServiceServer::new(Events(hubs.clone())));
    let services = services
        .into_axum_router()
        .route_layer(from_fn(check_message));
    match reflection() {
        Ok(reflection) => services
            .merge(reflection.route_layer(map_request_with_state(state.clone(), end_request))),
        Err(error) => {
            tracing::error!(%error, "cannot read the descriptors for gRPC reflection");
            services
        }
    }
}

/// The route of `Invoke`, if that is `path`.
pub(crate) fn route_of_call(path: &str) -> Option<&'static str> {
    const INVOKE: &str = "/oprc.v1.InvocationService/Invoke";
    (path == INVOKE).then_some(INVOKE)
}

/// Serves a request for [`route_of_call`] that has passed the layers, without the router.
///
/// # Errors
/// Those of [`check_body`].
pub(crate) async fn serve_call(
    context: &Context,
    mut parts: Parts,
    body: Bytes,
) -> Result<Response, ApiError> {
    check_body(&body)?;
    parts.extensions.insert(context.clone());
    let request = Request::from_parts(parts, Full::new(body));
    let Ok(response) = invocations().oneshot(request).await;
    Ok(response.map(Body::new))
}

fn invocations() -> InvocationServiceServer<Invocations> {
    InvocationServiceServer::new(Invocations).max_decoding_message_size(LARGE)
}

fn reflection() -> Result<Router, Error> {
    let builder = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            // the details of errors, which no message of a service refers to
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
    };
    let routes = Routes::from(Router::new())
        .add_service(builder().build_v1()?.max_decoding_message_size(PUBLIC))
        .add_service(builder().build_v1alpha()?.max_decoding_message_size(PUBLIC));
    Ok(routes.into_axum_router())
}

/// Ends a stream of requests when the gateway shuts down. The responses of reflection end with it.
async fn end_request(State(state): State<Arc<GatewayState>>, request: Request) -> Request {
    let shutdown = state.shutdown.clone().cancelled_owned();
    request.map(|body| Body::from_stream(body.into_data_stream().take_until(shutdown)))
}

/// Ends a response with `UNAVAILABLE` when the gateway shuts down. A watch of the health has no end
/// of its own.
async fn end_response(State(state): State<Arc<GatewayState>>, response: Response) -> Response {
    if status_code(response.headers()) != tonic::Code::Ok {
        return response; // it must not get a body
    }
    // A response that ends by itself has its own trailers, after which hyper reads no further
    // frame.
    let stopping = stream::once(async {
        let mut trailers = HeaderMap::new();
        let added = Status::unavailable("the gateway is shutting down").add_header(&mut trailers);
        added
            .map(|()| Frame::trailers(trailers))
            .map_err(axum::Error::new)
    });
    let shutdown = state.shutdown.clone().cancelled_owned();
    response.map(|body| {
        let frames = BodyStream::new(body).take_until(shutdown);
        Body::new(StreamBody::new(frames.chain(stopping)))
    })
}

/// Reports the state of `/readyz` for the whole server, which has the empty name, and for each
/// service.
async fn report_health(state: Arc<GatewayState>, reporter: HealthReporter) {
    /// Answers to pings also change the readiness, and the directory does not report those.
    const POLL_INTERVAL: Duration = Duration::from_secs(1);

    let mut catalogs = state.mesh.directory().watch_catalog();
    let mut hosts = state.mesh.directory().watch_live_nodes();
    let mut detours = state.mesh.directory().watch_detours();
    let mut last = None;
    loop {
        let status = match state.check_ready() {
            Ok(()) => ServingStatus::Serving,
            Err(_) => ServingStatus::NotServing,
        };
        if last.replace(status) != Some(status) {
            for service in ["", INVOCATIONS, OBJECTS, EVENTS] {
                reporter.set_service_status(service, status).await;
            }
        }
        tokio::select! {
            Ok(()) = catalogs.changed() => {}
            Ok(()) = hosts.changed() => {}
            Ok(()) = detours.changed() => {}
            () = sleep(POLL_INTERVAL) => {}
            () = state.shutdown.cancelled() => return,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn every_method_has_an_operation_that_needs_credentials() {
        let mut paths = Vec::new();
        for file in FileDescriptorSet::decode(DESCRIPTORS).unwrap().file {
            for service in &file.service {
                let methods = service.method.iter();
                paths.extend(methods.map(|method| {
                    format!("/{}.{}/{}", file.package(), service.name(), method.name())
                }));
            }
        }
        let own = operations().filter(|operation| operation.scope == Scope::Authenticated);
        let mut routes: Vec<_> = own.map(|operation| operation.route).collect();
        paths.sort();
        routes.sort();
        assert_eq!(routes, paths);
    }

    #[test]
    fn descriptors_are_valid() {
        assert!(reflection().is_ok());
    }
}
