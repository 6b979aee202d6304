//! Implements `oprc:odgm/workflows`. The host's [`WorkflowSteps`] decides; this file checks the
//! arguments.

use oprc_types::error::{Code, Problem};
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, OUTPUT_PIECE_BYTES_MAX};
use oprc_types::wire::Outcome;
use wasmtime::Result;

use super::arguments::{callee, check_payload, field_key, optional_key};
use super::bindings::oprc::odgm::workflows::{Completion, Due, Failure, Host, ObjectRef};
use super::messages::{due_ms, send_to_jobs};
use crate::call::{Purpose, TurnOver, Wait, WorkflowSteps};
use crate::error::misuse;
use crate::instance::{StoreData, check_stored, payload_bytes_max, record_version};

/// The length of a guest's text in an error. The rest is dropped.
const TEXT_CHARS_MAX: usize = 1_000;

impl Host for StoreData {
    fn id(&mut self) -> Result<String> {
        Ok(steps(self, "workflows.id")?.id().to_owned())
    }

    fn enter(&mut self) -> Result<()> {
        steps(self, "workflows.enter")?.enter();
        Ok(())
    }

    fn note_access(&mut self, description: String) -> Result<()> {
        self.note_live_read(&|| format!("{description:.TEXT_CHARS_MAX$}"));
        Ok(())
    }

    fn begin_step(&mut self, name: String) -> Result<Option<Vec<u8>>> {
        let operation = "workflows.begin-step";
        let value = steps(self, operation)?.begin_step(&field_key(&name, operation)?)?;
        Ok(value.map(Vec::from))
    }

    fn end_step(&mut self, value: Vec<u8>) -> Result<()> {
        let operation = "workflows.end-step";
        check_payload(&value, FIELD_VALUE_BYTES_MAX, operation)?;
        Ok(steps(self, operation)?.end_step(value.into())?)
    }

    fn call(
        &mut self,
        name: String,
        to: ObjectRef,
        method: String,
        payload: Vec<u8>,
    ) -> Result<()> {
        let operation = "workflows.call";
        check_payload(&payload, FIELD_VALUE_BYTES_MAX, operation)?;
        let to = callee(&to.class, Some(&to.id), &method, payload, operation)?;
        begin_wait(self, &name, Wait::Call(to), operation)
    }

    fn run_task(&mut self, name: String, function: String, payload: Vec<u8>) -> Result<()> {
        let operation = "workflows.run-task";
        check_payload(&payload, FIELD_VALUE_BYTES_MAX, operation)?;
        let to = callee(
            self.call.class.as_str(),
            None,
            &function,
            payload,
            operation,
        )?;
        begin_wait(self, &name, Wait::Task(to), operation)
    }

    fn sleep(&mut self, name: String, until: Due) -> Result<()> {
        let now_ms = self.access.now_ms();
        let wait = Wait::Sleep(due_ms(until, now_ms).max(now_ms));
        begin_wait(self, &name, wait, "workflows.sleep")
    }

    fn await_signal(&mut self, name: String, signal: String, timeout: Option<u64>) -> Result<()> {
        let operation = "workflows.await-signal";
        let due_ms = timeout.map(|ms| self.access.now_ms().saturating_add(ms));
        let wait = Wait::Signal(field_key(&signal, operation)?, due_ms);
        begin_wait(self, &name, wait, operation)
    }

    fn limit(&mut self, name: String, attempts: Option<u32>, timeout: Option<u64>) -> Result<()> {
        let operation = "workflows.limit";
        Ok(steps(self, operation)?.limit(&field_key(&name, operation)?, attempts, timeout)?)
    }

    fn allow_interruption(&mut self, name: String) -> Result<()> {
        let operation = "workflows.allow-interruption";
        Ok(steps(self, operation)?.allow_interruption(&field_key(&name, operation)?)?)
    }

    fn note_failure(&mut self) -> Result<()> {
        steps(self, "workflows.note-failure")?.note_failure();
        Ok(())
    }

    fn begin_compensation(&mut self) -> Result<()> {
        steps(self, "workflows.begin-compensation")?.begin_compensation();
        Ok(())
    }

    fn end_compensation(&mut self) -> Result<()> {
        Ok(steps(self, "workflows.end-compensation")?.end_compensation()?)
    }

    async fn next(&mut self) -> Result<Completion> {
        let (step, outcome) = loop {
            if let Some(end) = next_end(self)? {
                break end;
            }
            record_version(self)?;
            self.wait_for_next_turn().await?;
            check_stored(self)?;
        };
        let outcome = match outcome.failure() {
            None => Ok(outcome.value.to_vec()),
            Some(failure) => Err(Failure {
                code: failure.code.to_owned(),
                detail: failure.detail.to_owned(),
                error: failure.error.map(str::to_owned),
            }),
        };
        Ok(Completion { step, outcome })
    }

