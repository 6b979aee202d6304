//! Reads of objects and fields from outside: on a snapshot of the committed state, beside the
//! mailboxes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use oprc_odgm::{Change, EXPIRY_TIMER, FieldRange, Head, OdgmError, Read, Reader, Span};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, FieldKey, ObjectId};
use oprc_types::key_range::KeyRange;
use oprc_types::limits::{OBJECT_READ_BYTES_MAX, OBJECT_READ_FIELDS_MAX, PAGE_BYTES_MAX};
use oprc_types::wire::{
    Consistency, Field, FieldPage, FieldRead, ListFields, ListObjects, Object, ObjectAddress,
    ObjectEntry, ObjectPage, ReadField, ReadSession, Tag,
};
use tokio::time::Instant;

use super::checks::{class_number, known_class, page_limit};
use crate::executor::TurnExecutor;
use crate::grid::guarded_reads::GuardedRead;
use crate::grid::read_consistency::{confirm_object_read, confirm_read};
use crate::turn::lifetime::Lifetime;
use crate::turn::object_location::{ObjectLocation, check_class};

/// How a read is to be done.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadOptions {
    pub(crate) consistency: Consistency,
    /// The class revision that the caller knows. The host catches up with it first.
    pub(crate) revision: u64,
    /// See [`oprc_types::wire::Invoke::class_id`].
    pub(crate) class_id: ClassId,
    pub(crate) deadline: Instant,
}

/// An existing object in a snapshot.
pub(crate) struct ObjectSnapshot {
    reader: Reader,
    /// The class's number.
    class: ClassId,
    object: ObjectId,
    /// Fields whose time is over at this time are absent.
    now_ms: u64,
    /// `None` if the class has no `expire_after_hours`. Then an expiry timer deletes nothing.
    lifetime: Option<Lifetime>,
    pub(crate) head: Head,
    pub(crate) stale_ms: Option<u64>,
}

impl ObjectSnapshot {
    /// `head` is the object's head from `reader`.
    pub(super) fn new(
        reader: Reader,
        location: &ObjectLocation,
        object: ObjectId,
        head: Head,
    ) -> Self {
        Self {
            reader,
            class: location.class,
            object,
            now_ms: location.partition.now_ms(),
            lifetime: Lifetime::of(location),
            head,
            stale_ms: None,
        }
    }

    /// The fields in `range`. With `counts_timers`, the last page has the number of timers.
    pub(super) fn page(
        &self,
        range: FieldRange<'_>,
        counts_timers: bool,
    ) -> Result<FieldPage, OdgmError> {
        let (items, more) = self.fields(range)?;
        let timers = || self.reader.guest_timers(self.class, &self.object);
        Ok(FieldPage {
            timers: (counts_timers && !more).then(timers).transpose()?,
            tag: self.head.tag,
            expires_at_ms: self.field_times(&items)?,
            object_expires_at_ms: self.object_time()?,
            items,
            more,
            stale_ms: self.stale_ms,
        })
    }

    fn field(&self, key: &FieldKey) -> Result<Option<Bytes>, OdgmError> {
        let Self { reader, head, .. } = self;
        reader.live_field(self.class, &self.object, head, key.as_str(), self.now_ms)
    }

    /// The time until a field expires, in milliseconds. `None` if it has no expiry.
    fn expires_in_ms(&self, key: &FieldKey) -> Result<Option<u64>, OdgmError> {
        let Self { reader, head, .. } = self;
        let time = reader.field_time(self.class, &self.object, head, key.as_str())?;
        Ok(time.map(|at_ms| at_ms.saturating_sub(self.now_ms)))
    }

    /// The fields in `range`, and whether more follow.
    fn fields(&self, range: FieldRange<'_>) -> Result<(Vec<Field>, bool), OdgmError> {
        let Self { reader, head, .. } = self;
        reader.live_fields(self.class, &self.object, head, range, self.now_ms)
    }

    /// When those of `fields` expire that have a time.
    fn field_times(&self, fields: &[Field]) -> Result<BTreeMap<String, u64>, OdgmError> {
        let Self { reader, head, .. } = self;
        let mut times = BTreeMap::new();
        if reader.has_field_times(self.class, &self.object, head)? {
            for Field { key, .. } in fields {
                if let Some(at_ms) = reader.field_time(self.class, &self.object, head, key)? {
                    times.insert(key.clone(), at_ms);
                }
            }
        }
        Ok(times)
    }

