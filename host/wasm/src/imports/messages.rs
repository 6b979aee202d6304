//! Implements `oprc:odgm/messages` and `oprc:odgm/events`. What a guest sends or emits leaves only if its turn commits.

use oprc_types::error::{Code, Problem};
use oprc_types::id::{FieldKey, IdError};
use oprc_types::limits::FIELD_VALUE_BYTES_MAX;
use oprc_types::wire::Emitted;
use wasmtime::Result;

use super::arguments::{callee, field_key};
use super::bindings::oprc::odgm::events;
use super::bindings::oprc::odgm::messages::{Due, Host, ObjectRef, Options};
use crate::call::{Callee, GuestMessage};
use crate::error::misuse;
use crate::instance::StoreData;

impl Host for StoreData {
    fn send(
        &mut self,
        to: ObjectRef,
        method: String,
        payload: Vec<u8>,
        options: Options,
    ) -> Result<()> {
        let operation = "messages.send";
        let to = callee(&to.class, Some(&to.id), &method, payload, operation)?;
        send(self, to, options, operation)
    }

    fn send_to_function(
        &mut self,
        class: String,
        function: String,
        payload: Vec<u8>,
        options: Options,
    ) -> Result<()> {
        let operation = "messages.send-to-function";
        let to = callee(&class, None, &function, payload, operation)?;
        send(self, to, options, operation)
    }

    fn cancel(&mut self, key: String) -> Result<bool> {
        let key = field_key(&key, "messages.cancel")?;
        Ok(self.bound_object("messages.cancel")?.cancel(&key)?)
    }
}

fn send(data: &mut StoreData, to: Callee, options: Options, operation: &str) -> Result<()> {
    let bytes = to.payload.len();
    if bytes > FIELD_VALUE_BYTES_MAX {
        let detail = format!(
            "the function sent a message of {bytes} bytes; the limit is {FIELD_VALUE_BYTES_MAX}"
        );
        return Err(Problem::new(Code::PayloadTooLarge, detail).into());
    }
    let key = options.key.map(|key| field_key(&key, operation));
    let sender = data.bound_object(operation)?;
    let now_ms = sender.now_ms();
    Ok(sender.send(GuestMessage {
        class: to.class,
        object: to.object,
        method: to.method,
        payload: to.payload,
        due_ms: match options.due {
            Due::Now | Due::Delay(0) => 0,
            Due::Delay(ms) => now_ms.saturating_add(ms),
            Due::At(ms) => ms,
        },
        key: key.transpose()?,
    })?)
}

impl events::Host for StoreData {
    fn emit(&mut self, topic: String, payload: Vec<u8>) -> Result<()> {
        let object = self.bound_object("events.emit")?;
        // topics have the syntax of field keys
        if let Err(IdError { allowed, given, .. }) = FieldKey::parse(&topic) {
            let what = format!("a topic may be {allowed}, and {given:?} is not");
            return Err(misuse("events.emit", what).into());
        }
        let payload = payload.into();
        Ok(object.emit(Emitted { topic, payload })?)
    }
}
