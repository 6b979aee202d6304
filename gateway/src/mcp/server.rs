//! The route `/classes/{class}/mcp`, and the requests of the protocol that it answers.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use oprc_telemetry::trace::Span;
use oprc_types::catalog::{Class, McpTools, Method};
use oprc_types::error::{Code, excerpt};
use oprc_types::id::ClassName;
use oprc_types::limits::MIB;
use oprc_types::wire::Header;
use rmcp::handler::server::common::reject_cursor;
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CancelTaskParams, GetTaskParams, GetTaskResult,
    Implementation, ListToolsResult, PaginatedRequestParams, ServerCapabilities, ServerConfig,
    UpdateTaskParams,
};
use rmcp::service::RequestContext;
use rmcp::transport::streamable_http_server::session::never::NeverSessionManager;
use rmcp::transport::streamable_http_server::{StreamableHttpServerConfig, StreamableHttpService};
use rmcp::{ErrorData, RoleServer, ServerHandler};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::exact_json;
use super::plain_call::{PlainCall, take_arguments};
use super::results::{failure, protocol_error};
use super::tasks::TaskId;
use super::tool_call::ToolCall;
use super::tool_list::tools;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Path};
use crate::operations::async_calls::{cancel_call, wait_until_finished};
use crate::operations::guest_headers::guest_headers;

/// Maximum size of a message. It is less than for REST, because the gateway parses all of it.
pub(crate) const BODY_BYTES_MAX: usize = MIB;

pub(super) const SERVER_ROUTE: &str = "/api/v1/classes/{class}/mcp";

/// The route of [`serve`], if `path` matches it.
pub(crate) fn route_of(path: &str) -> Option<&'static str> {
    let class = path
        .strip_prefix("/api/v1/classes/")?
        .strip_suffix("/mcp")?;
    (!class.is_empty() && !class.contains('/')).then_some(SERVER_ROUTE)
}

/// Send a message of the Model Context Protocol
///
/// The methods in `[class.mcp]` of the manifest are the tools. The transport is Streamable HTTP
/// without sessions. Its specification defines further headers, and the errors for malformed
/// messages, which are no problem documents.
#[utoipa::path(post, path = "/api/v1/classes/{class}/mcp", operation_id = "sendMcpMessage", request_body = Object,
    responses(
        (status = 200, description = "The JSON-RPC response.", body = Object),
        (status = 202, description = "The message was a notification.")))]
pub(crate) async fn serve(
    context: Context,
    Path(name): Path<ClassName>,
    parts: Parts,
    body: Bytes,
) -> Result<Response> {
    serve_message(&context, name, parts, body).await
}

/// Answers a message for the class `name`, whose request has passed the layers.
pub(crate) async fn serve_message(
    context: &Context,
    name: ClassName,
    parts: Parts,
    body: Bytes,
) -> Result<Response> {
    let (_, class) = context.find_class(&name).await?;
    let mcp = class.settings.mcp.as_ref().ok_or_else(|| {
        ApiError::new(Code::NotFound, format!("class {name} has no tools"))
            .hint("add [class.mcp] to the manifest")
    })?;
    let message = match exact_json::parse(&body) {
        Ok(message) => message,
        Err(error) => {
            let error = ErrorData::parse_error(format!("invalid message: {error}"), None);
            let response = json!({ "jsonrpc": "2.0", "error": error });
            return Ok((StatusCode::BAD_REQUEST, Json(response)).into_response());
        }
    };
    let headers = guest_headers(&parts.headers)?;
    if let Some(plain) = PlainCall::recognise(&parts.headers, &message)
        && let Some(method) = listed_method(&class, mcp, &plain.name)
    {
        let call = ToolCall {
            context,
            class: &class,
            target: mcp.object(),
            method,
            headers: &headers,
            client_has_tasks: plain.client_has_tasks,
        };
        let response = call.run(take_arguments(message)).await;
        return Ok(plain.respond(response.unwrap_or_else(|error| refusal(error, method))));
    }

    let server = ClassServer {
        context: context.clone(),
        name,
        mcp: Arc::new(mcp.clone()),
        class,
        headers,
        message: Arc::new(message),
        span: Span::current(),
    };
    Ok(Box::pin(serve_with_library(server, parts)).await)
}

/// Lets `rmcp` check and answer the message of `server`.
async fn serve_with_library(server: ClassServer, parts: Parts) -> Response {
    // Not the original text, in which a repeated member could hide what the parser rejects.
    let body = Body::from(server.message.to_string());
    let config = StreamableHttpServerConfig::default()
        .with_legacy_session_mode(false)
        .with_json_response(true)
        // the layers have checked host and origin, by the options of the gateway
        .disable_allowed_hosts();
    let sessions = Arc::new(NeverSessionManager::default());
    let service = StreamableHttpService::new(move || Ok(server.clone()), sessions, config);
    let request = Request::from_parts(parts, body);
    service.handle(request).await.map(Body::new)
}

