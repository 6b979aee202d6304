//! Submits, awaits and cancels asynchronous calls.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;
use oprc_types::limits::DEADLINE_MS_DEFAULT;
use oprc_types::wire::{
    Consistency, EndUser, Invocation, Invoked, PayloadForm, ReadInvocation, Submit,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};
use tokio::time::Instant;
use utoipa::ToSchema;

use super::async_id::AsyncInvocationId;
use super::call::{InvocationRequest, MethodAddress};
use crate::audit::record;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, ProblemDocument, Result};

/// If the client set a deadline, the response leaves this much earlier.
const RESPONSE_MARGIN_MS: u64 = 100;

/// Submits a call and returns its id and state once it is durable. Only the caller can use the id.
pub(crate) async fn submit(
    request: &mut InvocationRequest<'_>,
) -> Result<(AsyncInvocationId, Invocation)> {
    let context = request.context;
    let method = request.address.resolve(context).await?;
    request.check_key()?;
    request.id.add_caller(context.caller.name());
    let MethodAddress { class, object, .. } = request.address;
    let id = &request.id.invocation;
    let operation = |revision| Submit {
        invoke: request.invoke(&method, None, Consistency::Linearizable, revision),
    };
    let target = Target::Invocation(class, object, id);
    let answer = context.call(target, Idempotency::Idempotent, operation);
    let invocation = disclose(context, class, id, answer.await)?;
    let id = AsyncInvocationId::new(class, object, id, &invocation.fingerprint);
    Ok((id.ok_or_else(ApiError::malformed_answer)?, invocation))
}

/// Cancels a call, and returns its state afterwards. The host refuses an end user unless the method
/// has the mark for that and `authorize` agrees.
pub(crate) async fn cancel_call(context: &Context, id: &AsyncInvocationId) -> Result<Invocation> {
    let caller = &context.caller;
    let admission = caller.admission(&id.class);
    let end_user = admission.is_end_user().then(|| EndUser {
        caller: caller.name().to_owned(),
        claims: caller.claims(),
        admission: admission as i32,
    });
    let operation = |revision| ReadInvocation {
        cancel: true,
        end_user: end_user.clone(),
        ..read_request(id, revision)
    };
    if id.belongs_to(context.caller.name()) {
        context.check(Permission::InClass(Action::Call, &id.class))?;
    } else if context.caller.is_admin() {
        record(context, &operation(0)).await?;
    } else {
        return Err(of_another_caller());
    }
    let target = Target::Invocation(&id.class, id.object.as_ref(), &id.invocation);
    let answer = context.call(target, Idempotency::Idempotent, operation);
    disclose(context, &id.class, &id.invocation, answer.await)
}

/// Returns the state of a call once it has finished, or after `wait`. A request that waits counts
/// as an open stream, not as a running call, so that it does not take capacity from calls.
///
/// # Errors
/// `not-found` if another caller made the call; otherwise those of the partition that stores it.
pub(crate) async fn wait_until_finished(
    context: &Context,
    id: &AsyncInvocationId,
    wait: Duration,
) -> Result<Invocation> {
    if !id.belongs_to(context.caller.name()) {
        return Err(of_another_caller());
    }
    if wait.is_zero() {
        let _permit = context.admit_call(&id.class).await?;
        return read_state(context, id, context.deadline.at, Instant::now()).await;
    }
    let _permit = context.state.limits.admit_stream(&context.caller)?;
    let deadline = context
        .deadline
        .with_default_ms(wait.as_millis() as u64 + DEADLINE_MS_DEFAULT);
    let until = (Instant::now() + wait).min(deadline - Duration::from_millis(RESPONSE_MARGIN_MS));
    tokio::select! {
        result = read_state(context, id, deadline, until) => {
            context.check(Permission::InClass(Action::Call, &id.class)).and(result)
        }
        error = context.permission_lost(Action::Call, &id.class) => Err(error),
        // the gateway shuts down: respond with the present state
        () = context.state.shutdown.cancelled() => read_state(context, id, deadline, Instant::now()).await,
    }
}

/// Reads the state from the partition that stores the call. The partition responds when the call
/// finishes, or at `wait_until`.
async fn read_state(
    context: &Context,
    id: &AsyncInvocationId,
    deadline: Instant,
    wait_until: Instant,
) -> Result<Invocation> {
    let target = Target::Invocation(&id.class, id.object.as_ref(), &id.invocation);
    let operation = |revision| {
        let wait = wait_until.saturating_duration_since(Instant::now());
        ReadInvocation {
            // Rounded up, so that the response never leaves before the end of the wait.
            wait_ms: wait.as_nanos().div_ceil(1_000_000) as u64,
            ..read_request(id, revision)
        }
    };
    let answer = context
        .state
        .call(target, deadline, Idempotency::Safe, operation);
    disclose(context, &id.class, &id.invocation, answer.await)
}

