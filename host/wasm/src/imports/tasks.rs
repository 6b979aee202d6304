//! Implements `oprc:odgm/tasks`.

use wasmtime::Result;

use super::arguments::{callee, field_key, method_name, optional_key};
use super::bindings::oprc::odgm::tasks::{Host, ObjectRef, Task};
use super::messages::{send_now, send_to_jobs};
use crate::call::{Purpose, ReplyTo};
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
}
