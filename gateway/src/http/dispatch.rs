//! Handles a request: finds the resource, admits the caller, and runs the handler. Every failure, including a
//! panic of the handler, becomes an error response that names the operation and its subject.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt as _;
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode, Uri};
use oprc_mesh::for_caller;
use oprc_telemetry::metrics::OVERFLOW;
use oprc_types::error::{Code, Execution};
use tokio::time::Instant;

use crate::admission::RequestKind;
use crate::auth::required_permission::required_permission;
use crate::auth::{Caller, Permission};
use crate::grpc;
use crate::handlers::invocation_request::MethodAddress;
use crate::handlers::{
    api_keys, async_invocations, audit, backup, backup_archive, call_listings, canary_promotion,
    class_config, class_http, class_statistics, class_suspension, classes, cluster_status, console,
    dead_letters, deploy, deployment_status, events, fields, health, held_turns, invoke,
    live_query, log_merge, log_split, logs, metrics_endpoint, nodes, object_count, object_json,
    object_query, objects, openapi, readonly_call, replica_verification, rollback, timers,
    web_socket,
};
use crate::http::api_error::ApiError;
use crate::http::client_address::ConnectionEnds;
use crate::http::connection_places::PlaceClaim;
use crate::http::csrf_protection;
use crate::http::request::body::RequestBody;
use crate::http::request::deadline::Deadline;
use crate::http::request::incoming_body::IncomingBody;
use crate::http::request::media_type::expect_no_encoding;
use crate::http::request::{dot_segments, head_memory, header_lists};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, without_body};
use crate::http::router::{Resource, Verb, parse_path};
use crate::internal_error_log::log_if_internal;
use crate::metrics::RequestOutcome;
use crate::shared_state::GatewayState;

/// Maximum length of path and query; a longer one gets 414.
const URI_BYTES_MAX: usize = 8 * 1024;
/// Error messages show this much of an unknown path.
const PATH_CHARS_SHOWN_MAX: usize = 256;

/// Handles one REST or gRPC request.
pub(crate) async fn handle_request(
    state: &Arc<GatewayState>,
    ends: &ConnectionEnds,
    request: Request<IncomingBody>,
) -> ApiResponse {
    // a gRPC request with too long a path gets 414, too
    if grpc::is_grpc(&request) && !is_too_long(request.uri()) {
        return Box::pin(grpc::handle_request(state, ends, request)).await;
    }
    let (parts, body) = request.into_parts();
    let bytes_per_s_min = state.config.bytes_per_s_min;
    let source = state.config.trusted_proxies.source(ends, &parts.headers);
    let body = RequestBody::new(body, &parts, source, &state.body_discarder, bytes_per_s_min);
    let start = Instant::now();
    let mut operation = OVERFLOW;
    let mut caller_name = None;
    let handled = AssertUnwindSafe(dispatch(
        state,
        ends,
        &parts,
        body,
        &mut operation,
        &mut caller_name,
    ))
    .catch_unwind()
    .await;
    let result = handled.unwrap_or_else(|_| {
        Err(
            ApiError::new(Code::Internal, "the gateway panicked on this request")
                .execution(Execution::Unknown),
        )
    });
    let outcome = RequestOutcome::Rest(result.as_ref().err().map(|error| error.problem().kind()));
    state
        .metrics
        .requests
        .record(operation, outcome, start.elapsed());
    let result = result.map_err(|error| {
        let path: String = parts
            .uri
            .path()
            .chars()
            .take(PATH_CHARS_SHOWN_MAX)
            .collect();
        let error = error.on(method_name(&parts.method), path);
        log_if_internal(error.problem());
        if let (Code::Denied, Some(caller)) = (error.problem().kind(), &caller_name) {
            let address = state.config.trusted_proxies.client_ip(ends, &parts.headers);
            state
                .rejections
                .denied(caller, Some(address), &error.problem().to_string());
        }
        error
    });
    let mut response = match result {
        Ok(response) => response,
        Err(error) => {
            let caller = caller_name.as_deref().unwrap_or_default();
            let encoder = &state.encoder;
            Box::pin(encoder.run_for_error(caller, error, ApiError::into_response)).await
        }
    };
    if parts.method == Method::HEAD {
        response = without_body(response);
    }
    response.body_mut().count_for(caller_name);
    response
}

