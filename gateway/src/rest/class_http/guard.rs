//! The gateway's side of a running HTTP handler: it counts for its caller until it has ended on its
//! host.

use std::time::Duration;

use bytes::Bytes;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{Operation, ReadResponse, ResponseRest};
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::context::Context;
use crate::error::Result;
use crate::limits::CallerSlot;

/// How long the gateway tries to cancel a handler. Otherwise the host ends it, because its response
/// is not read.
const CANCEL_TIME_MAX: Duration = Duration::from_secs(5);

/// Counts a handler for its caller, and reads its response. Dropping it before the end of the
/// response cancels the handler.
pub(super) struct HandlerGuard {
    /// Its deadline is that of the handler.
    pub(super) context: Context,
    pub(super) class: ClassName,
    /// `None` before the first answer of the host, and after the handler has ended.
    rest: Option<ResponseRest>,
    /// `None` after the handler has ended.
    slot: Option<CallerSlot>,
}

impl HandlerGuard {
    /// For a handler of `class` that is about to start.
    pub(super) fn new(context: &Context, class: &ClassName, slot: CallerSlot) -> Self {
        Self {
            context: context.until(context.call_deadline(class)),
            class: class.clone(),
            rest: None,
            slot: Some(slot),
        }
    }

    /// Records where the response continues. Without a rest, the handler stops counting before its
    /// client can send the next request.
    pub(super) fn set_rest(&mut self, rest: Option<ResponseRest>) {
        self.rest = rest;
        if rest.is_none() {
            self.slot = None;
        }
    }

    /// Reads the next piece of the body from the host; `None` after the last one.
    ///
    /// # Errors
    /// Those of [`Context::call`], and what the handler fails with.
    pub(super) async fn read_piece(&mut self) -> Result<Option<Bytes>> {
        let Some(rest) = self.rest else {
            return Ok(None);
        };
        let read = self.read_request(rest);
        let piece = send(&self.context, rest, read).await?;
        self.set_rest(piece.has_more.then_some(rest));
        Ok(Some(piece.data))
    }

    pub(super) fn read_request(&self, rest: ResponseRest) -> ReadResponse {
        ReadResponse {
            stream: rest.stream,
            class: self.class.to_string(),
            ..ReadResponse::default()
        }
    }
}

impl Drop for HandlerGuard {
    fn drop(&mut self) {
        // without a runtime, the process is ending
        let Some(rest) = self.rest.filter(|_| Handle::try_current().is_ok()) else {
            return;
        };
        let cancellation = ReadResponse {
            cancels: true,
            ..self.read_request(rest)
        };
        let context = self.context.until(Instant::now() + CANCEL_TIME_MAX);
        let slot = self.slot.take();
        self.context.state.spawn(async move {
            drop(send(&context, rest, cancellation).await);
            drop(slot);
        });
    }
}

/// Sends an operation to the host of the handler, once.
pub(super) async fn send<O: Operation>(
    context: &Context,
    rest: ResponseRest,
    op: O,
) -> Result<O::Answer> {
    let host = Target::Node(NodeId(rest.node));
    context.call(host, Idempotency::None, |_| op.clone()).await
}
