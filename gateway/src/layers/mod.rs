//! What every request passes, REST or gRPC, from the outside in: [`observe`], [`cors`], [`origin`],
//! [`auth`], and the limits.
//!
//! These are plain functions inside one axum middleware. A middleware for each would clone and box
//! all inner ones for every request. A plain call passes the same functions without the router; see
//! [`Layers::plain_call`].

pub(crate) mod auth;
mod cors;
mod event_source;
pub(crate) mod observe;
pub(crate) mod origin;
mod request;
mod unread_body;

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::Method;
use axum::http::request::Parts;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use futures::FutureExt as _;
use oprc_types::error::{Code, Execution};
use tower_http::cors::CorsLayer;

use self::observe::Observation;
use self::request::{check_form, check_path, check_target, no_operation};
use crate::context::{Addresses, Context};
use crate::error::{ApiError, Result};
use crate::grpc;
use crate::http::authority::authority;
use crate::http::class_path::OnSite;
use crate::http::operation::{Operation, Operations};
use crate::http::read_to_end;
use crate::limits::Load;
use crate::mcp::{self, sign_in};
use crate::rest::calls::invoke;
use crate::state::GatewayState;

pub(crate) struct Layers {
    pub(crate) state: Arc<GatewayState>,
    operations: Operations,
    cors: Option<CorsLayer>,
}

/// Where a request goes.
#[derive(Clone)]
pub(crate) struct Destination<'a> {
    /// The error says why the request has no operation. Such a request reaches no handler.
    operation: Result<&'a Operation>,
    addresses: Option<Addresses>,
    /// It is a public path of a class.
    is_public_path: bool,
    /// It is a public path of a site. The class decides which pages may use it, not the gateway.
    is_open_to_pages: bool,
    handler: Handler,
}

/// What answers a request that has passed the layers.
#[derive(Clone)]
enum Handler {
    /// The handler that the router has chosen.
    Routed(Next),
    /// The others answer a plain call in their protocol.
    Rest,
    Grpc,
    Mcp,
}

impl Layers {
    pub(crate) fn new(state: &Arc<GatewayState>, operations: Operations) -> Arc<Self> {
        Arc::new(Self {
            state: state.clone(),
            operations,
            cors: cors::rules(&state.config.cors_origins),
        })
    }

    /// Wraps all routes of `router`. Bodies have the limit of their operation, instead of axum's.
    pub(crate) fn wrap(self: &Arc<Self>, router: Router) -> Router {
        let middleware = from_fn_with_state(self.clone(), Self::serve_routed);
        router.layer((middleware, DefaultBodyLimit::disable()))
    }

    async fn serve_routed(layers: State<Arc<Self>>, request: Request, next: Next) -> Response {
        let found = layers.operations.find(&request);
        let found = found.filter(|operation| operation.is_grpc() == grpc::is_grpc(&request));
        let path = request.uri().path();
        let is_public_path = found.is_some_and(|it| auth::is_public_path(&layers.state, it, path));
        let to = Destination {
            is_open_to_pages: is_public_path && request.extensions().get::<OnSite>().is_some(),
            is_public_path,
            operation: found.ok_or_else(|| no_operation(&layers.operations, &request)),
            addresses: request.extensions().get().copied(),
            handler: Handler::Routed(next),
        };
        layers.serve(to, request).await
    }

