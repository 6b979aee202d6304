//! Answers Zenoh queries. It applies the access control and the limits that the layers apply to
//! HTTP, and passes each query to [`super::operations`].

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use futures::future::BoxFuture;
use oprc_mesh::{ClientQuery, ClientReply, MeshError, QueryHandler, QueryServer};
use oprc_telemetry::metrics::OVERFLOW;
use oprc_telemetry::trace::KeyValue;
use oprc_types::error::{Code, Problem};
use oprc_types::text::truncated;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::key_expressions::{self, Request};
use super::operations::AdmittedQuery;
use super::query_attachment::QueryAttachment;
use crate::auth::{Access, Permission, admits_visitors};
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::http::body::UNCOUNTED_BYTES;
use crate::http::operation::SHOWN_BYTES_MAX;
use crate::http::too_large;
use crate::log_budget::{LineBudget, log_if_internal};
use crate::metrics::Protocol;
use crate::spans::{server_span, traced};
use crate::state::GatewayState;

/// The key expression of all queries; [`key_expressions`] distinguishes them.
const KEYS: &str = "oprc/api/**";

/// Starts to answer queries.
///
/// # Errors
/// As [`oprc_mesh::Mesh::serve_queries`].
pub(crate) async fn serve(state: &Arc<GatewayState>) -> Result<QueryServer, MeshError> {
    // a weak reference, because the state owns the mesh, which owns the callback
    let weak = Arc::downgrade(state);
    let report = move |key: &str| {
        if let Some(state) = weak.upgrade() {
            report_publication(&state, key);
        }
    };
    state.mesh.watch_publications(KEYS, report).await?;

    let handler = Arc::new(ZenohApi(state.clone()));
    state.mesh.serve_queries(KEYS, handler).await
}

/// Counts and logs a `put` or `delete` of Zenoh. It cannot be a write: every gateway receives it,
/// and no reply could tell its sender of a failure.
fn report_publication(state: &GatewayState, key: &str) {
    static BUDGET: LazyLock<Mutex<LineBudget<()>>> = LazyLock::new(Mutex::default);

    let outcome = Code::Invalid.as_str();
    state
        .metrics
        .record_request("publish", Protocol::Mesh, outcome, Duration::ZERO);

    let Some(omitted) = BUDGET.lock().take((), Instant::now().into_std()) else {
        return;
    };
    tracing::warn!(
        key = truncated(key, SHOWN_BYTES_MAX),
        omitted = (omitted > 0).then_some(omitted),
        "a Zenoh put or delete changes nothing: write with a get of oprc/api/CLASS/put/objects/... \
         or oprc/api/CLASS/delete/objects/..."
    );
}

struct ZenohApi(Arc<GatewayState>);

impl QueryHandler for ZenohApi {
    fn handle(&self, query: ClientQuery) -> BoxFuture<'static, ClientReply> {
        let state = self.0.clone();
        Box::pin(async move {
            let start = Instant::now();
            let (name, result) = match key_expressions::parse(&query.key) {
                Ok(request) => {
                    let name = request.operation.rules().name;
                    let result = trace(&state, &query, &request).await;
                    (name, result.map_err(|error| error.on(name, &request)))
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
    request: &Request,
) -> Result<ClientReply> {
    key_expressions::expect_no_parameters(&query.parameters)?;
    let options = QueryAttachment::parse(&query.attachment, &query.encoding)?;
    let name = request.operation.rules().name;
    let span = server_span(&options.headers, || format!("oprc/api {name}"));
    span.set(|| {
        [
            KeyValue::new("rpc.system", "zenoh"),
            KeyValue::new("rpc.method", name),
        ]
    });
    traced(span, identify(state, query, request, &options)).await
}

/// Identifies the caller and runs the query. The caller learns as much of an error as in REST.
async fn identify(
    state: &Arc<GatewayState>,
    query: &ClientQuery,
    request: &Request,
    options: &QueryAttachment,
) -> Result<ClientReply> {
    let is_visitor = !matches!(state.config.access, Access::Open)
        && !options.headers.contains_key(AUTHORIZATION)
        && admits_visitors(&state.catalog(), Some(request.class.as_str()));
    let caller = if is_visitor {
        state.visitor(None)
    } else {
        state.authenticate(&options.headers, None).await?
    };
    let context = Context {
        state: state.clone(),
        caller,
        deadline: Deadline::from_headers(&options.headers)?,
        addresses: None,
        renewed: None,
    };

    let result = admit(&context, query, request, options).await;
    result.map_err(|error| {
        if error.problem().kind() == Code::Denied && context.caller.is_authenticated() {
            let name = request.operation.rules().name;
            context.log_denial(&format!("{name} {request}: {}", error.problem().detail));
        }
        context.disclose(Some(&request.class), error)
    })
}

/// Runs a query if its caller has the permission, its form is right, and the limits admit it.
async fn admit(
    context: &Context,
    query: &ClientQuery,
    Request { class, operation }: &Request,
    options: &QueryAttachment,
) -> Result<ClientReply> {
    let Context { state, caller, .. } = context;
    let rules = operation.rules();
    if let Some(action) = rules.action {
        caller.check(Permission::InClass(action, class))?;
    }

    let payload = &query.payload;
    if rules.payload_bytes_max == 0 && !payload.is_empty() {
        return Err(ApiError::invalid("this operation takes no payload").hint(
            "omit the payload, or write with the key oprc/api/CLASS/put/objects/ID/fields/KEY",
        ));
    }
    options.expect_only(rules.options)?;

    let _permit = state.limits.admit_request(caller, rules.load)?;
    let bytes_max = caller.body_bytes_max(rules.payload_bytes_max);
    if payload.len() > bytes_max {
        return Err(too_large(bytes_max));
    }
    let counted_bytes = payload.len().checked_sub(UNCOUNTED_BYTES);
    let _memory = counted_bytes
        .map(|bytes| state.limits.admit_body(caller, bytes))
        .transpose()?;

    let admitted = AdmittedQuery {
        context,
        class,
        payload,
        options,
    };
    admitted.run(operation).await
}
