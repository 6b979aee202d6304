//! Implements `oprc:odgm/messages`. What a guest sends leaves only if its turn commits.

use oprc_types::limits::FIELD_VALUE_BYTES_MAX;
use wasmtime::Result;

use super::arguments::{callee, check_payload, field_key, method_name, optional_key};
use super::bindings::oprc::odgm::messages::{Due, Host, ObjectRef, Options};
use crate::call::{Callee, GuestMessage, Purpose, ReplyTo};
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

    fn request(
        &mut self,
        to: ObjectRef,
        method: String,
        payload: Vec<u8>,
        reply: String,
        key: String,
    ) -> Result<()> {
        let operation = "messages.request";
        let to = callee(&to.class, Some(&to.id), &method, payload, operation)?;
        let key = field_key(&key, operation)?;
        let reply = ReplyTo::Method(method_name(&reply, operation)?, Some(key));
        send_now(self, to, Purpose::Request(reply), operation)
    }
}

fn send(data: &mut StoreData, to: Callee, options: Options, operation: &str) -> Result<()> {
    check_payload(&to.payload, FIELD_VALUE_BYTES_MAX, operation)?;
    let key = optional_key(options.key, operation)?;
    let sender = data.bound_object(operation)?;
    Ok(sender.send(GuestMessage {
        due_ms: due_ms(options.due, sender.now_ms()),
        key,
        ..GuestMessage::new(to, Purpose::Send)
    })?)
}

/// Sends a message that is due at once.
pub(super) fn send_now(
    data: &mut StoreData,
    to: Callee,
    purpose: Purpose,
    operation: &str,
) -> Result<()> {
    check_payload(&to.payload, FIELD_VALUE_BYTES_MAX, operation)?;
    Ok(data
        .bound_object(operation)?
        .send(GuestMessage::new(to, purpose))?)
}

/// Sends a signal or a cancellation to the jobs of the turn's own object.
pub(super) fn send_to_jobs(
    data: &mut StoreData,
    purpose: Purpose,
    payload: Vec<u8>,
    operation: &str,
) -> Result<()> {
    let to = Callee {
        class: data.call.class.clone(),
        object: data.access.object().map(|(_, id)| id.clone()),
        method: data.call.method.clone(),
        payload: payload.into(),
        is_as_caller: false,
    };
    send_now(data, to, purpose, operation)
}

/// A time in milliseconds since the Unix epoch; 0 for at once.
pub(super) fn due_ms(due: Due, now_ms: u64) -> u64 {
    match due {
        Due::Now | Due::Delay(0) => 0,
        Due::Delay(ms) => now_ms.saturating_add(ms),
        Due::At(ms) => ms,
    }
}
