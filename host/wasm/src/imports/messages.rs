//! Implements the imports of `oprc:odgm/messages`.

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};
use oprc_types::limits::FIELD_VALUE_BYTES_MAX;

use crate::call::object_access::GuestMessage;
use crate::imports::bindings::oprc::odgm::messages::{Due, Host, Options};
use crate::imports::bindings::oprc::odgm::types::ObjectRef;
use crate::instance::store_data::StoreData;

impl Host for StoreData {
    fn send(
        &mut self,
        to: ObjectRef,
        method: String,
        payload: Vec<u8>,
        options: Options,
    ) -> wasmtime::Result<()> {
        let operation = "messages.send";
        let object =
            ObjectId::parse(&to.id).map_err(|error| misuse(operation, &error.to_string()))?;
        let message = parse_message(
            operation,
            &to.class,
            Some(object),
            &method,
            payload,
            &options,
        )?;
        self.send_due(operation, message, &options.due)
    }

    fn send_to_function(
        &mut self,
        class: String,
        function: String,
        payload: Vec<u8>,
        options: Options,
    ) -> wasmtime::Result<()> {
        let operation = "messages.send-to-function";
        let message = parse_message(operation, &class, None, &function, payload, &options)?;
        self.send_due(operation, message, &options.due)
    }

    fn cancel(&mut self, key: String) -> wasmtime::Result<bool> {
        let operation = "messages.cancel";
        let key = FieldKey::parse(&key).map_err(|error| misuse(operation, &error.to_string()))?;
        Ok(self.bound_object(operation)?.cancel(&key)?)
    }
}

impl StoreData {
    fn send_due(
        &mut self,
        operation: &str,
        message: GuestMessage,
        due: &Due,
    ) -> wasmtime::Result<()> {
        let object = self.bound_object(operation)?;
        let due_ms = due_ms(due, object.now_ms());
        Ok(object.send(GuestMessage { due_ms, ..message })?)
    }
}

/// Checks the arguments of a send, except for the time.
fn parse_message(
    operation: &str,
    class: &str,
    object: Option<ObjectId>,
    method: &str,
    payload: Vec<u8>,
    options: &Options,
) -> Result<GuestMessage, Problem> {
    let misuse = |error: oprc_types::id::IdError| misuse(operation, &error.to_string());
    if payload.len() > FIELD_VALUE_BYTES_MAX {
        let bytes = payload.len();
        let detail = format!(
            "the function sent a message of {bytes} bytes; the limit is {FIELD_VALUE_BYTES_MAX}"
        );
        return Err(Problem::new(Code::PayloadTooLarge, detail));
    }
    Ok(GuestMessage {
        class: ClassName::parse(class).map_err(misuse)?,
        object,
        method: MethodName::parse(method).map_err(misuse)?,
        payload: payload.into(),
        due_ms: 0,
        key: options
            .key
            .as_deref()
            .map(FieldKey::parse)
            .transpose()
            .map_err(misuse)?,
    })
}

/// Returns when the message is due, in milliseconds since the Unix epoch; 0 for at once.
fn due_ms(due: &Due, now_ms: u64) -> u64 {
    match due {
        Due::Now | Due::Delay(0) => 0,
        Due::Delay(ms) => now_ms.saturating_add(*ms),
        Due::At(ms) => *ms,
    }
}

fn misuse(operation: &str, what: &str) -> Problem {
    Problem::new(
        Code::Invalid,
        format!("the function misused {operation}: {what}"),
    )
}