    fn set_aside(&mut self, name: String) -> Result<()> {
        let operation = "workflows.set-aside";
        Ok(steps(self, operation)?.set_awaited(&field_key(&name, operation)?, false)?)
    }

    fn leave(&mut self, name: String) -> Result<()> {
        let operation = "workflows.leave";
        Ok(steps(self, operation)?.leave(&field_key(&name, operation)?)?)
    }

    fn resume(&mut self, name: String) -> Result<()> {
        let operation = "workflows.resume";
        Ok(steps(self, operation)?.set_awaited(&field_key(&name, operation)?, true)?)
    }

    fn abandon(&mut self, name: String) -> Result<()> {
        let operation = "workflows.abandon";
        Ok(steps(self, operation)?.abandon(&field_key(&name, operation)?)?)
    }

    fn patched(&mut self, name: String) -> Result<bool> {
        let operation = "workflows.patched";
        Ok(steps(self, operation)?.patched(&field_key(&name, operation)?)?)
    }

    fn removed(&mut self, name: String) -> Result<()> {
        let operation = "workflows.removed";
        Ok(steps(self, operation)?.removed(&field_key(&name, operation)?)?)
    }

    fn renamed(&mut self, old: String, new: String) -> Result<()> {
        let operation = "workflows.renamed";
        let old = field_key(&old, operation)?;
        let new = field_key(&new, operation)?;
        Ok(steps(self, operation)?.renamed(&old, &new)?)
    }

    fn reject_value(&mut self, name: String, detail: String) -> Result<()> {
        let operation = "workflows.reject-value";
        steps(self, operation)?;
        let name = field_key(&name, operation)?;
        let detail = format!(
            "the value of the step `{name}` does not fit this code: {detail:.TEXT_CHARS_MAX$}"
        );
        let hint = "deploy code that accepts the value, or that keeps the old step with flow.patched; \
                    then retry the workflow";
        Err(Problem::new(Code::NondeterministicReplay, detail)
            .hint(hint)
            .into())
    }

    fn continue_as_new(&mut self, payload: Vec<u8>) -> Result<()> {
        let operation = "workflows.continue-as-new";
        let bytes_max = payload_bytes_max(&self.call).min(FIELD_VALUE_BYTES_MAX);
        check_payload(&payload, bytes_max, operation)?;
        steps(self, operation)?.continue_as_new(payload.into())?;
        Err(TurnOver.into())
    }

    fn propagate(&mut self, name: String) -> Result<()> {
        let operation = "workflows.propagate";
        steps(self, operation)?.propagate(&field_key(&name, operation)?)?;
        Err(TurnOver.into())
    }

    fn signal(&mut self, name: String, payload: Vec<u8>, workflow: Option<String>) -> Result<()> {
        let operation = "workflows.signal";
        check_payload(&payload, OUTPUT_PIECE_BYTES_MAX, operation)?;
        let signal = Purpose::Signal(
            field_key(&name, operation)?,
            optional_key(workflow, operation)?,
        );
        send_to_jobs(self, signal, payload, operation)
    }

    fn cancel(&mut self, workflow: Option<String>) -> Result<()> {
        let operation = "workflows.cancel";
        let cancel = Purpose::CancelWorkflow(optional_key(workflow, operation)?);
        send_to_jobs(self, cancel, Vec::new(), operation)
    }
}

fn steps<'a>(
    data: &'a mut StoreData,
    operation: &str,
) -> Result<&'a mut dyn WorkflowSteps, Problem> {
    data.access.workflow().ok_or_else(|| {
        misuse(operation, "the method is no workflow")
            .hint("list it in `workflows` in the manifest")
    })
}

/// Like [`WorkflowSteps::next`]. A replay gets new limits with each recorded wait that it passes
/// for the first time, so a loop that waits for the same step again and again still ends.
fn next_end(data: &mut StoreData) -> Result<Option<(String, Outcome)>, Problem> {
    let now_ms = data.access.now_ms();
    let steps = steps(data, "workflows.next")?;
    let before = steps.replay_progress();
    if before.is_some() {
        steps.note_replay_time(now_ms);
    }
    let end = steps.next()?;
    let after = steps.replay_progress();
    if after != before {
        data.begin_section(after.is_some());
    }
    Ok(end)
}

fn begin_wait(data: &mut StoreData, name: &str, wait: Wait, operation: &str) -> Result<()> {
    Ok(steps(data, operation)?.begin_wait(&field_key(name, operation)?, wait)?)
}
