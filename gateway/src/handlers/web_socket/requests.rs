//! Carries out the requests of a WebSocket, each with the checks of a REST request.

use std::sync::Arc;

use bytes::Bytes;
use oprc_types::access::Action;
use oprc_types::error::{Code, Execution};
use oprc_types::limits::DEADLINE_MS_MAX;
use oprc_types::wire::{Header, Invoked, PayloadForm};
use tokio::time::Instant;

use super::client_message::{CallRequest, EventSource, SubscribeRequest};
use super::server_message;
use crate::admission::{RequestKind, RequestPermit};
use crate::auth::{Caller, Permission};
use crate::event_stream::hubs::EventBody;
use crate::event_stream::subscribe;
use crate::handlers::invocation_request::{InvocationRequest, MethodAddress};
use crate::handlers::live_query;
use crate::http::api_error::ApiError;
use crate::http::request::deadline::Deadline;
use crate::http::request::idempotency_key::IdempotencyKey;
use crate::metrics::Protocol;
use crate::shared_state::GatewayState;

/// The client of a WebSocket.
pub(super) struct Client {
    pub(super) state: Arc<GatewayState>,
    pub(super) caller: Caller,
    /// Headers of the handshake that guests receive with each call.
    pub(super) headers: Vec<Header>,
}

impl Client {
    /// Whether the credentials of the handshake are still valid.
    pub(super) fn is_authenticated(&self) -> bool {
        self.state
            .authenticator
            .revalidate(&self.caller, &self.state.catalog())
            .is_ok()
    }

    /// Opens a subscription.
    ///
    /// # Errors
    /// Those of the same request in REST.
    pub(super) async fn subscribe(&self, request: SubscribeRequest) -> Result<EventBody, ApiError> {
        let SubscribeRequest { class, source } = request;
        let permission = Permission::InClass(Action::Read, &class);
        let (caller, _permit) = self
            .admit(RequestKind::Stream, permission)
            .map_err(|error| error.on("watch", &class))?;
        let deadline = Deadline::default_from(Instant::now()).at;
        let stream = match source {
            EventSource::Objects(object, request) => {
                subscribe(
                    &self.state,
                    &caller,
                    deadline,
                    &class,
                    object.as_ref(),
                    request,
                )
                .await
            }
            EventSource::Query(conditions) => {
                live_query::open(&self.state, &caller, deadline, &class, conditions).await
            }
        };
        stream.map_err(|error| error.on("watch", &class))
    }

    /// Runs a call, and returns the message with its result or error. The errors are those of the same request in REST.
    pub(super) async fn call(&self, id: &str, request: &CallRequest) -> String {
        let error = match self.run(id, request).await {
            Ok(message) => return message,
            Err(error) => error.on("invoke", request.call.address()),
        };
        let id = id.to_owned();
        let encode = move |error: ApiError| server_message::error(Some(&id), &error);
        let encoder = &self.state.encoder;
        encoder
            .run_for_error(self.caller.name(), error, encode)
            .await
    }

    async fn run(&self, id: &str, request: &CallRequest) -> Result<String, ApiError> {
        let CallRequest {
            call,
            idempotency_key,
            timeout_ms,
        } = request;
        let deadline = match timeout_ms {
            None => Deadline::default_from(Instant::now()),
            Some(ms) => Deadline::in_ms(*ms).ok_or_else(|| invalid_timeout(*ms))?,
        };
        let caller = self.caller.name();
        let key = idempotency_key
            .as_ref()
            .map(|key| IdempotencyKey::parse(key, caller))
            .transpose()?;
        let key = key.unwrap_or_else(IdempotencyKey::generate);
        let invocation = key.invocation.clone();
        let address = call.address();
        let _permit = self.admit_call(address, &call.payload)?;
        address
            .check_callable(&self.state, &self.caller, deadline.at)
            .await?;
        let invoked = self
            .invoke_admitted(address, None, &call.payload, key, deadline)
            .await?;
        let result_bytes = invoked.payload.as_ref().map_or(0, Bytes::len);
        let id = id.to_owned();
        let encode = move || Ok(server_message::result(&id, &invoked, &invocation));
        let message = self.state.encoder.run(caller, result_bytes, encode).await;
        // the call has run
        message.map_err(|error| error.execution(Execution::Unknown))
    }

    /// Admits a call of a method of `[class.socket]` with JSON arguments, and runs it. For `class_id`, see
    /// [`oprc_types::wire::Invoke::class_id`].
    ///
    /// # Errors
    /// Those of the same request in REST.
    pub(super) async fn invoke(
        &self,
        address: MethodAddress<'_>,
        class_id: u64,
        payload: &Bytes,
        id: IdempotencyKey,
        deadline: Deadline,
    ) -> Result<Invoked, ApiError> {
        let _permit = self.admit_call(address, payload)?;
        self.invoke_admitted(address, Some(class_id), payload, id, deadline)
            .await
    }

    fn admit_call(
        &self,
        address: MethodAddress<'_>,
        payload: &Bytes,
    ) -> Result<RequestPermit, ApiError> {
        let permission = Permission::InClass(Action::Call, address.class);
        let (caller, permit) = self.admit(RequestKind::Call, permission)?;
        let bytes_max = caller.body_bytes_max(usize::MAX);
        if payload.len() > bytes_max {
            let detail =
                format!("the arguments exceed the limit of {bytes_max} bytes of this API key");
            return Err(ApiError::new(Code::PayloadTooLarge, detail));
        }
        Ok(permit)
    }

    /// Runs a call without the checks of the client and its permissions: see [`InvocationRequest::run_any_method`].
    ///
    /// # Errors
    /// Those of the call.
    pub(super) async fn invoke_admitted(
        &self,
        address: MethodAddress<'_>,
        socket_class: Option<u64>,
        payload: &Bytes,
        id: IdempotencyKey,
        deadline: Deadline,
    ) -> Result<Invoked, ApiError> {
        let request = InvocationRequest {
            address,
            payload: payload.clone(),
            form: PayloadForm::Json,
            accept: PayloadForm::Json,
            id,
            caller: &self.caller,
            headers: self.headers.clone(),
            protocol: Protocol::Rest,
        };
        request
            .run_any_method(&self.state, deadline, None, socket_class)
            .await
    }

    /// Checks the credentials and the permission again, and admits a request.
    fn admit(
        &self,
        kind: RequestKind,
        permission: Permission<'_>,
    ) -> Result<(Caller, RequestPermit), ApiError> {
        let state = &self.state;
        let caller = state
            .authenticator
            .revalidate(&self.caller, &state.catalog())?;
        state.check_permission(&caller, permission)?;
        state.admission.check_response_memory(kind, caller.name())?;
        let permit = state
            .admission
            .admit_request(kind, caller.name(), caller.rate_limits())?;
        Ok((caller, permit))
    }
}

fn invalid_timeout(ms: u64) -> ApiError {
    ApiError::invalid(format!(
        "timeout_ms = {ms} is outside the range from 1 to {DEADLINE_MS_MAX}"
    ))
}