/// Name of the method in error messages. HEAD appears as GET, because both must return the same head.
fn method_name(method: &Method) -> &str {
    if method == Method::HEAD {
        "GET"
    } else {
        method.as_str()
    }
}

/// Checks where the request comes from, finds the resource and handles the request. Sets `operation_name` and
/// `caller_name` once they are known.
async fn dispatch(
    state: &Arc<GatewayState>,
    ends: &ConnectionEnds,
    parts: &Parts,
    body: RequestBody,
    operation_name: &mut &'static str,
    caller_name: &mut Option<Arc<str>>,
) -> Result<ApiResponse, ApiError> {
    csrf_protection::check(&state.config, parts)?;
    if is_too_long(&parts.uri) {
        return Err(uri_too_long());
    }
    header_lists::check(&parts.headers)?;
    let resource = parse_path(parts.uri.path())?;
    dot_segments::check(parts.uri.path())?;
    let (verb, operation) = resource
        .operation(&parts.method)
        .map_err(|error| error.on(method_name(&parts.method), &resource))?;
    *operation_name = operation;
    admit(state, ends, parts, body, &resource, verb, caller_name)
        .await
        .map_err(|error| error.on(operation, &resource))
}

fn is_too_long(uri: &Uri) -> bool {
    uri.path_and_query()
        .is_some_and(|uri| uri.as_str().len() > URI_BYTES_MAX)
}

fn uri_too_long() -> ApiError {
    ApiError::invalid(format!(
        "path and query are longer than {URI_BYTES_MAX} bytes"
    ))
    .hint("send long values in the body")
    .status(StatusCode::URI_TOO_LONG)
}

/// Checks the caller and the load, then runs the handler.
async fn admit(
    state: &Arc<GatewayState>,
    ends: &ConnectionEnds,
    parts: &Parts,
    mut body: RequestBody,
    resource: &Resource,
    verb: Verb,
    caller_name: &mut Option<Arc<str>>,
) -> Result<ApiResponse, ApiError> {
    if matches!(verb, Verb::Get | Verb::Delete) && !matches!(resource, Resource::Http(..)) {
        body.discard(); // otherwise it would stay in memory while the request waits
    }
    let permission = required_permission(resource, verb);
    let source = state.config.trusted_proxies.source(ends, &parts.headers);
    let caller = if permission == Permission::Public {
        Caller::default()
    } else if matches!(resource, Resource::WebSocket | Resource::ObjectSocket(..)) {
        let headers = web_socket::with_credentials(&parts.headers);
        Box::pin(state.authenticate(&headers, source)).await?
    } else {
        state.authenticate(&parts.headers, source).await?
    };
    PlaceClaim::take_for(parts, &caller)?;
    *caller_name = caller.shared_name();
    caller.check(permission)?;
    match resource {
        // never rejected because of load: they report whether there is any
        Resource::Health => return health::health(),
        Resource::Ready => return health::ready(state),
        Resource::Metrics => return metrics_endpoint::read(state, parts.uri.query()).await,
        // operators need it most while the gateway is overloaded
        Resource::Console(file) => return Ok(console::read(file)),
        _ => {}
    }
    let kind = request_kind(resource, &caller);
    state.admission.check_response_memory(kind, caller.name())?;
    let _permit = state
        .admission
        .admit_request(kind, caller.name(), caller.rate_limits())?;
    let _head = head_memory::reserve(&state.admission, caller.name(), parts)?;
    if let Resource::Invocation(id) = resource {
        return Box::pin(async_invocations::read(state, parts, &caller, id)).await;
    }
    // the handler of a class gets the body as it is, with its headers
    if !matches!(resource, Resource::Http(..)) {
        expect_no_encoding(&parts.headers)?;
    }
    let deadline = Deadline::from_headers(&parts.headers)?;
    let context = RequestContext {
        state,
        ends,
        parts,
        caller: &caller,
        permission,
        kind,
        deadline,
    };
    // also for the replies to requests without a call slot, such as those of listings
    let response = pin!(run_handler(&context, body, resource, verb));
    for_caller(caller.name(), response).await
}

