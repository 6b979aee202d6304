//! The messages that a class's triggers send for a turn: a function of the manifest, the turn's writes, and the fields
//! before them.
//!
//! They are computed before the commit and are part of it. The commit's fence makes sure that the fields were not changed in
//! between.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_types::catalog::{Class, Trigger, TriggerEvent};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::triggers::SAME_ID;
use oprc_wasm::GuestMessage;
use serde::Serialize;

/// Bytes of old and new value in one message. Larger values are left out, as if the trigger had `values = false`.
pub(super) const VALUES_BYTES_MAX: usize = 512 * 1024;

/// What happened to a field or a method.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct TriggeringEvent {
    pub(super) kind: TriggerEvent,
    /// The field's key, or the method's name.
    pub(super) subject: String,
    pub(super) old: Option<Bytes>,
    pub(super) new: Option<Bytes>,
    /// Why a method failed.
    pub(super) problem: Option<String>,
}

impl TriggeringEvent {
    /// The approximate size in memory.
    pub(super) fn bytes(&self) -> usize {
        let value = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        let problem = self.problem.as_ref().map_or(0, String::len);
        size_of::<Self>() + self.subject.len() + value(&self.old) + value(&self.new) + problem
    }
}

/// The argument of the method that a trigger calls: `change` of the interface `triggers` in wit/.
#[derive(Serialize)]
struct TriggerPayload<'a> {
    class: &'a str,
    object: &'a str,
    action: &'static str,
    key: Option<&'a str>,
    method: Option<&'a str>,
    version: u64,
    old: Option<String>,
    new: Option<String>,
    problem: Option<&'a str>,
}

/// The messages that the triggers of `class` send for these events of an object. `version` is the object's version after the
/// commit.
///
/// # Errors
/// `write-limit` if there are more messages than the class may send, or more bytes than it may write.
pub(super) fn messages(
    class: &Class,
    name: &ClassName,
    object: &ObjectId,
    version: u64,
    events: &[TriggeringEvent],
) -> Result<Vec<GuestMessage>, Problem> {
    let limits = &class.settings.limits;
    let mut messages = Vec::new();
    let mut bytes = 0;
    for event in events {
        let triggers = class.settings.triggers.iter();
        for trigger in triggers.filter(|trigger| trigger.fires_on(event.kind, &event.subject)) {
            let message = message(trigger, name, object, version, event)?;
            bytes += message.payload.len();
            messages.push(message);
            if messages.len() as u64 > limits.messages_max || bytes as u64 > limits.write_kib * 1024
            {
                return Err(too_many(class));
            }
        }
    }
    Ok(messages)
}

fn message(
    trigger: &Trigger,
    name: &ClassName,
    object: &ObjectId,
    version: u64,
    event: &TriggeringEvent,
) -> Result<GuestMessage, Problem> {
    let is_of_field = event.kind.is_field_event();
    let size = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
    let with_values = trigger.values && size(&event.old) + size(&event.new) <= VALUES_BYTES_MAX;
    let encoded = |value: &Option<Bytes>| {
        value
            .as_ref()
            .filter(|_| with_values)
            .map(|bytes| STANDARD.encode(bytes))
    };
    let payload = TriggerPayload {
        class: name.as_str(),
        object: object.as_str(),
        action: event.kind.as_str(),
        key: Some(event.subject.as_str()).filter(|_| is_of_field),
        method: Some(event.subject.as_str()).filter(|_| !is_of_field),
        version,
        old: encoded(&event.old),
        new: encoded(&event.new),
        problem: event.problem.as_deref(),
    };
    let payload = serde_json::to_vec(&[payload]).map_err(|error| {
        Problem::new(
            Code::Internal,
            format!("a trigger's message cannot be encoded: {error}"),
        )
    })?;
    let receiver = match trigger.object.as_deref() {
        None => None,
        Some(SAME_ID) => Some(object.clone()),
        Some(id) => Some(ObjectId::parse(id)?),
    };
    Ok(GuestMessage {
        class: ClassName::parse(&trigger.class)?,
        object: receiver,
        method: MethodName::parse(&trigger.method)?,
        // The spare capacity can be as large as the payload, and no limit would count it.
        payload: payload.into_boxed_slice().into(),
        due_ms: 0,
        key: None,
    })
}

/// The problem of a change with too many events.
pub(super) fn too_many(class: &Class) -> Problem {
    let limits = &class.settings.limits;
    let detail = format!(
        "the triggers of class {} would send more than messages_max = {} messages or write_kib = {} KiB at once",
        class.name, limits.messages_max, limits.write_kib
    );
    Problem::new(Code::WriteLimit, detail)
        .hint("change less at once, or raise the limit in the manifest")
}

#[cfg(test)]
#[path = "triggers_tests.rs"]
mod tests;
