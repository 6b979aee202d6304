//! The gateway's side of a running HTTP handler: it counts for its caller until it has ended on its host.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{Answer, Op, ReadResponse, ResponseRest};
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::admission::CallerShare;
use crate::http::api_error::ApiError;
use crate::http::request_context::RequestContext;
use crate::shared_state::GatewayState;

/// How long the gateway tries to cancel a handler. Otherwise the host ends it, because its response is not read.
const CANCEL_TIME_MAX: Duration = Duration::from_secs(5);

/// Counts a handler for its caller, and reads its response. Dropping it before the end of the response cancels the handler.
pub(super) struct HandlerGuard {
    state: Arc<GatewayState>,
    class: ClassName,
    /// `None` before the first answer of the host, and after the handler has ended.
    rest: Option<ResponseRest>,
    /// `None` after the handler has ended.
    share: Option<CallerShare>,
}

impl HandlerGuard {
    /// Admits a handler of `class` that is about to start.
    ///
    /// # Errors
    /// `overloaded` if the caller has too many.
    pub(super) fn admit(context: &RequestContext<'_>, class: &ClassName) -> Result<Self, ApiError> {
        let caller = context.caller;
        let admission = &context.state.admission;
        let share =
            admission.admit_handler(caller.name(), caller.rate_limits(), caller.is_admin())?;
        Ok(Self {
            state: context.state.clone(),
            class: class.clone(),
            rest: None,
            share: Some(share),
        })
    }

    /// Records where the response continues. Without a rest, the handler stops counting before its client can send the next request.
    pub(super) fn set_rest(&mut self, rest: Option<ResponseRest>) {
        self.rest = rest;
        if rest.is_none() {
            self.share = None;
        }
    }

    /// Reads the next piece of the body from the host; `None` after the last one.
    ///
    /// # Errors
    /// Those of [`GatewayState::call_admitted`], and what the handler fails with.
    pub(super) async fn read_piece(
        &mut self,
        deadline: Instant,
    ) -> Result<Option<Bytes>, ApiError> {
        let Some(rest) = self.rest else {
            return Ok(None);
        };
        let read = self.read_request(rest);
        let Answer::ResponseRead(piece) = send(&self.state, rest, read, deadline).await? else {
            return Err(ApiError::unexpected_answer());
        };
        self.set_rest(piece.has_more.then_some(rest));
        Ok(Some(piece.data))
    }

    fn read_request(&self, rest: ResponseRest) -> ReadResponse {
        ReadResponse {
            stream: rest.stream,
            class: self.class.as_str().to_owned(),
            ..ReadResponse::default()
        }
    }
}

impl Drop for HandlerGuard {
    fn drop(&mut self) {
        let Some(rest) = self.rest else { return };
        let Ok(runtime) = Handle::try_current() else {
            return; // the process is ending
        };
        let cancellation = ReadResponse {
            cancels: true,
            ..self.read_request(rest)
        };
        let state = self.state.clone();
        let share = self.share.take();
        let cancel = async move {
            let deadline = Instant::now() + CANCEL_TIME_MAX;
            drop(send(&state, rest, cancellation, deadline).await);
            drop(share);
        };
        self.state.background_tasks.spawn_on(cancel, &runtime);
    }
}

/// Sends `read` to the host of the handler.
async fn send(
    state: &GatewayState,
    rest: ResponseRest,
    read: ReadResponse,
    deadline: Instant,
) -> Result<Answer, ApiError> {
    let host = Target::Node(NodeId(rest.node));
    let operation = |_| Op::ReadResponse(read.clone());
    state
        .call_admitted(host, deadline, Idempotency::None, operation)
        .await
}
