//! The tower layers that every request passes, REST or gRPC.

mod admission;
pub(crate) mod auth;
mod cors;
pub(crate) mod observe;
pub(crate) mod origin;
mod request;
mod unread_body;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::IntoResponse;
use oprc_types::error::{Code, Execution};
use tower::ServiceBuilder;
use tower::util::MapRequestLayer;
use tower_http::catch_panic::CatchPanicLayer;

use crate::error::ApiError;
use crate::http::operation::Operations;
use crate::state::GatewayState;

/// Wraps all routes of `router` in the layers, from the outside in.
pub(crate) fn apply(router: Router, state: &Arc<GatewayState>, operations: Operations) -> Router {
    let observer = Arc::new((state.clone(), operations));
    let cors = cors::rules(&state.config.cors_origins).map(Arc::new);
    let panicked = |_| {
        let error = ApiError::new(Code::Internal, "the gateway panicked on this request");
        error.execution(Execution::Unknown).into_response()
    };
    let layers = ServiceBuilder::new()
        .layer(MapRequestLayer::new(unread_body::discard_on_drop))
        .layer(from_fn_with_state(observer, observe::observe))
        .layer(CatchPanicLayer::custom(panicked))
        // outside the next one, so that an allowed page can read why it is rejected
        .layer(from_fn_with_state(cors, cors::apply))
        .layer(from_fn_with_state(state.clone(), origin::check_origin))
        .layer(from_fn_with_state(state.clone(), auth::authorize))
        .layer(from_fn(admission::admit))
        // `admit` has read the body, within the limit of the operation
        .layer(DefaultBodyLimit::disable());
    router.layer(layers)
}
