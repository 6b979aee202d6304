//! The body of a turn that writes fields from outside: a pure function of the request and the
//! object.

use bytes::Bytes;
use oprc_odgm::Change;
use oprc_types::catalog::{Class, ClassLimits, STATE_VERSION_FIELD, stored_state_version};
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::limits::KIB;
use oprc_types::wire::{FieldWrite, Precondition, Tag, WriteMode, WriteObject};
use prost::Message as _;

use super::deletion;
use super::expiry_timer::requested_timer;
use super::write_set::{WriteSet, WriteSetBuilder, consume};
use crate::changes::buffered_changes::FieldExpirations;
use crate::changes::write_buffer::{ObjectChange, check_value, writes_bytes};
use crate::components::field_checks::FieldChecks;
use crate::turn::request::TurnSource;
use crate::turn::snapshot::TurnSnapshot;

/// Size of a request that its values may keep in memory, in addition to twice their own size.
const REQUEST_OVERHEAD_BYTES_MAX: usize = KIB;

/// The times that a write sets. A value whose time is over already is not written: its field is
/// deleted. A field for which the write names no time loses the time of its old value.
///
/// # Errors
/// `invalid` for a key, `write-limit`.
fn expirations(
    write: &WriteObject,
    snapshot: &TurnSnapshot,
    change: &mut ObjectChange,
) -> Result<FieldExpirations, Problem> {
    let mut expirations = FieldExpirations::default();
    let removes_times = snapshot.location.has_value_expiry && change.change == Change::Merge;
    for field in &mut change.writes {
        let Some(&at_ms) = write.expires_at_ms.get(&field.key) else {
            if removes_times && snapshot.field_time(&field.key)?.is_some() {
                let key = FieldKey::parse(&field.key)?;
                expirations.set(key, None, &snapshot.location.limits)?;
            }
            continue;
        };
        let at_ms = Some(at_ms).filter(|at_ms| *at_ms > snapshot.start_ms);
        field.value = field.value.take().filter(|_| at_ms.is_some());
        let at_ms = at_ms.filter(|at_ms| *at_ms != WriteObject::NEVER);
        let key = FieldKey::parse(&field.key)?;
        expirations.set(key, at_ms, &snapshot.location.limits)?;
    }
    if change.change == Change::Replace {
        change.writes.retain(|field| field.value.is_some());
    }
    Ok(expirations)
}

/// Rejects a write after which the state version of the object would not describe its values. The
/// next turn would then skip the upgrade, or apply it to values that have the new shape already.
///
/// # Errors
/// `conflict` if the write must name a version and does not, or names one that the class or the
/// other fields do not have.
fn check_state_version(
    class: &Class,
    snapshot: &TurnSnapshot,
    change: &ObjectChange,
) -> Result<(), Problem> {
    let current = class.state_version().max(1);
    let named = change
        .writes
        .iter()
        .find(|write| write.key == STATE_VERSION_FIELD);
    let named = named
        .map(|write| stored_state_version(write.value.as_deref()))
        .transpose()?;
    if named.is_none() && (current == 1 || change.writes.iter().all(|write| write.value.is_none()))
    {
        return Ok(());
    }

    // The version of the fields that remain.
    let mut kept = None;
    if change.change == Change::Merge && snapshot.head.is_some() {
        let stored = snapshot.field(&FieldKey::parse(STATE_VERSION_FIELD)?)?;
        kept = stored_state_version(stored.as_deref()).ok();
    }

    let (detail, hint) = match (named, kept) {
        (Some(named), _) if named > current => (
            format!("the write has the state version {named}, and the class only {current}"),
            "deploy the code for this version first".to_owned(),
        ),
        // Only the upgrade could tell whether the values are duplicates, and it cannot refuse them.
        (Some(named), _) if named < current && class.settings.indexes.iter().any(|it| it.is_unique) => (
            format!(
                "the write has the state version {named}, and a unique index can only check the version {current}"
            ),
            "deploy the class without `unique`, write the objects, and deploy it with `unique` again".to_owned(),
        ),
        (_, Some(kept)) if kept != named.unwrap_or(current) => (
            format!(
                "the object has the state version {kept}, and the write {}",
                named.unwrap_or(current)
            ),
            "run `oprc class upgrade` first, or replace the whole object".to_owned(),
        ),
        (None, None) => (
            format!(
                "the class has the state version {current}, and the write does not say which one its values have"
            ),
            format!("also write the field {STATE_VERSION_FIELD}"),
        ),
        _ => return Ok(()),
    };
    Err(Problem::new(Code::Conflict, detail).hint(hint))
}

