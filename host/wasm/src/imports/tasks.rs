//! Implements `oprc:odgm/tasks`.

use oprc_types::error::Problem;
use oprc_types::limits::OUTPUT_PIECE_BYTES_MAX;
use oprc_types::wire::Emitted;
use wasmtime::Result;

use super::arguments::{callee, check_payload, field_key, method_name, optional_key};
use super::bindings::oprc::odgm::tasks::{Host, ObjectRef, Task};
use super::messages::{emitted, send_now, send_to_jobs};
use crate::call::{Purpose, ReplyTo};
use crate::error::{internal, misuse};
use crate::instance::StoreData;

impl Host for StoreData {
    fn start(
        &mut self,
        function: String,
        payload: Vec<u8>,
        key: Option<String>,
        reply: Option<String>,
    ) -> Result<()> {
        let operation = "tasks.start";
        let to = callee(
            self.call.class.as_str(),
            None,
            &function,
            payload,
            operation,
        )?;
        let key = optional_key(key, operation)?.map(|key| key.to_string());
        let reply = reply.map(|reply| method_name(&reply, operation));
        let reply = reply
            .transpose()?
            .map(|method| ReplyTo::Method(method, None));
        send_now(self, to, Purpose::Task(key, reply), operation)
    }

    fn cancel(&mut self, key: String) -> Result<()> {
        let operation = "tasks.cancel";
        field_key(&key, operation)?;
        send_to_jobs(self, Purpose::CancelTask(key), Vec::new(), operation)
    }

    fn current(&mut self) -> Result<Option<Task>> {
        Ok(self.access.task().map(|task| Task {
            owner: ObjectRef {
                class: self.call.class.to_string(),
                id: task.owner.to_string(),
            },
            id: task.id.clone(),
            key: task.run.key.clone(),
            attempt: task.run.attempt,
        }))
    }

    async fn publish(&mut self, topic: String, payload: Vec<u8>) -> Result<()> {
        let operation = "tasks.publish";
        let Some(output) = self.access.task().map(|task| task.output.clone()) else {
            let problem = misuse(operation, "only a task can publish");
            return Err(problem
                .hint("a method emits events, which leave with its commit")
                .into());
        };
        let sent = output.send(output_piece(topic, payload)?).await;
        Ok(sent.map_err(|_| internal("the task is being stopped"))?)
    }
}

/// Checks what a task publishes.
///
/// # Errors
/// `invalid` for the topic, or `payload-too-large`.
pub fn output_piece(topic: String, payload: Vec<u8>) -> Result<Emitted, Problem> {
    let operation = "tasks.publish";
    check_payload(&payload, OUTPUT_PIECE_BYTES_MAX, operation)?;
    emitted(topic, payload, operation)
}