    /// When the object expires.
    fn object_time(&self) -> Result<Option<u64>, OdgmError> {
        let Some(lifetime) = self.lifetime else {
            return Ok(None);
        };
        let timer = self.reader.timer(self.class, &self.object, EXPIRY_TIMER)?;
        let idle = timer.map(|timer| lifetime.of_timer(&timer.message, timer.due_ms));
        Ok(idle.map(|idle| lifetime.due_ms(idle)))
    }
}

/// Takes a snapshot of an object.
///
/// # Errors
/// `not-found`, `not-leader`, `no-quorum`, `unavailable`.
pub(crate) async fn object_snapshot(
    turns: &TurnExecutor,
    class: &str,
    object: &str,
    options: ReadOptions,
) -> Result<ObjectSnapshot, Problem> {
    turns.classes.runtime.fair_queue().note_client();
    let object = ObjectId::parse(object)?;
    let name = known_class(turns, class, options.revision, options.deadline).await?;
    let location = turns.locator.locate(&name, &object)?;
    let class = location.class;
    check_class(options.class_id, class)?;

    let partition = &location.partition;
    let consistency = options.consistency;
    let permission =
        confirm_object_read(partition, class, &object, consistency, options.deadline).await?;
    let reader = partition.object_snapshot(class, &object)?;
    let absent = || {
        Problem::new(
            Code::NotFound,
            format!("there is no object {name}/{object}"),
        )
    };
    let head = reader.head(class, &object)?.ok_or_else(absent)?;
    partition.count_call(Duration::ZERO, None);
    Ok(ObjectSnapshot {
        stale_ms: permission.stale_ms,
        ..ObjectSnapshot::new(reader, &location, object, head)
    })
}

/// Reads an object whole.
///
/// # Errors
/// Those of [`object_snapshot`]; `object-too-large`.
pub(crate) async fn read_object(
    turns: &TurnExecutor,
    read: &ObjectAddress,
    deadline: Instant,
) -> Result<Object, Problem> {
    let options = ReadOptions {
        consistency: read.consistency(),
        revision: read.revision,
        class_id: ClassId::NONE,
        deadline,
    };
    let snapshot = object_snapshot(turns, &read.class, &read.object, options).await?;

    let range = FieldRange::first(OBJECT_READ_FIELDS_MAX, OBJECT_READ_BYTES_MAX);
    let (fields, more) = snapshot.fields(range)?;
    if more {
        let detail = format!(
            "the object has more than {OBJECT_READ_FIELDS_MAX} fields or {OBJECT_READ_BYTES_MAX} bytes"
        );
        let hint = "list its fields page by page: with GET .../objects/{id}/fields, with \
                    ListFields over gRPC, or with `oprc get --limit N` or `oprc get --all`";
        return Err(Problem::new(Code::ObjectTooLarge, detail).hint(hint));
    }
    Ok(Object {
        tag: snapshot.head.tag,
        fields,
        stale_ms: snapshot.stale_ms,
    })
}

/// Reads a field.
///
/// # Errors
/// Those of [`object_snapshot`]; `not-found` for the field.
pub(crate) async fn read_field(
    turns: &TurnExecutor,
    read: &ReadField,
    deadline: Instant,
) -> Result<FieldRead, Problem> {
    let key = FieldKey::parse(&read.key)?;
    if let Some(session) = &read.session {
        return Box::pin(read_field_in(session, turns, read, &key, deadline)).await;
    }
    let options = ReadOptions {
        consistency: read.consistency(),
        revision: read.revision,
        class_id: read.class_id,
        deadline,
    };
    let snapshot = object_snapshot(turns, &read.class, &read.object, options).await?;

    let value = snapshot.field(&key)?;
    let value = value.ok_or_else(|| no_field(&key))?;
    Ok(FieldRead {
        expires_in_ms: snapshot.expires_in_ms(&key)?,
        tag: snapshot.head.tag,
        value,
        stale_ms: snapshot.stale_ms,
    })
}

