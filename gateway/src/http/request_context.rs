//! The request that a handler works on: its head, its caller and its deadline, with the state of the gateway.

use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::http::request::Parts;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::wire::{Answer, Op};
use tokio::time::Instant;

use crate::admission::RequestKind;
use crate::auth::{Caller, Permission};
use crate::http::api_error::ApiError;
use crate::http::client_address::ConnectionEnds;
use crate::http::request::body::{BufferedBody, RequestBody, read_to_end};
use crate::http::request::deadline::Deadline;
use crate::http::request::media_type::{expect_json, json_text};
use crate::shared_state::GatewayState;

/// An admitted request, without its body.
pub(crate) struct RequestContext<'a> {
    pub(crate) state: &'a Arc<GatewayState>,
    pub(crate) ends: &'a ConnectionEnds,
    pub(crate) parts: &'a Parts,
    pub(crate) caller: &'a Caller,
    /// The permission that the operation requires.
    pub(crate) permission: Permission<'a>,
    pub(crate) kind: RequestKind,
    pub(crate) deadline: Deadline,
}

impl RequestContext<'_> {
    /// Sends an operation with [`GatewayState::call`], for the caller and within the deadline of this request.
    ///
    /// # Errors
    /// Those of [`GatewayState::call`].
    pub(crate) fn call(
        &self,
        target: Target<'_>,
        idempotency: Idempotency,
        op: impl Fn(u64) -> Op,
    ) -> impl Future<Output = Result<Answer, ApiError>> {
        let caller = self.caller.name();
        self.state
            .call(caller, target, self.deadline.at, idempotency, op)
    }

    /// Builds a response that grows with the number of classes or methods, or parses a manifest, on the thread for descriptions.
    ///
    /// # Errors
    /// Those of `build`.
    pub(crate) fn describe<T: Send + 'static>(
        &self,
        build: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> impl Future<Output = Result<T, ApiError>> {
        // boxed, because `build` can be large
        Box::pin(self.state.descriptions.run(self.caller.name(), build))
    }

    /// Builds a response from an answer of `answer_bytes`; a large one on another thread.
    ///
    /// # Errors
    /// Those of [`crate::admission::ResponseEncoder::run`].
    pub(crate) fn encode<T: Send + 'static>(
        &self,
        answer_bytes: usize,
        encode: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> impl Future<Output = Result<T, ApiError>> {
        let encoder = &self.state.encoder;
        encoder.run(self.caller.name(), answer_bytes, encode)
    }

    pub(crate) fn headers(&self) -> &HeaderMap {
        &self.parts.headers
    }

    pub(crate) fn query(&self) -> Option<&str> {
        self.parts.uri.query()
    }

    /// Reads the whole body of up to `bytes_max` bytes, within the deadline of the request and the gateway's
    /// timeout for bodies.
    ///
    /// # Errors
    /// `overloaded` if too many bodies are arriving; those of [`read_to_end`] and [`Self::recheck_permission`].
    pub(crate) async fn read(
        &self,
        body: RequestBody,
        bytes_max: usize,
    ) -> Result<BufferedBody, ApiError> {
        let timeout = Instant::now() + Duration::from_millis(self.state.config.body_ms);
        let bytes_max = self.caller.body_bytes_max(bytes_max);
        let deadline = self.deadline.at.min(timeout);
        let admission = &self.state.admission;
        let caller = self.caller.name();
        // other clients can use up the places for bodies; the number of requests of administrators has its own limit
        let _place = (self.kind != RequestKind::Admin)
            .then(|| admission.admit_body(caller))
            .transpose()?;
        let body = read_to_end(body, bytes_max, deadline, admission, caller).await?;
        self.recheck_permission(self.permission)?;
        Ok(body)
    }

    /// Reads the whole body as [`Self::read`] does, and returns its JSON text.
    ///
    /// # Errors
    /// As [`expect_json`], [`json_text`] and [`Self::read`].
    pub(crate) async fn read_json(
        &self,
        body: RequestBody,
        bytes_max: usize,
    ) -> Result<BufferedBody, ApiError> {
        expect_json(self.headers())?;
        let mut body = self.read(body, bytes_max).await?;
        body.bytes = json_text(self.headers(), &body.bytes)?;
        Ok(body)
    }

    /// Checks the caller again. Receiving a body may take long, and the caller's key may have been revoked
    /// meanwhile.
    ///
    /// # Errors
    /// `unauthenticated`, `denied`.
    pub(crate) fn recheck_permission(&self, permission: Permission<'_>) -> Result<(), ApiError> {
        self.state
            .authenticator
            .revalidate(self.caller, &self.state.catalog())?
            .check(permission)
    }
}
