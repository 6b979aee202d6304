//! Carries out the requests of a WebSocket, each with the checks and the errors of the same request
//! in REST.

use std::sync::Arc;

use axum::http::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use bytes::Bytes;
use futures::StreamExt as _;
use oprc_types::access::Action;
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::limits::DEADLINE_MS_MAX;
use oprc_types::wire::{Header, PayloadForm};
use tokio::time::Instant;

use super::call_order::Position;
use super::client_message::{CallRequest, SubscribeRequest};
use super::server_message;
use super::streams::{Messages, StreamMessage};
use crate::auth::Permission;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::events::{Hubs, Item, subscribe};
use crate::http::IdempotencyKey;
use crate::limits::{Load, RequestPermit};
use crate::metrics::Protocol;
use crate::operations::async_calls::submit;
use crate::operations::call::{InvocationRequest, MethodAddress};

/// The client of a WebSocket.
pub(super) struct Client {
    /// That of the handshake. Each request has its own deadline.
    pub(super) context: Context,
    /// Headers of the handshake that guests receive with each call.
    pub(super) headers: Vec<Header>,
}

impl Client {
    /// Opens a subscription.
    pub(super) async fn subscribe(
        self: Arc<Self>,
        hubs: Arc<Hubs>,
        id: String,
        request: SubscribeRequest,
    ) -> Result<Messages> {
        let SubscribeRequest {
            class,
            object,
            events,
        } = request;
        let subscription = async {
            let deadline = Deadline::default_from(Instant::now());
            let (context, _permit) = self.admit(Load::Stream, Action::Read, &class, deadline)?;
            subscribe(&context, &hubs, &class, object.as_ref(), events).await
        };
        let subscription = subscription.await;
        let items = subscription.map_err(|error| self.failed(error.on("watch", &class)))?;

        let messages = items.map(move |item| {
            let text = server_message::item(&id, &item);
            match item {
                Item::End(_) => StreamMessage::Last(text),
                _ => StreamMessage::Next(text),
            }
        });
        Ok(messages.boxed())
    }

    /// Runs a call, and returns the message with its result, or with the state of its workflow.
    pub(super) async fn call(
        &self,
        id: &str,
        request: &CallRequest,
        mut position: Position,
    ) -> Result<String> {
        if !position.wait().await {
            return Ok(server_message::skipped(id));
        }
        let address = request.call.address();
        let payload = &request.call.payload;
        let result = async {
            let deadline = match request.timeout_ms {
                None => Deadline::default_from(Instant::now()),
                Some(ms) => Deadline::in_ms(ms).ok_or_else(|| invalid_timeout(ms))?,
            };
            let key = match &request.idempotency_key {
                None => IdempotencyKey::generate(),
                Some(key) => IdempotencyKey::parse(key, self.context.caller.name())?,
            };
            let (context, _permit) = self.admit_call(address.class, payload, deadline)?;
            let mut invocation = self.invocation(&context, address, payload, key);
            if let Some(invoked) = invocation.run_unless_workflow(None).await? {
                return Ok(server_message::result(
                    id,
                    &invoked,
                    &invocation.id.invocation,
                ));
            }
            let (call, state) = Box::pin(submit(&mut invocation)).await?;
            Ok(server_message::invocation(id, &call, &state))
        };
        let result: Result<_> = result.await;
        position.finish(result.as_ref().err());
        result.map_err(|error| self.failed(error.on("invoke", address)))
    }

    /// Replaces the credentials of the socket and all its streams. A failure keeps the old ones.
    pub(super) async fn renew(&self, id: &str, authorization: HeaderValue) -> Result<String> {
        let headers = HeaderMap::from_iter([(AUTHORIZATION, authorization)]);
        let address = self.context.addresses.map(|addresses| addresses.client);
        let caller = self.context.state.authenticate(&headers, address).await;
        caller
            .and_then(|caller| self.context.renew(caller))
            .map_err(|error| self.failed(error.on("renew", "token")))?;
        Ok(server_message::time(id))
    }

    /// A call with JSON arguments.
    pub(super) fn invocation<'a>(
        &self,
        context: &'a Context,
        address: MethodAddress<'a>,
        payload: &Bytes,
        id: IdempotencyKey,
    ) -> InvocationRequest<'a> {
        InvocationRequest {
            address,
            payload: payload.clone(),
            form: PayloadForm::Json,
            accept: PayloadForm::Json,
            id,
            context,
            headers: self.headers.clone(),
            protocol: Protocol::Rest,
        }
    }

    /// As [`Self::admit`], for a call with these arguments.
    pub(super) fn admit_call(
        &self,
        class: &ClassName,
        payload: &Bytes,
        deadline: Deadline,
    ) -> Result<(Context, RequestPermit)> {
        let (context, permit) = self.admit(Load::Call, Action::Call, class, deadline)?;
        let bytes_max = context.caller.body_bytes_max(usize::MAX);
        if payload.len() > bytes_max {
            let detail =
                format!("the arguments exceed the limit of {bytes_max} bytes of this API key");
            return Err(ApiError::new(Code::PayloadTooLarge, detail));
        }
        Ok((context, permit))
    }

    /// Checks the credentials and the permission again, and admits a request. Returns its context.
    pub(super) fn admit(
        &self,
        load: Load,
        action: Action,
        class: &ClassName,
        deadline: Deadline,
    ) -> Result<(Context, RequestPermit)> {
        let caller = self.context.present_caller()?;
        caller.check(Permission::InClass(action, class))?;
        let permit = self.context.state.limits.admit_request(&caller, load)?;
        Ok((
            Context {
                caller,
                deadline,
                ..self.context.clone()
            },
            permit,
        ))
    }

    /// Logs the error of a request if it is a denial, and returns what the client may know of it.
    pub(super) fn failed(&self, error: ApiError) -> ApiError {
        let problem = error.problem();
        if problem.kind() == Code::Denied && self.context.caller.is_authenticated() {
            let operation = &problem.operation;
            let subject = &problem.subject;
            let detail = &problem.detail;
            self.context
                .log_denial(&format!("{operation} {subject}: {detail}"));
        }
        self.context.disclose(None, error)
    }
}

fn invalid_timeout(ms: u64) -> ApiError {
    ApiError::invalid(format!(
        "timeout_ms = {ms} is outside the range from 1 to {DEADLINE_MS_MAX}"
    ))
}