/// The method of the tool with this name, in any spelling.
fn listed_method<'c>(class: &'c Class, mcp: &McpTools, name: &str) -> Option<&'c Method> {
    let method = class.method_like(name);
    method.filter(|method| mcp.tools.contains(&method.name))
}

/// The result of a call that has failed in the gateway.
fn refusal(error: ApiError, method: &Method) -> CallToolResponse {
    failure(&error.on("call tool", &method.name), None).into()
}

/// The server for one message.
#[derive(Clone)]
struct ClassServer {
    context: Context,
    name: ClassName,
    class: Arc<Class>,
    mcp: Arc<McpTools>,
    headers: Vec<Header>,
    /// With its exact numbers, unlike the parameters that `rmcp` passes.
    message: Arc<Value>,
    span: Span,
}

impl ClassServer {
    /// Runs `work` as part of the HTTP request, although `rmcp` has spawned it: in its span, and
    /// only as long as the client is connected, because the permits of the caller end with the
    /// request.
    async fn within_request<T>(
        &self,
        request: &RequestContext<RoleServer>,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let done = request.ct.run_until_cancelled(self.span.within(work)).await;
        done.ok_or_else(|| ApiError::new(Code::Unavailable, "the client has disconnected"))?
    }
}

impl ServerHandler for ClassServer {
    fn get_info(&self) -> ServerConfig {
        let class = &self.class;
        let capabilities = ServerCapabilities::builder()
            .enable_tools()
            .enable_tasks()
            .build();
        let mut info = ServerConfig::new(capabilities)
            .with_server_info(Implementation::new(&class.name, class.version.to_string()));
        info.instructions = Some(class.doc.clone()).filter(|doc| !doc.is_empty());
        info
    }

    async fn list_tools(
        &self,
        page: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        reject_cursor(page.as_ref())?;
        let permit = self
            .context
            .state
            .limits
            .admin_requests
            .take(None, 1)
            .map_err(protocol_error)?;
        let class = self.class.clone();
        let mcp = self.mcp.clone();
        let caller = self.context.caller.clone();
        // This costs as much as the OpenAPI document of the class, and so counts in the same limit.
        let listed = spawn_blocking(move || tools(&class, &mcp, &caller)).await;
        drop(permit);
        let listed = listed.map_err(|error| ErrorData::internal_error(error.to_string(), None))?;
        Ok(ListToolsResult::with_all_items(listed))
    }

    async fn call_tool(
        &self,
        params: CallToolRequestParams,
        request: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let Some(method) = listed_method(&self.class, &self.mcp, &params.name) else {
            let detail = format!(
                "class {} has no tool {:?}; see tools/list",
                self.name,
                excerpt(&params.name)
            );
            return Err(ErrorData::invalid_params(detail, None));
        };
        let call = ToolCall {
            context: &self.context,
            class: &self.class,
            target: self.mcp.object(),
            method,
            headers: &self.headers,
            client_has_tasks: request
                .client_capabilities()
                .is_some_and(|client| client.supports_tasks()),
        };
        let arguments = self.message["params"]["arguments"].as_object();
        let run = Box::pin(call.run(arguments.cloned().unwrap_or_default()));
        let response = self.within_request(&request, run).await;
        Ok(response.unwrap_or_else(|error| refusal(error, method)))
    }

    async fn get_task(
        &self,
        params: GetTaskParams,
        request: RequestContext<RoleServer>,
    ) -> Result<GetTaskResult, ErrorData> {
        let id = TaskId::parse(&params.task_id, &self.class).map_err(protocol_error)?;
        let read = Box::pin(wait_until_finished(&self.context, &id.call, Duration::ZERO));
        let invocation = self
            .within_request(&request, read)
            .await
            .map_err(protocol_error)?;
        Ok(GetTaskResult::new(id.task(&self.class, &invocation)))
    }

    /// A workflow never asks the client for input, and the protocol ignores answers without a
    /// question.
    async fn update_task(
        &self,
        params: UpdateTaskParams,
        request: RequestContext<RoleServer>,
    ) -> Result<(), ErrorData> {
        self.get_task(GetTaskParams::new(params.task_id), request)
            .await
            .map(drop)
    }

    async fn cancel_task(
        &self,
        params: CancelTaskParams,
        request: RequestContext<RoleServer>,
    ) -> Result<(), ErrorData> {
        let id = TaskId::parse(&params.task_id, &self.class).map_err(protocol_error)?;
        let cancelled = Box::pin(cancel_call(&self.context, &id.call));
        self.within_request(&request, cancelled)
            .await
            .map(drop)
            .map_err(protocol_error)
    }
}