    /// Recognises a POST without a query to a method, a function or the tools of a class. Most
    /// requests are such calls, and the router and its extractors would copy their names and
    /// headers, and box them several times.
    pub(crate) fn plain_call(&self, request: &Request, ends: Addresses) -> Option<Destination<'_>> {
        let uri = request.uri();
        if request.method() != Method::POST || uri.query().is_some() {
            return None;
        }
        let path = uri.path();
        let (route, handler) = if grpc::is_grpc(request) {
            (grpc::route_of_call(path)?, Handler::Grpc)
        } else if let Some(route) = invoke::route_of(path) {
            (route, Handler::Rest)
        } else {
            (mcp::server::route_of(path)?, Handler::Mcp)
        };
        Some(Destination {
            operation: Ok(self.operations.post(route)?),
            addresses: Some(ends),
            is_public_path: false,
            is_open_to_pages: false,
            handler,
        })
    }

    /// Passes a request through all layers to its handler.
    pub(crate) async fn serve(&self, to: Destination<'_>, request: Request) -> Response {
        let observation = Observation::begin(to.operation.as_ref().ok().copied(), &request);
        let request = unread_body::discard_on_drop(request);
        let response = pin!(async {
            // outside the check of the origin, so that an allowed page can read why it is rejected
            match &self.cors {
                Some(rules) if !to.is_open_to_pages && !cors::is_plain_options(&request) => {
                    let inner = move |request| self.authorize(to.clone(), request).boxed();
                    cors::apply(rules, request, inner).await
                }
                Some(rules) if to.is_open_to_pages => {
                    let inner = move |request| self.authorize(to, request).boxed();
                    cors::apply_to_refusal(rules, request, inner).boxed().await
                }
                _ => self.authorize(to, request).await.into_response(),
            }
        });
        let response = AssertUnwindSafe(response).catch_unwind();
        let response = observation.span.within(response).await.unwrap_or_else(|_| {
            let error = ApiError::new(Code::Internal, "the gateway panicked on this request");
            error.execution(Execution::Unknown).into_response()
        });
        observation.end(&self.state, response)
    }

    /// Checks where the request comes from, who sends it, and the scope of its operation.
    async fn authorize(&self, to: Destination<'_>, request: Request) -> Result<Response> {
        let (parts, body) = request.into_parts();
        if to.is_open_to_pages {
            authority(&parts)?;
        } else {
            origin::check(&self.state.config, &parts)?;
        }
        check_target(&parts.uri)?;
        let operation = to.operation?;
        let uri = parts.uri.clone();
        if operation.is_web_socket {
            origin::check_web_socket(&self.state.config, &parts)?;
        }
        check_path(operation, uri.path())?;
        let identified = auth::identify(
            &self.state,
            operation,
            &parts,
            to.addresses,
            to.is_public_path,
        );
        let context = match identified.await {
            Ok(context) => context,
            Err(error) => {
                return Ok(sign_in::refusal(
                    &self.state.config,
                    operation,
                    &parts,
                    to.addresses,
                    error,
                ));
            }
        };
        let response = match operation.authorize(&context.caller, uri.path()) {
            Ok(()) => admit(operation, &context, parts, body, to.handler).await,
            Err(error) => Err(error),
        };
        let mut response = response.into_response();
        auth::log_denial(&context, operation, uri.path(), &response);
        if let Some(error) = response.extensions_mut().remove::<ApiError>() {
            let class = operation.class(uri.path()).ok();
            response
                .extensions_mut()
                .insert(context.disclose(class.as_ref(), error));
        }
        Ok(response)
    }
}

/// Checks the form of the request, applies the limits of the caller, reads the body, applies the
/// limits of the gateway, and runs the handler. The permits last until the head of the response is
/// ready.
async fn admit(
    operation: &Operation,
    context: &Context,
    mut parts: Parts,
    mut body: Body,
    handler: Handler,
) -> Result<Response> {
    check_form(operation, &parts)?;
    let limits = &context.state.limits;
    let slot = limits.admit_caller(&context.caller, operation.load)?;
    if operation.load == Load::Call {
        limits.check_class(|| operation.class_segment(parts.uri.path()))?;
    }
    let (mut bytes, mut _memory, mut _permit) = Default::default();
    if let Some(bytes_max) = operation.body_bytes_max {
        if !body.is_end_stream() {
            (bytes, _memory) = read_to_end(context, std::mem::take(&mut body), bytes_max).await?;
            operation.authorize_again(context, parts.uri.path())?;
        }
        _permit = limits.admit_load(&context.caller, operation.load)?;
    } else {
        // The handler reads the body, and applies the limits of the gateway when it has it.
        parts.extensions.insert(slot.clone());
    }
    // Boxed, so that the future of a call over REST stays small.
    let next = match handler {
        Handler::Rest => return invoke::serve(context, &parts, bytes, None).await,
        Handler::Grpc => return Box::pin(grpc::serve_call(context, parts, bytes)).await,
        Handler::Mcp => {
            let class = operation.class(parts.uri.path())?;
            return Box::pin(mcp::server::serve_message(context, class, parts, bytes)).await;
        }
        Handler::Routed(next) => next,
    };
    parts.extensions.insert(context.clone());
    let body = if bytes.is_empty() { body } else { bytes.into() };
    Ok(next.run(Request::from_parts(parts, body)).await)
}
