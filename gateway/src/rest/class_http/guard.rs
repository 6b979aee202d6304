//! The gateway's side of a running HTTP handler: it counts for its caller until it has ended on its
//! host.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_pool::Reservation;
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{HttpResponse, Operation, ReadResponse, ResponseRest};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::error::Result;
use crate::limits::CallerSlot;

/// How long the gateway tries at least to tell a handler that its client has left. Otherwise the
/// host notices that the response is not read.
const NOTICE_TIME_MIN: Duration = Duration::from_secs(5);

/// Counts a handler for its caller and its class, and reads its response. Dropping it before the
/// end of the response tells the handler that its client has left.
pub(super) struct HandlerGuard {
    /// Its deadline is that of the handler.
    pub(super) context: Context,
    pub(super) class: ClassName,
    /// `None` before the first answer of the host, and after the handler has ended.
    rest: Option<ResponseRest>,
    /// `None` after the handler has ended.
    slot: Option<CallerSlot>,
    /// One of the calls of the class, from the start of the handler to its end.
    share: Option<Reservation>,
}

impl HandlerGuard {
    /// For a handler of `class` that is about to start.
    pub(super) fn new(context: &Context, class: &ClassName, slot: CallerSlot) -> Self {
        Self {
            context: context.until(context.call_deadline(class)),
            class: class.clone(),
            rest: None,
            slot: Some(slot),
            share: None,
        }
    }

    /// Sends the request to any host, within the limits of its class. Returns the first answer.
    ///
    /// # Errors
    /// Those of [`Context::call`].
    pub(super) async fn start<O>(&mut self, op: impl Fn(u64) -> O) -> Result<HttpResponse>
    where
        O: Operation<Answer = HttpResponse>,
    {
        let context = &self.context;
        self.share = Some(context.admit_call(&self.class).await?);
        let target = Target::Function(&self.class);
        let answer = context
            .state
            .call(target, context.deadline.at, Idempotency::None, op)
            .await;

        // The rest of an asset counts only for its caller.
        let rest = answer.as_ref().ok().and_then(|head| head.rest);
        // The handler runs on after the timeout of its client.
        let may_run = answer.as_ref().is_err_and(|error| {
            let problem = error.problem();
            problem.kind() == Code::Deadline && problem.execution() != Execution::NotRun
        });
        self.share.take_if(|_| rest.is_none() && !may_run);
        self.rest = rest;
        answer
    }

    /// Records where the response continues. Without a rest, the handler stops counting before its
    /// client can send the next request.
    pub(super) fn set_rest(&mut self, rest: Option<ResponseRest>) {
        self.rest = rest;
        if rest.is_none() {
            self.slot = None;
            self.share = None;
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

/// The handler runs on without its client. It must still count for a user or a visitor, who could
/// otherwise start any number of them.
impl Drop for HandlerGuard {
    fn drop(&mut self) {
        // without a runtime, the process is ending
        let Some(mut share) = self.share.take().filter(|_| Handle::try_current().is_ok()) else {
            return;
        };
        let context = self.context.until(
            self.context
                .deadline
                .at
                .max(Instant::now() + NOTICE_TIME_MIN),
        );
        let slot = self.slot.take();
        if let Some(rest) = self.rest {
            let notice = ReadResponse {
                cancels: true,
                ..self.read_request(rest)
            };
            self.context.state.spawn(async move {
                drop(send(&context, rest, notice).await);
                drop((slot, share));
            });
        } else if share.holder().is_end_user() {
            // No host has answered, so the end is unknown.
            share.release_to_others();
            let state = &self.context.state;
            let class = state.catalog().class(self.class.as_str()).cloned();
            let wall_ms = class.map_or(0, |class| class.settings.limits.wall_ms);
            let counted = async move {
                sleep(Duration::from_millis(wall_ms)).await;
                drop(share);
            };
            state.spawn(
                state
                    .shutdown
                    .clone()
                    .run_until_cancelled_owned(counted)
                    .map(drop),
            );
        }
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
