//! Answers Zenoh queries. It converts each query to the types of the REST handlers, applies the same access
//! and admission control, and calls the same functions.

use std::sync::Arc;

use futures::future::BoxFuture;
use hyper::HeaderMap;
use oprc_mesh::{ClientQuery, ClientReply, MeshError, QueryHandler, QueryServer};
use oprc_telemetry::metrics::OVERFLOW;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::REQUEST_BYTES_MAX;
use oprc_types::wire::{Consistency, Object};
use tokio::time::Instant;

use super::key_expressions;
use super::query_attachment::QueryAttachment;
use super::reply;
use crate::admission::RequestKind;
use crate::auth::Caller;
use crate::auth::required_permission::required_permission;
use crate::handlers::invocation_request::{InvocationRequest, MethodAddress};
use crate::handlers::invoke::guest_headers;
use crate::handlers::{fields, objects};
use crate::http::api_error::ApiError;
use crate::http::client_address::ClientSource;
use crate::http::request::body::too_large;
use crate::http::request::deadline::Deadline;
use crate::http::request::idempotency_key::IdempotencyKey;
use crate::http::request::media_type::{accepted_form, body_form};
use crate::http::request_spans;
use crate::http::router::Resource;
use crate::internal_error_log::log_if_internal;
use crate::metrics::{Protocol, RequestOutcome};
use crate::shared_state::GatewayState;

/// The key expression of all queries; [`key_expressions`] distinguishes them.
const KEYS: &str = "oprc/api/**";
/// Error messages contain this much of a key.
const KEY_CHARS_SHOWN_MAX: usize = 256;

/// Starts to answer queries.
///
/// # Errors
/// As [`oprc_mesh::Mesh::answer`].
pub(crate) async fn serve(state: &Arc<GatewayState>) -> Result<QueryServer, MeshError> {
    state
        .mesh
        .serve_queries(KEYS, Arc::new(ZenohApi(state.clone())))
        .await
}

struct ZenohApi(Arc<GatewayState>);

impl QueryHandler for ZenohApi {
    fn handle(&self, query: ClientQuery) -> BoxFuture<'static, ClientReply> {
        let state = self.0.clone();
        Box::pin(async move {
            let start = Instant::now();
            let mut operation = OVERFLOW;
            let mut caller_name = None;
            let result = handle(&state, &query, &mut operation, &mut caller_name).await;
            let outcome =
                RequestOutcome::Mesh(result.as_ref().err().map(|error| error.problem().kind()));
            state
                .metrics
                .requests
                .record(operation, outcome, start.elapsed());
            let error = match result {
                Ok(reply) => return reply,
                Err(error) => error,
            };
            let caller = caller_name.as_deref().unwrap_or_default();
            let key = query.key.clone();
            let encode = move |error: ApiError| error_reply(error, &key);
            state.encoder.run_for_error(caller, error, encode).await
        })
    }

    fn reject(&self, key: &str, problem: Problem) -> ClientReply {
        error_reply(problem.into(), key)
    }
}

fn error_reply(error: ApiError, key: &str) -> ClientReply {
    let key: String = key.chars().take(KEY_CHARS_SHOWN_MAX).collect();
    let error = error.on("query", key);
    log_if_internal(error.problem());
    ClientReply::Error(error.document())
}

/// Handles a query. Sets `operation` for the metrics and `caller_name` once they are known.
async fn handle(
    state: &GatewayState,
    query: &ClientQuery,
    operation: &mut &'static str,
    caller_name: &mut Option<Arc<str>>,
) -> Result<ClientReply, ApiError> {
    let resource = key_expressions::parse(&query.key)?;
    let name = key_expressions::operation(&resource).name;
    *operation = name;
    let parse = || {
        key_expressions::expect_no_parameters(&query.parameters)?;
        QueryAttachment::parse(&query.attachment, &query.encoding)
    };
    let result = match parse() {
        Ok(attachment) => {
            let admitted = admit(state, query, &resource, &attachment, caller_name);
            request_spans::trace_query(&attachment.headers, name, admitted).await
        }
        Err(error) => Err(error),
    };
    result.map_err(|error| error.on(name, &resource))
}

