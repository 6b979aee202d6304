//! Implements `oprc:odgm/context`: what a guest may know about its call.

use oprc_types::access::user_id;
use oprc_types::error::{Code, Problem};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::bindings::oprc::odgm::context::AbortKind;
use super::bindings::oprc::odgm::types::{Identity, ObjectRef};
use super::bindings::oprc::odgm::{context, triggers, types};
use crate::call::CallContext;
use crate::instance::{StoreData, payload_bytes_max};
use crate::journal::Clock;
use crate::value::handler_error;

/// The length of the message of `context.abort`. The rest is dropped.
const ABORT_CHARS_MAX: usize = 1_000;
/// The same for its stack.
const STACK_CHARS_MAX: usize = 4_000;

impl context::Host for StoreData {
    fn self_(&mut self) -> wasmtime::Result<Option<ObjectRef>> {
        let object = self.access.object();
        Ok(object.map(|(class, id)| ObjectRef {
            class: class.to_string(),
            id: id.to_string(),
        }))
    }

    fn invocation_id(&mut self) -> wasmtime::Result<String> {
        self.access.note_impure();
        Ok(self.call.invocation.to_string())
    }

    fn method(&mut self) -> wasmtime::Result<String> {
        Ok(self.call.method.to_string())
    }

    fn abort(&mut self, kind: AbortKind, message: String, stack: String) -> wasmtime::Result<()> {
        let message: String = message.chars().take(ABORT_CHARS_MAX).collect();
        let mut problem = match (kind, self.memory.exceeded()) {
            (AbortKind::Misuse, _) => Problem::new(Code::Invalid, message),
            // An interpreter turns a refused allocation into an exception, which ends here.
            (_, Some(mut exceeded)) => {
                exceeded.detail = format!("{}: {message}", exceeded.detail);
                exceeded
            }
            (AbortKind::Trap, None) => Problem::new(Code::Trap, message),
            (AbortKind::InvalidArgument, None) => Problem::new(Code::Invalid, message).public(),
        };
        problem.backtrace = stack.chars().take(STACK_CHARS_MAX).collect();
        Err(problem.into())
    }

    fn propagate(&mut self, error: String) -> wasmtime::Result<()> {
        let mut problem = handler_error(error, payload_bytes_max(&self.call));
        problem.is_passed_on = problem.kind() == Code::FunctionError;
        Err(problem.into())
    }

    fn user(&mut self) -> wasmtime::Result<Option<Identity>> {
        self.access.note_impure();
        self.call.check_has_caller()?;
        Ok(identity(&self.call))
    }

    fn calling_class(&mut self) -> wasmtime::Result<Option<String>> {
        self.access.note_impure();
        Ok(self.call.calling_class.clone())
    }

    fn has_client_left(&mut self) -> wasmtime::Result<bool> {
        self.access.note_impure();
        Ok((self.client_left.as_ref()).is_some_and(CancellationToken::is_cancelled))
    }

    /// Deployed components import this. To obey it would let a caller's access outlast its end.
    fn forget_clock(&mut self) -> wasmtime::Result<()> {
        Ok(())
    }

    fn deadline(&mut self) -> wasmtime::Result<u64> {
        self.access.note_impure();
        let deadline = self.deadline;
        let time_left = || {
            let time_left = deadline.saturating_duration_since(Instant::now());
            u64::try_from(time_left.as_millis()).unwrap_or(u64::MAX)
        };
        Ok(match self.access.journal() {
            Some(journal) => journal.read_clock(Clock::Deadline, time_left),
            None => time_left(),
        })
    }

    fn headers(&mut self) -> wasmtime::Result<Vec<(String, String)>> {
        self.access.note_impure();
        self.call.check_has_caller()?;
        Ok(self
            .call
            .headers
            .iter()
            .map(|header| (header.name.clone(), header.value.clone()))
            .collect())
    }

    fn version(&mut self) -> wasmtime::Result<u64> {
        self.note_live_read(&|| "the version of its object".to_owned());
        Ok(self.access.object().map_or(0, |_| self.access.version()))
    }
}

/// The authenticated caller of a call, if it has one.
pub(crate) fn identity(call: &CallContext) -> Option<Identity> {
    let claims = match &call.claims[..] {
        [] => "{}".to_owned(),
        json => String::from_utf8_lossy(json).into_owned(),
    };
    (!call.caller.is_empty()).then(|| Identity {
        id: user_id(&call.caller).into_owned(),
        claims,
    })
}

impl types::Host for StoreData {}

impl triggers::Host for StoreData {}
