//! The messages that a class's triggers send for a turn: a function of the manifest, the turn's
//! writes, and the fields before them.
//!
//! They are computed before the commit and are part of it. The commit's fence makes sure that the
//! fields were not changed in between.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_odgm::Change;
use oprc_types::catalog::{Class, Trigger, TriggerEvent};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};
use oprc_types::key_range::KeyRange;
use oprc_types::limits::{MIB, PAGE_ITEMS_MAX};
use oprc_types::text::truncated;
use oprc_types::triggers::SAME_ID;
use oprc_types::wire::{Field, FieldWrite};
use oprc_wasm::{CallOutput, GuestMessage, Purpose};
use serde::Serialize;

use crate::changes::write_buffer::ObjectChange;
use crate::problems::is_undecided;
use crate::turn::request::MethodCall;
use crate::turn::snapshot::TurnSnapshot;

/// Bytes of old and new value in one message. Larger values are left out, and the message says so
/// with the member `omitted`.
const VALUES_BYTES_MAX: usize = 512 * 1024;

/// What happened to a field or a method.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TriggeringEvent {
    pub(crate) kind: TriggerEvent,
    /// The field's key, or the method's name.
    pub(crate) subject: String,
    pub(crate) old: Option<Bytes>,
    pub(crate) new: Option<Bytes>,
    /// The values are larger than [`VALUES_BYTES_MAX`], so the event does not keep them.
    pub(crate) is_omitted: bool,
    /// Why a method failed.
    pub(crate) problem: Option<String>,
}

impl TriggeringEvent {
    /// The approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        let value = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        let problem = self.problem.as_ref().map_or(0, String::len);
        size_of::<Self>() + self.subject.len() + value(&self.old) + value(&self.new) + problem
    }
}

/// The argument of the method that a trigger calls: `change` of the interface `triggers` in wit/.
/// Empty members are left out, because an optional member of a schema need not allow `null`.
#[derive(Serialize)]
struct TriggerPayload<'a> {
    class: &'a str,
    object: &'a str,
    action: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    method: Option<&'a str>,
    version: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    old: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    new: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    omitted: bool,
}