/// Decides which limits apply to a request.
fn request_kind(resource: &Resource, caller: &Caller) -> RequestKind {
    match resource {
        Resource::Call(..)
        | Resource::Function(..)
        | Resource::Http(..)
        | Resource::Invoke
        | Resource::Object(..)
        | Resource::Objects(..)
        | Resource::ObjectCount(..)
        | Resource::Field(..)
        | Resource::Fields(..)
        | Resource::Timers(..)
        | Resource::Timer(..) => RequestKind::Call,
        Resource::Invocation(..)
        | Resource::ObjectEvents(..)
        | Resource::ClassEvents(..)
        | Resource::LiveQuery(..)
        | Resource::WebSocket
        | Resource::ObjectSocket(..)
        | Resource::Logs(..) => RequestKind::Stream,
        _ if caller.is_admin() => RequestKind::Admin,
        _ => RequestKind::Management,
    }
}

/// Runs the handler of an operation.
async fn run_handler(
    context: &RequestContext<'_>,
    body: RequestBody,
    resource: &Resource,
    verb: Verb,
) -> Result<ApiResponse, ApiError> {
    // less frequent handlers are boxed, which keeps the future of every connection small
    match (resource, verb) {
        (Resource::Call(class, object, method), Verb::Post) => {
            invoke::invoke(
                context,
                MethodAddress {
                    class,
                    object: Some(object),
                    method,
                },
                body,
            )
            .await
        }
        (Resource::Function(class, method), Verb::Post) => {
            invoke::invoke(
                context,
                MethodAddress {
                    class,
                    object: None,
                    method,
                },
                body,
            )
            .await
        }
        (Resource::Object(class, object), Verb::Get) => objects::read(context, class, object).await,
        (Resource::Field(class, object, key), Verb::Get) => {
            fields::read(context, class, object, key).await
        }
        _ => Box::pin(run_infrequent_handler(context, resource, verb, body)).await,
    }
}

async fn run_infrequent_handler(
    context: &RequestContext<'_>,
    resource: &Resource,
    verb: Verb,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    match (resource, verb) {
        (Resource::Http(class, subpath), _) => {
            class_http::serve(context, class, subpath, body).await
        }
        (Resource::Call(class, object, method), Verb::Get) => {
            readonly_call::call(
                context,
                MethodAddress {
                    class,
                    object: Some(object),
                    method,
                },
            )
            .await
        }
        (Resource::Invoke, Verb::Post) => invoke::invoke_from_body(context, body).await,
        (Resource::Object(class, object), Verb::Put) => {
            objects::write(
                context,
                class,
                object,
                object_json::WriteKind::Replace,
                body,
            )
            .await
        }
        (Resource::Object(class, object), Verb::Patch) => {
            objects::write(context, class, object, object_json::WriteKind::Merge, body).await
        }
        (Resource::Object(class, object), Verb::Delete) => {
            objects::delete(context, class, object).await
        }
        (Resource::Objects(class), Verb::Get) => object_query::list(context, class).await,
        (Resource::ObjectCount(class), Verb::Get) => object_count::read(context, class).await,
        (Resource::ObjectEvents(class, object), Verb::Get) => {
            events::watch_object(context, class, object).await
        }
        (Resource::ClassEvents(class), Verb::Get) => events::watch_class(context, class).await,
        (Resource::WebSocket, Verb::Get) => web_socket::open(context).await,
        (Resource::ObjectSocket(class, object), Verb::Get) => {
            web_socket::open_object(context, class, object).await
        }
        (Resource::LiveQuery(class), Verb::Get) => live_query::watch(context, class).await,
        (Resource::Fields(class, object), Verb::Get) => fields::list(context, class, object).await,
        (Resource::Field(class, object, key), Verb::Put) => {
            fields::write(context, class, object, key, body).await
        }
        (Resource::Field(class, object, key), Verb::Delete) => {
            fields::delete(context, class, object, key).await
        }
        (Resource::Timers(class, object), Verb::Get) => timers::list(context, class, object).await,
        (Resource::Timer(class, object, name), Verb::Delete) => {
            timers::cancel(context, class, object, name).await
        }
        _ => run_management_handler(context, resource, verb, body).await,
    }
}

