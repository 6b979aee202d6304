//! Runs a call of a tool as a call of its method.

use std::time::Duration;

use oprc_types::access::user_id;
use oprc_types::catalog::{CallTarget, Class, McpObject, Method, MethodKind};
use oprc_types::error::Code;
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::mcp::{KEY_ARGUMENT, OBJECT_ARGUMENT};
use oprc_types::wire::{Header, PayloadForm};
use rmcp::model::{CallToolResponse, CreateTaskResult, JsonObject};
use serde_json::Value;

use super::results::{self, Repetition};
use super::tasks::TaskId;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::IdempotencyKey;
use crate::logs;
use crate::metrics::Protocol;
use crate::operations::async_calls::{submit, wait_until_finished};
use crate::operations::call::{InvocationRequest, MethodAddress};

/// With `object = "caller"`, the object of all callers of a gateway without `--auth`. The names of
/// other callers have a colon.
const ANONYMOUS_OBJECT: &str = "anonymous";
/// How long a client without tasks waits for a workflow. Clients commonly give up a request after
/// 30 or 60 s.
const WORKFLOW_WAIT: Duration = Duration::from_secs(10);

/// A request `tools/call` for a listed method.
pub(super) struct ToolCall<'a> {
    pub(super) context: &'a Context,
    pub(super) class: &'a Class,
    pub(super) target: McpObject,
    pub(super) method: &'a Method,
    /// The request headers that the guest receives.
    pub(super) headers: &'a [Header],
    pub(super) client_has_tasks: bool,
}

impl ToolCall<'_> {
    /// Calls the method. A failure of that call is a response.
    ///
    /// # Errors
    /// `invalid` for arguments that the gateway rejects itself.
    pub(super) async fn run(&self, mut arguments: JsonObject) -> Result<CallToolResponse> {
        let class = ClassName::parse(&self.class.name)?;
        let method = MethodName::parse(&self.method.name)?;
        let object = self.take_object(&mut arguments)?;
        let settings = &self.class.serving(CallTarget::Object(&object)).settings;
        let is_workflow = settings.kind_of(method.as_str()) == MethodKind::Workflow;
        let repetition = if self.method.readonly {
            Repetition::Harmless
        } else {
            // A workflow always has a key, by which a client without tasks asks for its result.
            let generated = || is_workflow.then(|| IdempotencyKey::generate().invocation);
            let key = take_text(&mut arguments, KEY_ARGUMENT)?.or_else(generated);
            key.map_or(Repetition::Unsafe, Repetition::Keyed)
        };
        let address = MethodAddress {
            class: &class,
            object: Some(&object),
            method: &method,
        };
        let request = InvocationRequest {
            address,
            // Members are sorted, so a repeated call has the same payload even if the model has
            // changed their order.
            payload: Value::from(arguments).to_string().into(),
            form: PayloadForm::Json,
            accept: PayloadForm::Json,
            id: self.call_id(&repetition)?,
            context: self.context,
            headers: self.headers.to_vec(),
            protocol: Protocol::Mcp,
        };
        let response = match &repetition {
            Repetition::Keyed(key) if is_workflow => self.start_workflow(request, key).await,
            _ => request
                .run(None)
                .await
                .map(|invoked| results::success(&invoked).into()),
        };
        let Err(error) = response else {
            return response;
        };
        let error = error.on("invoke", address);
        if error.problem().kind() == Code::Denied && self.context.caller.is_authenticated() {
            self.context.log_denial(&error.problem().to_string());
        }
        let error = logs::add_output(self.context, &class, Some(&object), error).await;
        Ok(results::failure(&error, results::retry_advice(&error, &repetition)).into())
    }

    fn take_object(&self, arguments: &mut JsonObject) -> Result<ObjectId> {
        let id = match (self.target, self.context.caller.name()) {
            (McpObject::Caller, "") => ANONYMOUS_OBJECT.to_owned(),
            (McpObject::Caller, name) => user_id(name).into_owned(),
            (McpObject::Argument, _) => {
                take_text(arguments, OBJECT_ARGUMENT)?.ok_or_else(|| {
                    ApiError::invalid(format!("the argument {OBJECT_ARGUMENT} is missing"))
                        .hint(format!("send the id of the {} to use", self.class.name))
                })?
            }
        };
        ObjectId::parse(&id).map_err(|error| ApiError::invalid(error.to_string()))
    }

    fn call_id(&self, repetition: &Repetition) -> Result<IdempotencyKey> {
        let Repetition::Keyed(key) = repetition else {
            return Ok(IdempotencyKey::generate());
        };
        IdempotencyKey::parse(key, self.context.caller.name()).map_err(|error| {
            ApiError::invalid(format!("the argument {KEY_ARGUMENT} is invalid"))
                .hint(&error.problem().hint)
        })
    }

    /// Starts a workflow, or finds the one that was started under `key`.
    async fn start_workflow(
        &self,
        mut request: InvocationRequest<'_>,
        key: &str,
    ) -> Result<CallToolResponse> {
        let (id, invocation) = submit(&mut request).await?;
        if let Some(outcome) = results::outcome(&invocation) {
            return Ok(outcome.into());
        }
        if self.client_has_tasks {
            let state = TaskId::new(id).task(self.class, &invocation);
            return Ok(CreateTaskResult::new(state.task).into());
        }
        // If the wait fails, the workflow runs all the same. An error would invite the model to
        // start another.
        let waited = wait_until_finished(self.context, &id, WORKFLOW_WAIT).await;
        let outcome = waited.ok().as_ref().and_then(results::outcome);
        Ok(outcome.unwrap_or_else(|| results::running(key)).into())
    }
}

/// Removes an argument that is for the gateway. Some models send `null` for an optional argument.
fn take_text(arguments: &mut JsonObject, name: &str) -> Result<Option<String>> {
    match arguments.remove(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(ApiError::invalid(format!(
            "the argument {name} must be a string"
        ))),
    }
}