/// Applies [`Context::disclose`] to a host's answer about the call `id`, and to the problem in it.
fn disclose(
    context: &Context,
    class: &ClassName,
    id: &str,
    answer: Result<Invocation>,
) -> Result<Invocation> {
    let disclosed = |error: ApiError| context.disclose(Some(class), error.invocation(id));
    let mut invocation = answer.map_err(disclosed)?;
    if let Some(problem) = invocation.problem.take() {
        invocation.problem = Some(disclosed(problem.into()).problem().clone());
    }
    Ok(invocation)
}

/// A request for the present state of a call.
fn read_request(id: &AsyncInvocationId, revision: u64) -> ReadInvocation {
    ReadInvocation {
        class: id.class.as_str().to_owned(),
        object: id.object.as_ref().map(|object| object.as_str().to_owned()),
        invocation: id.invocation.clone(),
        fingerprint: id.fingerprint.clone(),
        revision,
        ..ReadInvocation::default()
    }
}

/// The same for calls that exist and for others.
fn of_another_caller() -> ApiError {
    ApiError::new(Code::NotFound, "there is no such call of this caller")
        .hint("use the key or token with which the call was made")
        .execution(Execution::NotRun)
}

/// An asynchronous call.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Invocation)]
pub struct InvocationDocument {
    /// The id for `GET /api/v1/invocations/{id}`.
    pub id: String,
    /// `pending` until the call runs and between attempts, or `running`. `done` and `failed` are
    /// final. A workflow is `paused` from its last attempt until an operator retries it.
    pub state: String,
    /// The object's version after the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The result of a successful call. Absent if the method has none, or if it was too large to
    /// store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    pub result: Option<ResultDocument>,
    /// The error of a failed call, or of the last attempt of a pending or paused one. Also present
    /// if the result was too large to store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ProblemDocument>, nullable = false)]
    pub problem: Option<Box<RawValue>>,
    /// The number of failed attempts of a pending call, or of one that has used them up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
    /// When the attempt after a failed one is due, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due_at_ms: Option<u64>,
    /// The id of the workflow that the call runs, until the call has finished. The response that
    /// accepts the call can lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
}

/// JSON results as they are; other bytes as `{"$base64": "..."}`, like field values.
#[derive(Serialize, Deserialize)]
pub struct ResultDocument(Box<RawValue>);

impl InvocationDocument {
    pub(crate) fn new(id: &AsyncInvocationId, invocation: &Invocation) -> Self {
        let invoked = invocation.invoked.as_ref();
        let error = invocation.problem.clone().map(ApiError::from);
        Self {
            id: id.to_string(),
            state: invocation.state().as_str().to_owned(),
            version: invoked.and_then(|invoked| invoked.version),
            result: invoked.and_then(ResultDocument::new),
            problem: error.and_then(|error| error.invocation(&id.invocation).embedded_document()),
            attempts: Some(invocation.attempts).filter(|attempts| *attempts > 0),
            due_at_ms: invocation.next_attempt_ms,
            workflow: invocation.workflow.clone(),
        }
    }
}

impl ResultDocument {
    /// `None` for a method without a result.
    pub(crate) fn new(invoked: &Invoked) -> Option<Self> {
        let payload = invoked.payload.as_ref()?;
        let text = std::str::from_utf8(payload)
            .ok()
            .filter(|_| invoked.form() == PayloadForm::Json);
        let json = text.and_then(|text| RawValue::from_string(text.to_owned()).ok());
        let bytes = || to_raw_value(&json!({ "$base64": STANDARD.encode(payload) })).ok();
        json.or_else(bytes).map(Self)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn results_are_json_or_base64() {
        let serialize = |payload: &'static [u8], form: PayloadForm| {
            let invoked = Invoked {
                payload: Some(payload.into()),
                form: form as i32,
                ..Invoked::default()
            };
            serde_json::to_string(&ResultDocument::new(&invoked)).unwrap()
        };
        assert_eq!(
            serialize(b"{\"a\": 1.50}", PayloadForm::Json),
            "{\"a\": 1.50}"
        );
        assert_eq!(serialize(b"5", PayloadForm::Raw), "{\"$base64\":\"NQ==\"}");
        assert!(ResultDocument::new(&Invoked::default()).is_none());
    }
}