/// Handles the requests that manage classes, keys and the cluster.
async fn run_management_handler(
    context: &RequestContext<'_>,
    resource: &Resource,
    verb: Verb,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    match (resource, verb) {
        (Resource::Classes, Verb::Get) => classes::list(context).await,
        (Resource::Class(class), Verb::Get) => classes::describe(context, class).await,
        (Resource::Class(class), Verb::Put) => deploy::deploy(context, class, body).await,
        (Resource::Class(class), Verb::Delete) => classes::remove(context, class).await,
        (Resource::Document, Verb::Get) => openapi::read_gateway_document(context),
        (Resource::ClassDocument(class), Verb::Get) => {
            openapi::read_class_document(context, class).await
        }
        (Resource::Statistics(class), Verb::Get) => class_statistics::read(context, class).await,
        (Resource::Versions(class), Verb::Get) => classes::versions(context, class).await,
        (Resource::Deployment(class, id), Verb::Get) => {
            deployment_status::read(context, class, *id).await
        }
        (Resource::Rollback(class), Verb::Post) => rollback::roll_back(context, class, body).await,
        (Resource::Promote(class), Verb::Post) => canary_promotion::promote(context, class).await,
        (Resource::Config(class), Verb::Get) => class_config::list_values(context, class).await,
        (Resource::Config(class), Verb::Patch) => {
            class_config::change_values(context, class, body).await
        }
        (Resource::Secrets(class), Verb::Get) => class_config::list_secrets(context, class).await,
        (Resource::Secrets(class), Verb::Patch) => {
            class_config::change_secrets(context, class, body).await
        }
        (Resource::Suspension(class, method), verb) => {
            class_suspension::change(context, class, method.as_ref(), verb == Verb::Put).await
        }
        (Resource::Logs(class), Verb::Get) => logs::read(context, class).await,
        (Resource::CancelInvocation(id), Verb::Post) => {
            async_invocations::cancel(context, id).await
        }
        (Resource::Calls(class, object, listing), Verb::Get) => {
            call_listings::list(context, class, object.as_ref(), *listing).await
        }
        (Resource::DeadLetters(class), Verb::Get) => dead_letters::list(context, class).await,
        (Resource::ChangeDeadLetters(class, action), Verb::Post) => {
            dead_letters::change(context, class, *action).await
        }
        (Resource::HeldTurns(class), Verb::Get) => held_turns::list(context, class).await,
        (Resource::HeldTurn(class, object), Verb::Get) => {
            held_turns::show(context, class, object).await
        }
        (Resource::ChangeHeldTurn(class, object, change), Verb::Post) => {
            held_turns::change(context, class, object, *change).await
        }
        (Resource::Keys, Verb::Get) => api_keys::list(context).await,
        (Resource::Keys, Verb::Post) => api_keys::create(context, body).await,
        (Resource::Key(key), Verb::Delete) => api_keys::revoke(context, key).await,
        (Resource::RotateKey(key), Verb::Post) => api_keys::rotate(context, key, body).await,
        (Resource::ConfirmKey(key), Verb::Post) => api_keys::confirm(context, key).await,
        (Resource::AuditLog, Verb::Get) => audit::list(context).await,
        (Resource::Cluster, Verb::Get) => cluster_status::read(context).await,
        (Resource::Verify, Verb::Post) => replica_verification::begin(context).await,
        (Resource::Split, Verb::Post) => log_split::split(context).await,
        (Resource::Merge, Verb::Post) => log_merge::merge(context).await,
        (Resource::Backup, Verb::Get) => backup::read(context).await,
        (Resource::Backup, Verb::Post) => backup::create(context).await,
        (Resource::Archive, Verb::Get) => backup_archive::read(context).await,
        (Resource::Archive, Verb::Put) => backup_archive::pin(context, body).await,
        (Resource::Archive, Verb::Post) => backup_archive::mark(context).await,
        (Resource::Node(node, action), Verb::Post) => nodes::change(context, *node, *action).await,
        // unreachable: the router accepts no other pair, which a test checks for all operations
        _ => Err(ApiError::new(
            Code::Internal,
            format!("there is no handler for {verb:?}"),
        )),
    }
}