async fn admit(
    state: &GatewayState,
    query: &ClientQuery,
    resource: &Resource,
    attachment: &QueryAttachment,
    caller_name: &mut Option<Arc<str>>,
) -> Result<ClientReply, ApiError> {
    let permission = required_permission(resource, key_expressions::operation(resource).verb);
    let caller = state
        .authenticate(&attachment.headers, ClientSource::default())
        .await?;
    *caller_name = caller.shared_name();
    state.check_permission(&caller, permission)?;
    let _permit =
        state
            .admission
            .admit_request(RequestKind::Call, caller.name(), caller.rate_limits())?;
    let deadline = Deadline::from_headers(&attachment.headers)?;
    let bytes_max = caller.body_bytes_max(REQUEST_BYTES_MAX);
    if query.payload.len() > bytes_max {
        return Err(too_large(bytes_max));
    }
    let _memory = state
        .admission
        .reserve_body_memory(caller.name(), query.payload.len())?;
    let headers = &attachment.headers;
    let consistency = attachment.consistency;
    AdmittedQuery {
        state,
        query,
        headers,
        caller: &caller,
        deadline,
        consistency,
    }
    .run(resource)
    .await
}

/// A query that passed access and admission control.
struct AdmittedQuery<'a> {
    state: &'a GatewayState,
    query: &'a ClientQuery,
    headers: &'a HeaderMap,
    caller: &'a Caller,
    deadline: Deadline,
    /// `None` for the gateway's default.
    consistency: Option<Consistency>,
}

impl AdmittedQuery<'_> {
    async fn run(&self, resource: &Resource) -> Result<ClientReply, ApiError> {
        let Self {
            state,
            deadline,
            consistency,
            ..
        } = *self;
        match resource {
            Resource::Call(class, object, method) => {
                self.invoke(MethodAddress {
                    class,
                    object: Some(object),
                    method,
                })
                .await
            }
            Resource::Function(class, method) => {
                self.invoke(MethodAddress {
                    class,
                    object: None,
                    method,
                })
                .await
            }
            Resource::Object(class, object) => {
                self.expect_no_payload()?;
                let caller = self.caller.name();
                let found =
                    objects::fetch(state, caller, deadline.at, class, object, consistency).await?;
                let Object { tag, stale_ms, .. } = found;
                let document = objects::document(state, caller, class, object, found).await?;
                reply::read(document, reply::JSON, tag, stale_ms)
            }
            Resource::Field(class, object, key) => {
                self.expect_no_payload()?;
                let field = fields::fetch(
                    state,
                    self.caller.name(),
                    deadline.at,
                    class,
                    object,
                    key,
                    consistency,
                )
                .await?;
                reply::read(field.value, reply::OCTETS, field.tag, field.stale_ms)
            }
            // `key_expressions::parse` returns no other resource
            _ => Err(ApiError::new(Code::Internal, "no handler for this key")),
        }
    }

    async fn invoke(&self, address: MethodAddress<'_>) -> Result<ClientReply, ApiError> {
        address.check_consistency(self.consistency)?;
        let request = InvocationRequest {
            address,
            protocol: Protocol::Mesh,
            payload: self.query.payload.clone(),
            form: body_form(self.headers)?,
            accept: accepted_form(self.headers),
            id: IdempotencyKey::from_headers(self.headers, self.caller.name())?,
            caller: self.caller,
            headers: guest_headers(self.headers)?,
        };
        let invoked = request
            .run(self.state, self.deadline, self.consistency)
            .await?;
        reply::invoked(invoked, &request.id)
    }

    fn expect_no_payload(&self) -> Result<(), ApiError> {
        if self.query.payload.is_empty() {
            return Ok(());
        }
        Err(
            ApiError::invalid("a query that reads an object or field has no payload")
                .hint("omit the payload, or call a method with the key .../invokes/METHOD"),
        )
    }
}
