//! `oprc.v1.InvocationService`.

use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use oprc_types::access::Action;
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::limits::INVOCATION_WAIT_MS_MAX;
use oprc_types::wire::{Invocation, InvocationState, Invoked, PayloadForm};
use tonic::{Request, Response, Status};

use super::pb::call_result::Value;
use super::pb::invocation_service_server::InvocationService;
use super::request_parsing::{self, GrpcRequest, idempotency_key, result_form};
use super::{pb, status};
use crate::auth::{Caller, Permission};
use crate::handlers::async_invocation_id::AsyncInvocationId;
use crate::handlers::async_invocations;
use crate::handlers::invocation_request::{InvocationRequest, MethodAddress};
use crate::handlers::invoke::guest_headers;
use crate::http::api_error::ApiError;
use crate::metrics::Protocol;
use crate::shared_state::GatewayState;

/// The implementation of the service.
pub(super) struct Invocations(pub(super) Arc<GatewayState>);

#[tonic::async_trait]
impl InvocationService for Invocations {
    async fn invoke(
        &self,
        request: Request<pb::InvokeRequest>,
    ) -> Result<Response<pb::InvokeResponse>, Status> {
        self.run(GrpcRequest::new(request))
            .await
            .map(Response::new)
            .map_err(status::from_error)
    }

    async fn submit(
        &self,
        request: Request<pb::SubmitRequest>,
    ) -> Result<Response<pb::SubmitResponse>, Status> {
        self.run_async(GrpcRequest::new(request))
            .await
            .map(Response::new)
            .map_err(status::from_error)
    }

    async fn get_invocation(
        &self,
        request: Request<pb::GetInvocationRequest>,
    ) -> Result<Response<pb::GetInvocationResponse>, Status> {
        let request = GrpcRequest::new(request);
        let id = request.message.id.clone();
        let found = self.read(request).await.map(Response::new);
        found.map_err(|error| status::from_error(error.on("read invocation", id)))
    }
}

impl Invocations {
    async fn run(
        &self,
        request: GrpcRequest<pb::InvokeRequest>,
    ) -> Result<pb::InvokeResponse, ApiError> {
        let GrpcRequest {
            message,
            headers,
            deadline,
            caller,
        } = request;
        let consistency = request_parsing::consistency(message.consistency)?;
        let call = ParsedCall::parse(message.call)?;
        let request = call.authorize(&headers, &caller)?;
        let result = match request.address.check_consistency(consistency) {
            Ok(()) => request.run(&self.0, deadline, consistency).await,
            Err(error) => Err(error),
        };
        let invoked = result.map_err(|error| error.on("invoke", request.address))?;
        Ok(pb::InvokeResponse {
            replayed: invoked.replayed,
            stale_ms: invoked.stale_ms,
            class_version: invoked.class_version,
            result: Some(call_result(invoked)),
            invocation_id: request.id.invocation,
        })
    }

    async fn run_async(
        &self,
        request: GrpcRequest<pb::SubmitRequest>,
    ) -> Result<pb::SubmitResponse, ApiError> {
        let GrpcRequest {
            message,
            headers,
            deadline,
            caller,
        } = request;
        let call = ParsedCall::parse(message.call)?;
        let mut request = call.authorize(&headers, &caller)?;
        let submitted = async_invocations::submit(&self.0, deadline.at, &mut request).await;
        let (id, invocation) = submitted.map_err(|error| error.on("invoke", request.address))?;
        let replayed = invocation.replayed;
        let invocation = Some(invocation_message(&id, invocation));
        Ok(pb::SubmitResponse {
            invocation,
            invocation_id: request.id.invocation,
            replayed,
        })
    }

    async fn read(
        &self,
        request: GrpcRequest<pb::GetInvocationRequest>,
    ) -> Result<pb::GetInvocationResponse, ApiError> {
        let GrpcRequest {
            message,
            deadline,
            caller,
            ..
        } = request;
        let id = AsyncInvocationId::parse(&message.id)?;
        caller.check(Permission::InClass(Action::Call, &id.class))?;
        if message.wait_ms > INVOCATION_WAIT_MS_MAX {
            let detail = format!("wait_ms exceeds the limit of {INVOCATION_WAIT_MS_MAX}");
            return Err(ApiError::invalid(detail).hint("repeat the request to wait longer"));
        }
        let wait = Duration::from_millis(message.wait_ms);
        let invocation =
            async_invocations::wait_until_finished(&self.0, &caller, deadline, &id, wait).await?;
        Ok(pb::GetInvocationResponse {
            invocation: Some(invocation_message(&id, invocation)),
        })
    }
}

