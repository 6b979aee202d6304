//! `oprc.v1.InvocationService`.

use std::time::Duration;

use axum::http::HeaderMap;
use oprc_types::access::Action;
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::limits::INVOCATION_WAIT_MS_MAX;
use oprc_types::wire::{Invocation, InvocationState, Invoked, PayloadForm};
use tonic::{Extensions, Request, Response, Status};

use super::pb;
use super::pb::call_result::Value;
use super::pb::invocation_service_server::InvocationService;
use super::request_parsing::{consistency, idempotency_key, payload, result_form};
use super::status::{problem_message, respond, subject};
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{JSON, OCTETS, Segment as _};
use crate::metrics::Protocol;
use crate::operations::async_calls;
use crate::operations::async_id::AsyncInvocationId;
use crate::operations::call::{InvocationRequest, MethodAddress};
use crate::operations::guest_headers::guest_headers;

/// The implementation of the service.
pub(super) struct Invocations;

#[tonic::async_trait]
impl InvocationService for Invocations {
    async fn invoke(
        &self,
        request: Request<pb::InvokeRequest>,
    ) -> Result<Response<pb::InvokeResponse>, Status> {
        let subject = subject_of(request.get_ref().call.as_ref());
        respond(invoke(request).await, "invoke", &subject)
    }

    async fn submit(
        &self,
        request: Request<pb::SubmitRequest>,
    ) -> Result<Response<pb::SubmitResponse>, Status> {
        let subject = subject_of(request.get_ref().call.as_ref());
        respond(submit(request).await, "invoke", &subject)
    }

    async fn get_invocation(
        &self,
        request: Request<pb::GetInvocationRequest>,
    ) -> Result<Response<pb::GetInvocationResponse>, Status> {
        let id = &request.get_ref().id;
        respond(read(&request).await, "read invocation", id)
    }
}

async fn invoke(request: Request<pb::InvokeRequest>) -> Result<pb::InvokeResponse> {
    let (metadata, extensions, message) = request.into_parts();
    let consistency = consistency(message.consistency)?;
    let mut call = ParsedCall::parse(message.call)?;
    let request = call.authorize(&metadata.into_headers(), &extensions)?;
    request.address.check_consistency(consistency)?;
    let invoked = request.run(consistency).await?;
    Ok(pb::InvokeResponse {
        replayed: invoked.replayed,
        stale_ms: invoked.stale_ms,
        class_version: invoked.class_version,
        result: Some(call_result(invoked)),
        invocation_id: request.id.invocation,
    })
}

async fn submit(request: Request<pb::SubmitRequest>) -> Result<pb::SubmitResponse> {
    let (metadata, extensions, message) = request.into_parts();
    let mut call = ParsedCall::parse(message.call)?;
    let mut request = call.authorize(&metadata.into_headers(), &extensions)?;
    let (id, invocation) = async_calls::submit(&mut request).await?;
    Ok(pb::SubmitResponse {
        replayed: invocation.replayed,
        invocation: Some(invocation_message(&id, invocation)),
        invocation_id: request.id.invocation,
    })
}

async fn read(request: &Request<pb::GetInvocationRequest>) -> Result<pb::GetInvocationResponse> {
    let context = Context::of(request.extensions())?;
    let message = request.get_ref();
    let id = AsyncInvocationId::from_text(&message.id)?;
    context.check(Permission::InClass(Action::Call, &id.class))?;
    if message.wait_ms > INVOCATION_WAIT_MS_MAX {
        let detail = format!("wait_ms exceeds the limit of {INVOCATION_WAIT_MS_MAX}");
        return Err(ApiError::invalid(detail).hint("repeat the request to wait longer"));
    }
    let wait = Duration::from_millis(message.wait_ms);
    let invocation = async_calls::wait_until_finished(context, &id, wait).await?;
    let invocation = Some(invocation_message(&id, invocation));
    Ok(pb::GetInvocationResponse { invocation })
}

fn subject_of(call: Option<&pb::Call>) -> String {
    let Some(call) = call else {
        return "call".to_owned();
    };
    match &call.object {
        Some(object) => subject(&[&call.class_name, "/", object, ".", &call.method]),
        None => subject(&[&call.class_name, ".", &call.method]),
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
    fn parse(call: Option<pb::Call>) -> Result<Self> {
        let message = call.ok_or_else(|| ApiError::invalid("the request contains no call"))?;
        Ok(Self {
            class: ClassName::parse(&message.class_name)?,
            object: message.object.as_deref().map(ObjectId::parse).transpose()?,
            method: MethodName::parse(&message.method)?,
            message,
        })
    }

    /// Checks that the caller may make the call, and parses the rest of it. The request takes the
    /// arguments out of the message.
    fn authorize<'a>(
        &'a mut self,
        headers: &HeaderMap,
        extensions: &'a Extensions,
    ) -> Result<InvocationRequest<'a>> {
        let context = Context::of(extensions)?;
        context.check(Permission::InClass(Action::Call, &self.class))?;
        let (payload, form) = payload(self.message.payload.take());
        Ok(InvocationRequest {
            address: MethodAddress {
                class: &self.class,
                object: self.object.as_ref(),
                method: &self.method,
            },
            payload,
            form,
            id: idempotency_key(&self.message.idempotency_key, headers, &context.caller)?,
            accept: result_form(self.message.accept)?,
            context,
            headers: guest_headers(headers)?,
            protocol: Protocol::Grpc,
        })
    }
}

fn call_result(invoked: Invoked) -> pb::CallResult {
    let form = invoked.form();
    let value = invoked.payload.map(|payload| match form {
        PayloadForm::Raw => Value::Raw(payload),
        // the generic handler may return bytes that are not JSON
        PayloadForm::Json => match String::from_utf8(payload.into()) {
            Ok(text) => Value::Json(text),
            Err(error) => Value::Raw(error.into_bytes().into()),
        },
    });
    let media_type = match &value {
        None => "",
        Some(Value::Json(_)) => JSON,
        Some(Value::Raw(_)) => OCTETS,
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
        InvocationState::Paused => pb::InvocationState::Paused,
    };
    let problem = invocation.problem.as_ref();
    pb::Invocation {
        id: id.to_string(),
        state: state as i32,
        problem: problem.map(|problem| problem_message(problem, &id.invocation)),
        attempts: invocation.attempts,
        due_at_ms: invocation.next_attempt_ms,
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
        assert_eq!(subject_of(Some(&call)), "1/o.m");
        assert!(ParsedCall::parse(Some(call)).is_err());
        assert!(ParsedCall::parse(None).is_err());
    }
}
