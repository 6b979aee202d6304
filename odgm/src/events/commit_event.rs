//! Describes a commit as an event.

use std::collections::BTreeSet;

use oprc_types::limits::{EVENT_CHANGES_MAX, MIB};
use oprc_types::wire::{Event, FieldAction, FieldWrite, LostValues, ObjectAction, Tag};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, int32, message, string};

use super::records::{Bookmark, StoredEvent};
use crate::error::OdgmError;
use crate::records::{Change, Commit, Head, TIME_PREFIX};

/// Size of the old values that commits that take effect together read for their events: the
/// database reads a value even to find its key. The events only count further fields. This number
/// is part of the log's meaning.
pub(crate) const OLD_VALUES_BYTES_MAX: usize = 32 * MIB;
/// Most events fit into one allocation of this size.
const USUAL_EVENT_BYTES: usize = 128;

/// A commit that takes effect.
pub(crate) struct AppliedCommit<'a> {
    pub(crate) commit: &'a Commit,
    pub(crate) change: Change,
    /// The object before the commit.
    pub(crate) before: Option<Head>,
    /// The object after the commit.
    pub(crate) after: Option<Head>,
    /// It erases the history of the object.
    pub(crate) erases: bool,
    pub(crate) connections_changed: bool,
    /// The entries of the collections that it clears. The event only counts them.
    pub(crate) cleared_entries: u64,
    /// See [`Event::lost_values`].
    pub(crate) lost_values: Vec<LostValues>,
}

/// Creates the event of a commit; `None` if the commit neither changed the object nor emitted
/// anything.
///
/// `old_bytes` returns the size of a field before the commit, by field generation and key; `None`
/// if it did not exist. These sizes are subtracted from `bytes_left`. At 0, the event lists no
/// further fields that would need such a read.
pub(crate) fn commit_event(
    applied: AppliedCommit<'_>,
    bytes_left: &mut usize,
    old_bytes: impl Fn(u64, &str) -> Result<Option<usize>, OdgmError>,
) -> Result<Option<StoredEvent>, OdgmError> {
    let AppliedCommit {
        commit,
        change,
        before,
        after,
        erases,
        connections_changed,
        cleared_entries,
        lost_values,
    } = applied;
    // Even if the object does not exist, an erasure needs an event for its bookmark, and
    // connections need one for their end.
    let ends_connections = change == Change::Delete && connections_changed;
    let action = match object_action(change, before, after) {
        ObjectAction::None if erases || ends_connections => ObjectAction::Delete,
        action => action,
    };
    if action == ObjectAction::None && commit.emitted.is_empty() {
        return Ok(None);
    }
    // A created, deleted or recreated object has no earlier fields to compare with.
    let compared =
        before.filter(|_| matches!(action, ObjectAction::Update | ObjectAction::Replace));
    let writes: &[FieldWrite] = match action {
        ObjectAction::Delete | ObjectAction::None => &[],
        _ => &commit.writes,
    };
    // The fields of a protobuf message may come in any order. Those with texts are encoded from the
    // commit, without clones.
    let mut encoded = Vec::with_capacity(USUAL_EVENT_BYTES);
    string::encode(2, &commit.object, &mut encoded);
    encode_emitted(commit, &mut encoded);
    // Hidden records have keys that begin with a control character. They are no changes of fields.
    let writes = writes
        .iter()
        .filter(|write| !write.key.starts_with(char::is_control));
    let written = writes.clone().count();
    let retimed = retimed_fields(commit, action);
    let mut unlisted = (written + retimed.len()) as u64 + cleared_entries;
    for (position, write) in writes.chain(&retimed).take(EVENT_CHANGES_MAX).enumerate() {
        let old = match compared {
            Some(_) if *bytes_left == 0 => break,
            Some(head) => old_bytes(head.field_generation, &write.key)?,
            None => None,
        };
        *bytes_left = bytes_left.saturating_sub(old.unwrap_or(0));
        unlisted -= 1;
        // An expiry creates no field.
        if (position < written || old.is_some())
            && let Some(field) = field_action(action, write, old.is_some())
        {
            encode_change(write, field as i32, &mut encoded);
        }
    }
    let rest = Event {
        task: commit.task().cloned(),
        connections_changed,
        group: commit.settle.as_ref().and_then(|settle| settle.group),
        tag: event_tag(before, after),
        action: action as i32,
        unlisted,
        lost_values,
        ..Event::default()
    };
    rest.encode_raw(&mut encoded);
    Ok(Some(StoredEvent {
        class: commit.class,
        encoded,
        bookmark: erases.then(|| Bookmark::Erasure(commit.object.clone())),
    }))
}

/// A write for each field that gets an expiry and keeps its value: see [`Commit::lists_expiries`].
fn retimed_fields(commit: &Commit, action: ObjectAction) -> Vec<FieldWrite> {
    if !commit.lists_expiries || action != ObjectAction::Update {
        return Vec::new();
    }
    let written: BTreeSet<_> = commit.writes.iter().map(|write| &*write.key).collect();
    let retimed = |time: &FieldWrite| {
        let key = time.key.strip_prefix(TIME_PREFIX)?;
        (time.value.is_some() && !written.contains(key)).then(|| FieldWrite {
            key: key.to_owned(),
            value: time.value.clone(),
        })
    };
    commit.writes.iter().filter_map(retimed).collect()
}

/// Adds [`Event::emitted`] and [`Event::to_connections`] to an encoded event.
fn encode_emitted(commit: &Commit, event: &mut Vec<u8>) {
    for emitted in &commit.emitted {
        let tag = if emitted.notice.is_some() { 16 } else { 7 };
        message::encode(tag, emitted, event);
    }
}

/// Adds an item to [`Event::changes`] of an encoded event.
fn encode_change(write: &FieldWrite, action: i32, event: &mut Vec<u8>) {
    let bytes = string::encoded_len(1, &write.key) + int32::encoded_len(2, &action);
    encode_key(5, WireType::LengthDelimited, event);
    encode_varint(bytes as u64, event);
    string::encode(1, &write.key, event);
    int32::encode(2, &action, event);
}

fn object_action(change: Change, before: Option<Head>, after: Option<Head>) -> ObjectAction {
    match (change, before, after) {
        (Change::Keep, ..) | (_, None, None) => ObjectAction::None,
        (_, Some(_), None) => ObjectAction::Delete,
        (_, None, Some(_)) => ObjectAction::Create,
        (Change::Recreate, ..) => ObjectAction::Recreate,
        (Change::Replace, ..) => ObjectAction::Replace,
        (Change::Merge | Change::Delete, ..) => ObjectAction::Update,
    }
}

/// What a write did to a field; `None` if it deleted a field that did not exist, or that a
/// replacement deletes anyway.
fn field_action(action: ObjectAction, write: &FieldWrite, existed: bool) -> Option<FieldAction> {
    match (&write.value, existed) {
        (Some(_), false) => Some(FieldAction::Create),
        (Some(_), true) => Some(FieldAction::Update),
        (None, true) if action == ObjectAction::Update => Some(FieldAction::Delete),
        (None, _) => None,
    }
}

/// The object's version after the commit. A deletion counts as a version.
fn event_tag(before: Option<Head>, after: Option<Head>) -> Tag {
    match (before, after) {
        (_, Some(after)) => after.tag,
        (Some(before), None) => Tag {
            version: before.tag.version + 1,
            ..before.tag
        },
        (None, None) => Tag::default(),
    }
}