/// A call with parsed names.
struct ParsedCall {
    class: ClassName,
    object: Option<ObjectId>,
    method: MethodName,
    message: pb::Call,
}

impl ParsedCall {
    fn parse(call: Option<pb::Call>) -> Result<Self, ApiError> {
        let message = call.ok_or_else(|| {
            ApiError::invalid("the request contains no call").on("invoke", "call")
        })?;
        let parse_names = || {
            let object = message.object.as_deref().map(ObjectId::parse).transpose()?;
            Ok::<_, ApiError>((
                ClassName::parse(&message.class_name)?,
                object,
                MethodName::parse(&message.method)?,
            ))
        };
        let (class, object, method) = parse_names().map_err(|error| {
            let object = message
                .object
                .as_ref()
                .map_or(String::new(), |object| format!("/{object}"));
            error.on(
                "invoke",
                format!("{}{object}.{}", message.class_name, message.method),
            )
        })?;
        Ok(Self {
            class,
            object,
            method,
            message,
        })
    }

    /// Checks that the caller may make the call, and parses the rest of it.
    fn authorize<'a>(
        &'a self,
        headers: &HeaderMap,
        caller: &'a Caller,
    ) -> Result<InvocationRequest<'a>, ApiError> {
        let address = MethodAddress {
            class: &self.class,
            object: self.object.as_ref(),
            method: &self.method,
        };
        let parse = || {
            caller.check(Permission::InClass(Action::Call, &self.class))?;
            let (payload, form) = request_parsing::payload(self.message.payload.clone());
            Ok::<_, ApiError>(InvocationRequest {
                address,
                payload,
                form,
                id: idempotency_key(&self.message.idempotency_key, headers, caller)?,
                accept: result_form(self.message.accept)?,
                caller,
                headers: guest_headers(headers)?,
                protocol: Protocol::Grpc,
            })
        };
        parse().map_err(|error| error.on("invoke", address))
    }
}

fn call_result(invoked: Invoked) -> pb::CallResult {
    let form = invoked.form();
    let value = invoked.payload.map(|payload| match form {
        PayloadForm::Raw => Value::Raw(payload),
        // the generic handler may return bytes that are not JSON
        PayloadForm::Json => match String::from_utf8(payload.to_vec()) {
            Ok(text) => Value::Json(text),
            Err(_) => Value::Raw(payload),
        },
    });
    let media_type = match &value {
        None => "",
        Some(Value::Json(_)) => "application/json",
        Some(Value::Raw(_)) => "application/octet-stream",
    };
    pb::CallResult {
        value,
        media_type: media_type.to_owned(),
        version: invoked.version,
    }
}

fn invocation_message(id: &AsyncInvocationId, invocation: Invocation) -> pb::Invocation {
    let state = match invocation.state() {
        InvocationState::Pending => pb::InvocationState::Pending,
        InvocationState::Running => pb::InvocationState::Running,
        InvocationState::Done => pb::InvocationState::Done,
        InvocationState::Failed => pb::InvocationState::Failed,
    };
    let problem = invocation.problem.as_ref();
    pb::Invocation {
        id: id.to_string(),
        state: state as i32,
        problem: problem.map(|problem| status::problem_message(problem, &id.invocation)),
        attempts: invocation.attempts,
        result: invocation.invoked.map(call_result),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn result_has_the_media_type_of_its_form() {
        let convert = |payload: Option<&'static [u8]>, form: PayloadForm| {
            let payload = payload.map(Into::into);
            call_result(Invoked {
                payload,
                form: form as i32,
                ..Invoked::default()
            })
        };
        let json = convert(Some(b"{\"a\":1}"), PayloadForm::Json);
        assert_eq!(
            (json.value, json.media_type.as_str()),
            (Some(Value::Json("{\"a\":1}".into())), "application/json")
        );
        let raw = convert(Some(b"\xff"), PayloadForm::Raw);
        assert_eq!(raw.media_type, "application/octet-stream");
        assert_eq!(
            raw.value,
            Some(Value::Raw(bytes::Bytes::from_static(b"\xff")))
        );
        assert_eq!(convert(None, PayloadForm::Json).media_type, "");
    }

    #[test]
    fn error_for_invalid_names_contains_them() {
        let call = pb::Call {
            class_name: "1".into(),
            object: Some("o".into()),
            method: "m".into(),
            ..pb::Call::default()
        };
        let error = ParsedCall::parse(Some(call)).err().unwrap();
        assert_eq!(
            (
                error.problem().operation.as_str(),
                error.problem().subject.as_str()
            ),
            ("invoke", "1/o.m")
        );
        assert!(ParsedCall::parse(None).is_err());
    }
}
