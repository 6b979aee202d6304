//! Implements the nested calls of `oprc:odgm/objects`.

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, IdError, MethodName, ObjectId};

use crate::call::deadline::call_deadline;
use crate::call::object_access::{CallOutcome, Callee};
use crate::imports::bindings::oprc::odgm::objects;
use crate::instance::store_data::StoreData;

/// The result of a nested call in WIT. The outer `wasmtime::Result` fails if the call ends the turn.
pub(crate) type NestedCallResult = Result<Vec<u8>, objects::Error>;

impl StoreData {
    /// Calls a method or function for the guest. The wait counts towards the turn's `wall_ms`, but not its `cpu_ms`.
    pub(crate) async fn nested_call(
        &mut self,
        operation: &str,
        class: &str,
        object: Option<&str>,
        method: &str,
        payload: Vec<u8>,
    ) -> wasmtime::Result<NestedCallResult> {
        self.check_effect()?;
        let misuse = |error: IdError| misuse(operation, &error);
        let callee = Callee {
            class: ClassName::parse(class).map_err(misuse)?,
            object: object.map(ObjectId::parse).transpose().map_err(misuse)?,
            method: MethodName::parse(method).map_err(misuse)?,
            payload: payload.into(),
        };
        let deadline = call_deadline(self.deadline);
        // if the turn reaches its deadline meanwhile, the timeout's message names the callee
        self.pending_callee = Some(callee.to_string());
        let outcome = self.access.call(&self.call, callee, deadline).await;
        self.pending_callee = None;
        Ok(match outcome? {
            CallOutcome::Returned(payload) => Ok(payload.into()),
            CallOutcome::Failed(problem) => Err(guest_error(problem)),
        })
    }
}

/// Converts the problem of a nested call to its WIT type.
fn guest_error(problem: Problem) -> objects::Error {
    if problem.kind() == Code::FunctionError {
        return objects::Error::Failed(problem.error);
    }
    let code = problem.kind().as_str().to_owned();
    objects::Error::Problem(objects::Problem {
        code,
        detail: problem.detail,
    })
}

fn misuse(operation: &str, error: &IdError) -> Problem {
    Problem::new(
        Code::Invalid,
        format!("the function misused {operation}: {error}"),
    )
}