/// Frees what a commit would keep of its request, which can consist of deletions of absent fields.
/// The cache of the log counts only the size of the commit. The list has capacity for all fields of
/// the request, and a slice would keep the whole request.
fn detach(writes: &mut Vec<FieldWrite>, request_bytes: usize) {
    writes.shrink_to_fit();
    let values = writes.iter().filter_map(|write| write.value.as_ref());
    let value_bytes: usize = values.map(Bytes::len).sum();
    if request_bytes > 2 * value_bytes + REQUEST_OVERHEAD_BYTES_MAX {
        for write in writes {
            write.value = write.value.as_deref().map(Bytes::copy_from_slice);
        }
    }
}

/// Checks keys and the size of each value. This needs no object.
///
/// # Errors
/// `invalid` for a key, `payload-too-large` for a value.
pub(crate) fn check_fields(fields: &[FieldWrite]) -> Result<(), Problem> {
    for field in fields {
        FieldKey::parse(&field.key)?;
        check_value(&field.key, field.value.as_deref().unwrap_or_default())?;
    }
    Ok(())
}

/// Rejects a write that is too large for each version of its class, so that it does not wait for
/// its object.
///
/// A write with a key is left to its turn: it may repeat one that took effect under higher limits.
///
/// # Errors
/// `write-limit`
pub(crate) fn check_before_queue(write: &WriteObject, class: &Class) -> Result<(), Problem> {
    let check = |class: &Class| check_size(&write.fields, &class.settings.limits);
    if write.keyed || class.variants().any(|variant| check(variant).is_ok()) {
        return Ok(());
    }
    check(class)
}

/// Checks the size of a whole write.
///
/// # Errors
/// `write-limit`
pub(crate) fn check_size(writes: &[FieldWrite], limits: &ClassLimits) -> Result<(), Problem> {
    let bytes = writes_bytes(writes);
    if writes.len() as u64 > limits.write_keys || bytes as u64 > limits.write_kib * 1024 {
        let detail = format!(
            "the write has {} fields and {bytes} bytes; the class allows {} fields and {} KiB at once",
            writes.len(),
            limits.write_keys,
            limits.write_kib
        );
        return Err(Problem::new(Code::WriteLimit, detail));
    }
    Ok(())
}

/// Checks that an object with this tag meets the precondition. `None` stands for no object.
///
/// # Errors
/// `version-mismatch`
pub(crate) fn check_precondition(
    precondition: Option<&Precondition>,
    tag: Option<Tag>,
) -> Result<(), Problem> {
    let Some(precondition) = precondition else {
        return Ok(());
    };
    let reason = if precondition.absent && tag.is_some() {
        "the object exists"
    } else if precondition.present && tag.is_none() {
        "the object does not exist"
    } else if !precondition.tags.is_empty()
        && !tag.is_some_and(|tag| precondition.tags.contains(&tag))
    {
        "the object is at another version"
    } else {
        return Ok(());
    };

    // Only the gateway knows the whole `ETag`.
    let version = tag.map_or(0, |tag| tag.version);
    Err(Problem::new(
        Code::VersionMismatch,
        format!("{reason}; its version is {version}"),
    ))
}

fn change(write: &WriteObject, snapshot: &TurnSnapshot) -> Result<Option<ObjectChange>, Problem> {
    let absent = || Problem::new(Code::NotFound, "no such object");
    let exists = snapshot.head.is_some();
    let (change, writes) = match write.mode() {
        WriteMode::Delete if !exists => return Err(absent()),
        WriteMode::Delete | WriteMode::Erase => (Change::Delete, Vec::new()),
        WriteMode::Replace => {
            let values = write.fields.iter().filter(|field| field.value.is_some());
            (Change::Replace, values.cloned().collect())
        }
        mode @ (WriteMode::Merge | WriteMode::DeleteField) => {
            let mut writes = Vec::with_capacity(write.fields.len());
            let mut read_bytes = 0;
            for field in &write.fields {
                // The deletion of an absent field is harmless, so the check can end.
                if field.value.is_some() || read_bytes > snapshot.old_values_bytes_max() {
                    writes.push(field.clone());
                } else if let Some(old) = snapshot.live_field(&FieldKey::parse(&field.key)?)? {
                    read_bytes += old.len();
                    writes.push(field.clone());
                } else if mode == WriteMode::DeleteField {
                    let detail = format!("the object has no field {}", field.key);
                    return Err(Problem::new(Code::NotFound, detail));
                }
            }
            if writes.is_empty() {
                return if exists { Ok(None) } else { Err(absent()) };
            }
            (Change::Merge, writes)
        }
    };
    Ok(Some(ObjectChange::new(change, writes)))
}

