//! Answers Zenoh queries. It converts each query to the types of the REST handlers, applies the
//! access control and the limits that the layers apply to HTTP, and calls the same functions.

use std::sync::Arc;

use futures::future::BoxFuture;
use oprc_mesh::{ClientQuery, ClientReply, MeshError, QueryHandler, QueryServer};
use oprc_telemetry::metrics::OVERFLOW;
use oprc_telemetry::trace::KeyValue;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{KIB, REQUEST_BYTES_MAX};
use oprc_types::text::truncated;
use tokio::time::Instant;

use super::key_expressions::{self, Resource};
use super::query_attachment::QueryAttachment;
use super::reply;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::http::body::UNCOUNTED_BYTES;
use crate::http::operation::SHOWN_BYTES_MAX;
use crate::http::{IdempotencyKey, JSON, OCTETS, accepted_form, body_form, too_large};
use crate::limits::Load;
use crate::log_budget::log_if_internal;
use crate::metrics::Protocol;
use crate::rest::calls::guest_headers::guest_headers;
use crate::rest::calls::request::{InvocationRequest, MethodAddress};
use crate::rest::objects::json::ObjectDocument;
use crate::rest::objects::{fields, whole};
use crate::spans::{record_error, server_span};
use crate::state::GatewayState;

/// The key expression of all queries; [`key_expressions`] distinguishes them.
const KEYS: &str = "oprc/api/**";

/// Starts to answer queries.
///
/// # Errors
/// As [`oprc_mesh::Mesh::serve_queries`].
pub(crate) async fn serve(state: &Arc<GatewayState>) -> Result<QueryServer, MeshError> {
    let handler = Arc::new(ZenohApi(state.clone()));
    state.mesh.serve_queries(KEYS, handler).await
}

struct ZenohApi(Arc<GatewayState>);

impl QueryHandler for ZenohApi {
    fn handle(&self, query: ClientQuery) -> BoxFuture<'static, ClientReply> {
        let state = self.0.clone();
        Box::pin(async move {
            let start = Instant::now();
            let (name, result) = match key_expressions::parse(&query.key) {
                Ok(resource) => {
                    let (name, _) = resource.operation();
                    let result = trace(&state, &query, &resource).await;
                    (name, result.map_err(|error| error.on(name, &resource)))
                }
                Err(error) => (OVERFLOW, Err(error)),
            };
            let code = result.as_ref().err().map(|error| error.problem().kind());
            let outcome = code.map_or("ok", Code::as_str);
            state
                .metrics
                .record_request(name, Protocol::Mesh, outcome, start.elapsed());
            result.unwrap_or_else(|error| error_reply(error, &query.key))
        })
    }

    fn reject(&self, key: &str, problem: Problem) -> ClientReply {
        error_reply(problem.into(), key)
    }
}

fn error_reply(error: ApiError, key: &str) -> ClientReply {
    let error = error.on("query", truncated(key, SHOWN_BYTES_MAX));
    log_if_internal(error.problem());
    ClientReply::Error(error.document())
}

/// Parses the options of a query, and handles it within its span.
async fn trace(
    state: &Arc<GatewayState>,
    query: &ClientQuery,
    resource: &Resource,
) -> Result<ClientReply> {
    key_expressions::expect_no_parameters(&query.parameters)?;
    let options = QueryAttachment::parse(&query.attachment, &query.encoding)?;
    let (name, _) = resource.operation();
    let span = server_span(&options.headers, || format!("oprc/api {name}"));
    span.set(|| {
        [
            KeyValue::new("rpc.system", "zenoh"),
            KeyValue::new("rpc.method", name),
        ]
    });
    let result = span.within(admit(state, query, resource, &options)).await;
    if let Err(error) = &result {
        record_error(&span, error.problem().kind());
    }
    span.end();
    result
}

/// Runs a query if its caller has the permission, and the limits admit it.
async fn admit(
    state: &Arc<GatewayState>,
    query: &ClientQuery,
    resource: &Resource,
    options: &QueryAttachment,
) -> Result<ClientReply> {
    let context = Context {
        state: state.clone(),
        caller: state.authenticate(&options.headers, None).await?,
        deadline: Deadline::from_headers(&options.headers)?,
        addresses: None,
        renewed: None,
        is_unchecked_page: false,
    };
    let (name, permission) = resource.operation();
    context.caller.check(permission).inspect_err(|error| {
        context.log_denial(&format!("{name} {resource}: {}", error.problem().detail));
    })?;
    let _permit = state.limits.admit_request(&context.caller, Load::Call)?;
    let bytes_max = context.caller.body_bytes_max(REQUEST_BYTES_MAX);
    if query.payload.len() > bytes_max {
        return Err(too_large(bytes_max));
    }
    let counted_bytes = query.payload.len().saturating_sub(UNCOUNTED_BYTES);
    let _memory = state.limits.body_memory.take(counted_bytes / KIB)?;
    run(&context, query, resource, options).await
}

async fn run(
    context: &Context,
    query: &ClientQuery,
    resource: &Resource,
    options: &QueryAttachment,
) -> Result<ClientReply> {
    let headers = &options.headers;
    let consistency = options.consistency;
    match resource {
        Resource::Method(class, object, method) => {
            let address = MethodAddress {
                class,
                object: object.as_ref(),
                method,
            };
            address.check_consistency(consistency)?;
            let request = InvocationRequest {
                address,
                payload: query.payload.clone(),
                form: body_form(headers)?,
                accept: accepted_form(headers),
                id: IdempotencyKey::from_headers(headers, context.caller.name())?,
                context,
                headers: guest_headers(headers)?,
                protocol: Protocol::Mesh,
            };
            reply::invoked(request.run(consistency).await?, &request.id)
        }
        _ if !query.payload.is_empty() => {
            let error = ApiError::invalid("a query that reads an object or field has no payload");
            Err(error.hint("omit the payload, or call a method with the key .../invokes/METHOD"))
        }
        Resource::Object(class, object) => {
            let found = whole::fetch(context, class, object, consistency).await?;
            let document = ObjectDocument::new(class, object, found.tag.version, &found.fields)?;
            let text = serde_json::to_vec(&document).unwrap_or_default(); // texts and numbers always serialize
            reply::read(text.into(), JSON, found.tag, found.stale_ms)
        }
        Resource::Field(class, object, key) => {
            let field = fields::fetch(context, class, object, key, consistency).await?;
            reply::read(field.value, OCTETS, field.tag, field.stale_ms)
        }
    }
}
