//! Implements `oprc:odgm/events`: the events of a turn, and the output of a task.

use oprc_types::error::Problem;
use oprc_types::id::{FieldKey, IdError};
use oprc_types::limits::OUTPUT_PIECE_BYTES_MAX;
use oprc_types::wire::Emitted;
use wasmtime::Result;

use super::arguments::check_payload;
use super::bindings::oprc::odgm::events::Host;
use crate::error::{internal, misuse};
use crate::instance::StoreData;

const OPERATION: &str = "events.emit";

impl Host for StoreData {
    async fn emit(&mut self, topic: String, payload: Vec<u8>) -> Result<()> {
        let Some(output) = self.access.task().map(|task| task.output.clone()) else {
            let object = self.bound_object(OPERATION)?;
            return Ok(object.emit(emitted(topic, payload)?)?);
        };
        let sent = output.send(output_piece(topic, payload)?).await;
        Ok(sent.map_err(|_| internal("the task is being stopped"))?)
    }
}

/// Checks what a task emits.
///
/// # Errors
/// `invalid` for the topic, or `payload-too-large`.
pub fn output_piece(topic: String, payload: Vec<u8>) -> Result<Emitted, Problem> {
    check_payload(&payload, OUTPUT_PIECE_BYTES_MAX, OPERATION)?;
    emitted(topic, payload)
}

/// Checks the topic of an event, which has the syntax of a field key.
fn emitted(topic: String, payload: Vec<u8>) -> Result<Emitted, Problem> {
    if let Err(IdError { allowed, given, .. }) = FieldKey::parse(&topic) {
        let what = format!("a topic may be {allowed}, and {given:?} is not");
        return Err(misuse(OPERATION, what));
    }
    Ok(Emitted {
        topic,
        payload: payload.into(),
        notice: None,
    })
}