/// Reads a field within a session.
async fn read_field_in(
    session: &ReadSession,
    turns: &TurnExecutor,
    read: &ReadField,
    key: &FieldKey,
    deadline: Instant,
) -> Result<FieldRead, Problem> {
    let object = ObjectId::parse(&read.object)?;
    let name = known_class(turns, &read.class, read.revision, deadline).await?;
    let location = turns.locator.locate(&name, &object)?;
    let (class, partition) = (location.class, &location.partition);
    check_class(read.class_id, class)?;

    let own = (turns
        .transactions
        .own_writes(Some(session), class, deadline))
    .await?;
    let mut own = own.iter().map(|(_, write)| write);
    let written = own.find(|write| write.object == read.object && !write.keeps(key.as_str()));
    let now_ms = partition.now_ms();
    let field = |reader: Reader| {
        let head = reader.head(class, &object)?;
        let (value, time) = match (written, &head) {
            (Some(write), _) => (write.written(key.as_str()), None),
            (None, None) => (None, None),
            (None, Some(head)) => (
                reader.live_field(class, &object, head, key.as_str(), now_ms)?,
                reader.field_time(class, &object, head, key.as_str())?,
            ),
        };
        let field = value.map(|value| FieldRead {
            tag: head.map_or_else(Tag::default, |head| head.tag),
            value,
            stale_ms: None,
            expires_in_ms: time.map(|at_ms| at_ms.saturating_sub(now_ms)),
        });
        Ok((field, Read::of_object(class, object.as_str())))
    };
    let mut guarded = GuardedRead::new(partition, Some(session), read.consistency(), deadline);
    guarded.run(field).await?.ok_or_else(|| no_field(key))
}

fn no_field(key: &FieldKey) -> Problem {
    Problem::new(Code::NotFound, format!("the object has no field {key}"))
}

/// Reads a page of an object's fields.
///
/// # Errors
/// Those of [`object_snapshot`]; `invalid` for the page size.
pub(crate) async fn list_fields(
    turns: &TurnExecutor,
    list: &ListFields,
    deadline: Instant,
) -> Result<FieldPage, Problem> {
    let limit = page_limit(list.limit)?;
    let options = ReadOptions {
        consistency: list.consistency(),
        revision: list.revision,
        class_id: list.class_id,
        deadline,
    };
    let snapshot = object_snapshot(turns, &list.class, &list.object, options).await?;

    let range = FieldRange {
        keys: &KeyRange::with_prefix(&list.prefix).after(&list.after),
        items: limit,
        bytes: PAGE_BYTES_MAX,
    };
    Ok(snapshot.page(range, list.counts_timers)?)
}

/// Reads a page of a class's objects in one partition.
///
/// # Errors
/// Those of [`class_number`] and [`confirm_read`]; `invalid` for the page size.
pub(crate) async fn list_objects(
    turns: &TurnExecutor,
    list: &ListObjects,
    deadline: Instant,
) -> Result<ObjectPage, Problem> {
    let limit = page_limit(list.limit)?;
    let name = known_class(turns, &list.class, list.revision, deadline).await?;
    let class = class_number(turns, &name, list.class_id)?;
    let partition = turns.locator.partition(list.partition)?;
    if list.consistency() == Consistency::Stale {
        let stale_ms = confirm_read(&partition, Consistency::Stale).await?.stale_ms;
        let reader = partition.snapshot();
        let (items, more) = reader.objects(class, &list.prefix, &list.after, limit)?;
        return Ok(ObjectPage {
            items,
            more,
            stale_ms,
        });
    }

    let session = list.session.as_deref();
    let mut own = turns
        .transactions
        .own_writes(session, class, deadline)
        .await?;
    own.retain(|(of, write)| {
        let id = &write.object;
        *of == list.partition && id.starts_with(&list.prefix) && *id > list.after
    });
    let page = |reader: Reader| {
        // More than the limit, so that the page is not empty after the session's own deletions.
        let stored = limit + own.len();
        let (mut items, mut more) = reader.objects(class, &list.prefix, &list.after, stored)?;
        let end = items.last().filter(|_| more).map(|item| item.id.clone());
        for (_, write) in &own {
            let is_in_page = end.as_ref().is_none_or(|end| write.object <= *end);
            let found = items.binary_search_by(|item| item.id.cmp(&write.object));
            match (found, write.change == Change::Delete) {
                (Ok(at), true) => drop(items.remove(at)),
                (Err(at), false) if is_in_page => {
                    let (id, tag) = (write.object.clone(), Tag::default());
                    items.insert(at, ObjectEntry { id, tag });
                }
                _ => {}
            }
        }
        more |= items.len() > limit;
        items.truncate(limit);

        let (prefix, after) = (list.prefix.clone(), list.after.clone());
        let read = Read {
            class,
            objects: Vec::new(),
            span: Some(Span::Ids {
                prefix,
                after,
                last: end,
            }),
        };
        let stale_ms = None;
        Ok((
            ObjectPage {
                items,
                more,
                stale_ms,
            },
            read,
        ))
    };
    let mut guarded = GuardedRead::new(&partition, session, list.consistency(), deadline);
    guarded.run(page).await
}
