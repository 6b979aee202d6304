//! The body of a turn that deletes expired fields or an expired object, or adjusts the object's
//! timer. It decides within the object's turn, so no call can renew what it deletes.

use oprc_odgm::{Change, DUE_FIELDS_TIMER, DueField, EXPIRY_TIMER, IdleTime, Message};
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::limits::KIB;
use oprc_types::wire::{FieldWrite, WriteObject};

use super::expiry_timer::{adjusted_idle_time, object_timer};
use super::external_write::write_set_of_write;
use super::field_times::due_fields_timer;
use super::write_set::{WriteSet, WriteSetBuilder, consume};
use crate::changes::buffered_changes::FieldExpirations;
use crate::changes::write_buffer::ObjectChange;
use crate::components::field_checks::FieldChecks;
use crate::turn::lifetime::Lifetime;
use crate::turn::request::{Expiry, TurnSource};
use crate::turn::snapshot::TurnSnapshot;

/// Fields that one commit deletes. Calls of the object run between two commits.
const BATCH_FIELDS_MAX: usize = 1_000;
/// Size of their keys. The commit has each key three times.
const BATCH_BYTES_MAX: usize = 256 * KIB;
/// The same on a full disk, which accepts only small deletions.
const FULL_DISK_BATCH_BYTES_MAX: usize = 12 * KIB;
/// The least time from a commit that deletes all due fields to the next one. So fields whose times
/// differ by milliseconds share a commit. No read returns them meanwhile.
const BATCH_INTERVAL_MS: u64 = 1_000;

/// The write set of an expiry. `None` if there is nothing to do.
///
/// # Errors
/// Those of [`WriteSetBuilder::of_write`] and [`write_set_of_write`].
pub(crate) fn write_set_of_expiry(
    builder: WriteSetBuilder<'_>,
    expiry: Expiry<'_>,
    source: TurnSource,
    checks: &FieldChecks,
) -> Result<Option<WriteSet>, Problem> {
    let snapshot = builder.snapshot;
    let mut write_set = match expiry {
        Expiry::Object(message, write) => return delete_object(builder, message, write, checks),
        Expiry::Lifetime => return adjust_timer(snapshot),
        Expiry::DueFields(from) => delete_due_fields(builder, from)?,
        Expiry::Field(key) if snapshot.is_expired(key.as_str())? => {
            delete_fields(builder, [key.as_str()])?
        }
        Expiry::Field(_) => WriteSet::unchanged(),
    };
    write_set.messages.settle = consume(source);
    Ok(Some(write_set))
}

/// Deletes the next due fields from the position `from` on, and sets the timer for the others.
fn delete_due_fields(builder: WriteSetBuilder<'_>, from: &str) -> Result<WriteSet, Problem> {
    let snapshot = builder.snapshot;
    let location = &snapshot.location;
    let bytes = match location.partition.check_class_space(location.class) {
        Ok(()) => BATCH_BYTES_MAX,
        Err(_) => FULL_DISK_BATCH_BYTES_MAX,
    };
    let (entries, more) = snapshot.due_fields(from, BATCH_FIELDS_MAX + 1, bytes)?;

    // If more follow, the last entry stays: it is the position of the next search.
    let due = entries.partition_point(|entry| entry.at_ms <= snapshot.start_ms);
    let mut count = due.min(entries.len() - usize::from(more));
    let mut write_set = loop {
        match delete_entries(builder, &entries[..count]) {
            // The limits of the class, or the messages of its triggers, allow fewer.
            Err(problem) if problem.kind() == Code::WriteLimit && count > 1 => count /= 2,
            deleted => break deleted?,
        }
    };

    if let Some(next) = entries.get(count) {
        let due_ms = if count < due {
            next.at_ms
        } else {
            next.at_ms.max(snapshot.start_ms + BATCH_INTERVAL_MS)
        };
        let waiting = snapshot.timer(DUE_FIELDS_TIMER)?;
        let timer = due_fields_timer(snapshot, waiting.as_ref(), &next.position(), due_ms);
        write_set.messages.sends.extend(timer);
    }
    Ok(write_set)
}

/// Deletes entries that are due, with their fields. The record of a field's time decides: a leader
/// that does not know cluster version 33 yet changes that record without the entry.
fn delete_entries(builder: WriteSetBuilder<'_>, entries: &[DueField]) -> Result<WriteSet, Problem> {
    let mut keys = Vec::with_capacity(entries.len());
    let mut outdated = Vec::new();
    for entry in entries {
        if builder.snapshot.field_time(&entry.key)? == Some(entry.at_ms) {
            keys.push(entry.key.as_str());
        } else {
            outdated.push(entry.removal());
        }
    }

    let mut write_set = delete_fields(builder, keys)?;
    if !outdated.is_empty() {
        write_set.change.change = Change::Merge;
        write_set.change.writes.append(&mut outdated);
    }
    Ok(write_set)
}

/// Deletes fields with their times.
fn delete_fields<'k>(
    builder: WriteSetBuilder<'_>,
    keys: impl IntoIterator<Item = &'k str>,
) -> Result<WriteSet, Problem> {
    let limits = &builder.snapshot.location.limits;
    let mut change = ObjectChange::none();
    let mut expirations = FieldExpirations::default();
    for key in keys {
        expirations.set(FieldKey::parse(key)?, None, limits)?;
        change.change = Change::Merge;
        change.writes.push(FieldWrite {
            key: key.to_owned(),
            value: None,
        });
    }
    builder.of_write(change, expirations)
}

/// Deletes the object whose timer has sent `message`, unless a call has set a new timer since, or
/// the deployed lifetime is longer than the one for which the timer was set.
fn delete_object(
    builder: WriteSetBuilder<'_>,
    message: &Message,
    write: &WriteObject,
    checks: &FieldChecks,
) -> Result<Option<WriteSet>, Problem> {
    let snapshot = builder.snapshot;
    let Some(lifetime) = Lifetime::of(&snapshot.location) else {
        return Ok(None);
    };
    if snapshot.head.is_none() || snapshot.has_timer(EXPIRY_TIMER)? {
        return Ok(None);
    }

    // A timer that does not record its idle time counts as due when it was set: its time is over.
    let idle = lifetime.of_timer(message, message.sent_ms);
    if lifetime.due_ms(idle) > snapshot.start_ms {
        return Ok(Some(setting_timer(snapshot, lifetime, idle)));
    }
    write_set_of_write(builder, write, TurnSource::Caller, checks)
}

fn adjust_timer(snapshot: &TurnSnapshot) -> Result<Option<WriteSet>, Problem> {
    let location = &snapshot.location;
    let Some(lifetime) = Lifetime::of(location).filter(|_| snapshot.head.is_some()) else {
        return Ok(None);
    };
    let reader = location.partition.reader();
    let idle = adjusted_idle_time(location, &reader, &snapshot.class, &snapshot.object)?;
    Ok(idle.map(|idle| setting_timer(snapshot, lifetime, idle)))
}

fn setting_timer(snapshot: &TurnSnapshot, lifetime: Lifetime, idle: IdleTime) -> WriteSet {
    let mut write_set = WriteSet::unchanged();
    let timer = object_timer(snapshot, lifetime, idle);
    write_set.messages.sends.push(timer);
    write_set
}