/// The write set of a write from outside. `None` if the object is already as the write wants it.
/// The only write whose `source` is a message is a deletion that has waited for workflows.
///
/// # Errors
/// `version-mismatch` if the precondition fails; `not-found` if there is nothing to delete or to
/// merge into; `write-limit`; those of [`check_state_version`], [`FieldChecks::check`],
/// [`requested_timer`], [`WriteSetBuilder::of_write`] and [`deletion::check_client_turn`].
pub(crate) fn write_set_of_write(
    builder: WriteSetBuilder<'_>,
    write: &WriteObject,
    source: TurnSource,
    checks: &FieldChecks,
) -> Result<Option<WriteSet>, Problem> {
    if source.delivery().is_some() {
        return write_set_of_deletion(builder, source).map(Some);
    }

    let snapshot = builder.snapshot;
    check_precondition(write.precondition.as_ref(), snapshot.tag())?;
    // before the reads, whose number it limits
    check_size(&write.fields, &snapshot.location.limits)?;

    let erases = write.mode() == WriteMode::Erase;
    // An object without fields can have workflows too.
    if write.mode().deletes_object() && deletion::must_wait(snapshot)? {
        let mut write_set = WriteSet::unchanged();
        write_set
            .messages
            .sends
            .push(deletion::mark(snapshot, erases));
        return Ok(Some(write_set));
    }

    let mut change = match change(write, snapshot)? {
        Some(change) => change,
        None if write.object_expires_at_ms.is_some() => ObjectChange::none(),
        None => return Ok(None),
    };
    detach(&mut change.writes, write.encoded_len());
    check_state_version(builder.class, snapshot, &change)?;
    if !write.force {
        checks.check(builder.class, &change.writes, write.is_lenient)?;
    }
    let expirations = expirations(write, snapshot, &mut change)?;
    let mut write_set = if write.skips_triggers || write.is_lenient {
        let mut class = builder.class.without_methods();
        if write.skips_triggers {
            class.settings.triggers.clear();
        }
        // A restored value can be older than the index whose limits it exceeds.
        if write.is_lenient {
            class.settings.indexes.clear();
        }
        WriteSetBuilder::new(&class, snapshot, source).of_write(change, expirations)?
    } else {
        builder.of_write(change, expirations)?
    };
    write_set.erases = erases;
    if let Some(at_ms) = write.object_expires_at_ms {
        let timer = requested_timer(snapshot, at_ms)?;
        let sends = &mut write_set.messages.sends;
        sends.retain(|sent| !sent.message.is_expiry());
        sends.push(timer);
    }
    deletion::check_client_turn(
        builder.class,
        snapshot,
        &write_set.change,
        &write_set.messages,
    )?;
    Ok(Some(write_set))
}

/// The write set that settles the message of a deletion that has waited for workflows.
fn write_set_of_deletion(
    builder: WriteSetBuilder<'_>,
    source: TurnSource,
) -> Result<WriteSet, Problem> {
    let mut change = ObjectChange::none();
    if deletion::is_due(builder.snapshot)? {
        change.change = Change::Delete;
    }
    let mut write_set = builder.of_write(change, FieldExpirations::default())?;
    write_set.messages.settle = consume(source);
    Ok(write_set)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAG: Tag = Tag {
        incarnation: 7,
        version: 3,
    };

    #[test]
    fn failed_precondition_names_the_objects_etag() {
        let tags = |tags: &[Tag]| Precondition {
            tags: tags.to_vec(),
            ..Precondition::default()
        };
        let absent = Precondition {
            absent: true,
            ..Precondition::default()
        };
        let present = Precondition {
            present: true,
            ..Precondition::default()
        };
        let older = Tag { version: 2, ..TAG };
        for (precondition, tag, holds) in [
            (&tags(&[older, TAG]), Some(TAG), true),
            (&tags(&[older]), Some(TAG), false),
            (&tags(&[TAG]), None, false),
            (&absent, None, true),
            (&absent, Some(TAG), false),
            (&present, Some(TAG), true),
            (&present, None, false),
        ] {
            let checked = check_precondition(Some(precondition), tag);
            assert_eq!(checked.is_ok(), holds, "{precondition:?} at {tag:?}");
        }
        let problem = check_precondition(Some(&tags(&[older])), Some(TAG)).unwrap_err();
        assert!(problem.detail.contains("version is 3"), "{problem}");
    }

    #[test]
    fn small_value_does_not_keep_a_large_request() {
        for (excess, is_copied) in [(0, false), (1, true)] {
            let request = Bytes::from(vec![7; 2 + REQUEST_OVERHEAD_BYTES_MAX + excess]);
            let mut writes = vec![FieldWrite {
                key: "k".into(),
                value: Some(request.slice(..1)),
            }];
            writes.reserve(1_000);
            detach(&mut writes, request.len());
            assert_eq!(writes.capacity(), 1);
            assert_eq!(writes[0].value, Some(Bytes::from_static(&[7])));
            assert_eq!(request.is_unique(), is_copied);
        }
    }
}