/// The messages that the triggers of `class` send for these events of an object. `version` is the
/// object's version after the commit. `is_accepted` says whether the receiver takes a message: the
/// record `change` of WIT cannot get the member `omitted`, so not every receiver knows that member.
///
/// # Errors
/// `write-limit` if there are more messages than the class may send, or more bytes than it may
/// write.
pub(crate) fn messages(
    class: &Class,
    name: &ClassName,
    object: &ObjectId,
    version: u64,
    events: &[TriggeringEvent],
    is_accepted: impl Fn(&GuestMessage) -> bool,
) -> Result<Vec<GuestMessage>, Problem> {
    let limits = &class.settings.limits;
    let mut messages = Vec::new();
    let mut bytes = 0;
    for event in events {
        let triggers = class.settings.triggers.iter();
        for trigger in triggers.filter(|trigger| trigger.fires_on(event.kind, &event.subject)) {
            let build = |omitted| message(trigger, name, object, version, event, omitted);
            let omitted = trigger.values && event.is_omitted;
            let mut message = build(omitted)?;
            if omitted && !is_accepted(&message) {
                message = build(false)?;
            }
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

/// An example of the message that a trigger of the class `name` sends for an event of this `kind`.
///
/// # Errors
/// `invalid` for a name in the trigger.
pub(crate) fn example_message(
    trigger: &Trigger,
    name: &ClassName,
    kind: TriggerEvent,
) -> Result<GuestMessage, Problem> {
    use TriggerEvent::{Complete, Create, Delete, Error, Update};

    let value = |is_there: bool| is_there.then(|| Bytes::from_static(b"1"));
    let event = TriggeringEvent {
        kind,
        subject: trigger.subject.replace('*', "a"),
        old: value(matches!(kind, Update | Delete)),
        new: value(matches!(kind, Create | Update | Complete)),
        is_omitted: false,
        problem: (kind == Error).then(|| "it has failed".to_owned()),
    };
    message(trigger, name, &ObjectId::parse("a")?, 1, &event, false)
}

fn message(
    trigger: &Trigger,
    name: &ClassName,
    object: &ObjectId,
    version: u64,
    event: &TriggeringEvent,
    omitted: bool,
) -> Result<GuestMessage, Problem> {
    let is_of_field = event.kind.is_field_event();
    let encoded =
        |value: &Option<Bytes>| Some(STANDARD.encode(value.as_ref().filter(|_| trigger.values)?));
    let payload = TriggerPayload {
        class: name.as_str(),
        object: object.as_str(),
        action: event.kind.as_str(),
        key: is_of_field.then_some(event.subject.as_str()),
        method: (!is_of_field).then_some(event.subject.as_str()),
        version,
        old: encoded(&event.old),
        new: encoded(&event.new),
        problem: event.problem.as_deref(),
        omitted,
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
        purpose: Purpose::Send,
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
fn too_many(class: &Class) -> Problem {
    let limits = &class.settings.limits;
    let detail = format!(
        "the triggers of class {} would send more than messages_max = {} messages or write_kib = {} KiB at once",
        class.name, limits.messages_max, limits.write_kib
    );
    Problem::new(Code::WriteLimit, detail)
        .hint("change less at once, or raise the limit in the manifest")
}

/// Bytes of a method's error that its triggers get.
const ERROR_BYTES_MAX: usize = 64 * 1024;

/// The event of a method that has ended, if a trigger listens to it. `None` if it did not run, or
/// will run again.
pub(crate) fn event_of(
    class: &Class,
    call: &MethodCall<'_>,
    result: &Result<CallOutput, Problem>,
) -> Option<TriggeringEvent> {
    let kind = match result {
        _ if call.is_read() => return None,
        Ok(_) => TriggerEvent::Complete,
        Err(problem) if problem.execution() == Execution::NotRun || is_undecided(problem) => {
            return None;
        }
        Err(_) => TriggerEvent::Error,
    };
    let triggers = &class.settings.triggers;
    let has_trigger = triggers.iter().any(|trigger| trigger.listens_to(kind));
    let returned = result.as_ref().ok().and_then(|ok| ok.payload.as_ref());
    let is_omitted = returned.is_some_and(|value| value.len() > VALUES_BYTES_MAX);
    has_trigger.then(|| TriggeringEvent {
        kind,
        subject: call.method.as_str().to_owned(),
        old: None,
        new: returned.filter(|_| !is_omitted).cloned(),
        is_omitted,
        problem: result.as_ref().err().map(error_text),
    })
}

/// Why a method failed: the guest's own error as it is, otherwise the problem as text.
fn error_text(problem: &Problem) -> String {
    if problem.error.is_empty() {
        truncated(&problem.to_string(), ERROR_BYTES_MAX)
    } else {
        truncated(&problem.error, ERROR_BYTES_MAX)
    }
}

/// Size of the old values that the triggers step over for one change, or for all called objects in
/// one entry of an atomic method. The thread serves no other request meanwhile. It is far above
/// `write_kib`, which limits the values that are kept: an object cannot expire in several steps.
const READ_BYTES_MAX: usize = 128 * MIB;

/// The events of changed fields that a trigger of `class` fires on, in key order.
///
/// # Errors
/// `write-limit` if there are more than the class may send messages, or their old values are too
/// large to read.
pub(super) fn field_events(
    class: &Class,
    before: &TurnSnapshot,
    changed: &ObjectChange,
    budget: &mut ReadBudget,
) -> Result<Vec<TriggeringEvent>, Problem> {
    let triggers = &class.settings.triggers;
    if triggers.is_empty() {
        return Ok(Vec::new());
    }

    let mut events = FieldEvents::new(class);
    for write in &changed.writes {
        // The write replaces the deletion by the timer, which may be late.
        let is_expired = before.is_expired(&write.key)?;
        if !is_expired && !may_fire(triggers, write) {
            continue;
        }
        let mut old = before.field(&FieldKey::parse(&write.key)?)?;
        budget.take(old.as_ref().map_or(0, Bytes::len))?;
        if is_expired {
            events.add(&write.key, old.take(), None)?;
        }
        events.add(&write.key, old, write.value.clone())?;
    }

    // The fields that the change deletes without naming them.
    let deleted: Vec<_> = match changed.change {
        Change::Replace | Change::Delete | Change::Recreate => vec![KeyRange::ALL],
        Change::Keep | Change::Merge => {
            let names = changed.cleared.iter();
            names.map(|name| KeyRange::of_collection(name)).collect()
        }
    };
    for keys in &deleted {
        let written: BTreeSet<_> = changed.writes.iter().map(|write| &write.key).collect();
        for subject in deletion_subjects(triggers) {
            for_each_field(before, subject, keys, |field| {
                budget.take(field.value.len())?;
                if written.contains(&field.key) {
                    return Ok(());
                }
                events.add(&field.key, Some(field.value), None)
            })?;
        }
    }

    Ok(events.by_key.into_values().collect())
}

/// Whether a write can fire a trigger. Otherwise its old value is not needed.
fn may_fire(triggers: &[Trigger], write: &FieldWrite) -> bool {
    let kinds: &[_] = match write.value {
        Some(_) => &[TriggerEvent::Create, TriggerEvent::Update],
        None => &[TriggerEvent::Delete],
    };
    let fires = |trigger: &Trigger| kinds.iter().any(|kind| trigger.fires_on(*kind, &write.key));
    triggers.iter().any(fires)
}

/// The subjects of the triggers on deletions, without those that another one includes. So no field
/// matches two of them.
fn deletion_subjects(triggers: &[Trigger]) -> Vec<&str> {
    let all: BTreeSet<_> = triggers
        .iter()
        .filter(|trigger| trigger.listens_to(TriggerEvent::Delete))
        .map(|trigger| trigger.subject.as_str())
        .collect();
    let is_included = |subject: &str| {
        let name = subject.strip_suffix('*').unwrap_or(subject);
        let others = all.iter().filter(|other| **other != subject);
        let mut prefixes = others.filter_map(|other| other.strip_suffix('*'));
        prefixes.any(|prefix| name.starts_with(prefix))
    };
    let subjects = all.iter().copied();
    subjects.filter(|subject| !is_included(subject)).collect()
}

/// Limits the old values that the triggers read at once. The database reads a value even to find
/// its key.
#[derive(Default, Clone, Copy)]
pub(crate) struct ReadBudget {
    bytes: usize,
}

impl ReadBudget {
    fn take(&mut self, bytes: usize) -> Result<(), Problem> {
        self.bytes += bytes;
        if self.bytes <= READ_BYTES_MAX {
            return Ok(());
        }
        let detail = format!(
            "the triggers would read more than {} MiB of old values at once",
            READ_BYTES_MAX / MIB
        );
        Err(Problem::new(Code::WriteLimit, detail)
            .hint("change or delete fewer fields at once, or let the triggers watch fewer"))
    }
}

/// Passes those fields among `keys` to `visit` that a trigger with this subject watches.
fn for_each_field(
    object: &TurnSnapshot,
    subject: &str,
    keys: &KeyRange,
    mut visit: impl FnMut(Field) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let watched = match subject.strip_suffix('*') {
        Some(prefix) => KeyRange::with_prefix(prefix),
        None => KeyRange::with_prefix(subject).split_behind(subject).0,
    };
    let mut rest = watched.starting_at(keys.start());
    if let Some(end) = keys.end() {
        rest = rest.before(end);
    }
    loop {
        let (items, more) = object.fields(&rest, PAGE_ITEMS_MAX)?;
        if let Some(last) = items.last() {
            rest = rest.after(&last.key);
        }
        items.into_iter().try_for_each(&mut visit)?;
        if !more {
            return Ok(());
        }
    }
}

/// The events found so far. Only those are kept that cause a message, with the values that it will
/// contain. The messages have limits, and so has their memory.
struct FieldEvents<'a> {
    class: &'a Class,
    /// By the key, and by whether the field has a value afterwards. So the deletion of an expired
    /// value precedes the next one.
    by_key: BTreeMap<(String, bool), TriggeringEvent>,
    /// One for each trigger that an event fires.
    messages: usize,
    /// Size of the values.
    bytes: usize,
}

impl<'a> FieldEvents<'a> {
    fn new(class: &'a Class) -> Self {
        Self {
            class,
            by_key: BTreeMap::new(),
            messages: 0,
            bytes: 0,
        }
    }

    /// Adds a field with its value before and after the change.
    fn add(&mut self, key: &str, old: Option<Bytes>, new: Option<Bytes>) -> Result<(), Problem> {
        let kind = match (&old, &new) {
            (None, Some(_)) => TriggerEvent::Create,
            (Some(_), Some(_)) => TriggerEvent::Update,
            (Some(_), None) => TriggerEvent::Delete,
            (None, None) => return Ok(()), // an absent field was deleted: no event
        };

        let Class { settings, .. } = self.class;
        let mut fired = settings
            .triggers
            .iter()
            .filter(|trigger| trigger.fires_on(kind, key));
        let messages = fired.clone().count();
        let position = (key.to_owned(), new.is_some());
        if messages == 0 || self.by_key.contains_key(&position) {
            return Ok(());
        }

        self.messages += messages;
        let bytes: usize = [&old, &new].into_iter().flatten().map(Bytes::len).sum();
        let is_omitted = bytes > VALUES_BYTES_MAX;
        let is_sent = !is_omitted && fired.any(|trigger| trigger.values);
        let (old, new) = if is_sent { (old, new) } else { (None, None) };
        self.bytes += if is_sent { bytes } else { 0 };
        let event = TriggeringEvent {
            kind,
            subject: key.to_owned(),
            old,
            new,
            is_omitted,
            problem: None,
        };
        self.by_key.insert(position, event);

        let limits = &settings.limits;
        if self.messages as u64 > limits.messages_max || self.bytes as u64 > limits.write_kib * 1024
        {
            return Err(too_many(self.class));
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "triggers_tests.rs"]
mod tests;

#[cfg(test)]
mod method_events_tests {
    use super::*;

    #[test]
    fn event_keeps_no_memory_of_a_long_error() {
        for bytes in [ERROR_BYTES_MAX, ERROR_BYTES_MAX + 1] {
            let text = error_text(&Problem {
                error: "1".repeat(bytes),
                ..Problem::default()
            });
            assert_eq!(text.len(), ERROR_BYTES_MAX);
            assert_eq!(text.capacity(), ERROR_BYTES_MAX);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod field_events_tests {
    use oprc_types::manifest::Manifest;

    use super::*;

    fn class(values: bool) -> Class {
        let manifest = format!(
            "[class.limits]\nmessages_max = 3\nwrite_kib = 1000\n[[class.trigger]]\non = [\"update\", \"delete\"]\n\
             field = \"*\"\nvalues = {values}\ncall = {{ class = \"Audit\", method = \"record\" }}\n"
        );
        Class {
            settings: Manifest::parse(&manifest).unwrap().settings,
            ..Class::default()
        }
    }

    fn value(bytes: usize) -> Bytes {
        vec![0; bytes].into()
    }

    #[test]
    fn events_without_messages_are_not_kept() {
        let class = class(true);
        let mut events = FieldEvents::new(&class);
        events.add("created", None, Some(value(1))).unwrap();
        events.add("absent", None, None).unwrap();
        events.add("b", Some(value(1)), Some(value(2))).unwrap();
        events.add("a", Some(value(1)), None).unwrap();
        let found = events
            .by_key
            .values()
            .map(|event| (event.kind, event.subject.as_str()));
        assert_eq!(
            found.collect::<Vec<_>>(),
            [(TriggerEvent::Delete, "a"), (TriggerEvent::Update, "b")]
        );
    }

    #[test]
    fn subjects_of_deletions_do_not_overlap() {
        let template = class(false).settings.triggers.remove(0);
        let triggers = ["ab*", "a", "a*", "a*", "abc", "b", "b", "bc*"].map(|subject| Trigger {
            subject: subject.into(),
            ..template.clone()
        });
        assert_eq!(deletion_subjects(&triggers), ["a*", "b", "bc*"]);
    }

    #[test]
    fn each_trigger_of_an_event_counts_as_a_message() {
        let mut class = class(false);
        class.settings.triggers.extend_from_within(..);
        let mut events = FieldEvents::new(&class);
        events.add("a", Some(value(1)), None).unwrap();
        let problem = events.add("b", Some(value(1)), None).unwrap_err();
        assert_eq!(problem.kind(), Code::WriteLimit);
    }

    #[test]
    fn only_values_that_are_sent_are_kept() {
        for (values, bytes, kept) in [
            (true, VALUES_BYTES_MAX, true),
            (true, VALUES_BYTES_MAX + 1, false),
            (false, 1, false),
        ] {
            let class = class(values);
            let mut events = FieldEvents::new(&class);
            events.add("k", Some(value(bytes)), None).unwrap();
            assert_eq!(
                (
                    events.by_key[&("k".to_owned(), false)].old.is_some(),
                    events.bytes > 0
                ),
                (kept, kept)
            );
        }
    }

    #[test]
    fn events_are_limited_before_all_fields_are_read() {
        let add = |count, bytes| {
            let class = class(true);
            let mut events = FieldEvents::new(&class);
            (0..count).try_for_each(|n| events.add(&format!("k{n}"), Some(value(bytes)), None))
        };
        assert_eq!(add(3, 1), Ok(()));
        assert_eq!(add(4, 1).unwrap_err().kind(), Code::WriteLimit);
        assert_eq!(
            add(3, VALUES_BYTES_MAX).unwrap_err().kind(),
            Code::WriteLimit
        );
    }
}
