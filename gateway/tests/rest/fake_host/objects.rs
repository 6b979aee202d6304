//! The objects of the fake host: reads, writes and listings.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::slot;
use oprc_types::wire::{
    Answer, Field, FieldPage, FieldRead, ListFields, ListObjects, Object, ObjectAddress,
    ObjectEntry, ObjectPage, Precondition, ReadField, Tag, WriteMode, WriteObject, Written,
};

use super::host::{FakeHost, stale};

impl FakeHost {
    pub(crate) fn put_object(&self, class: &str, id: &str, fields: &[(&str, &[u8])]) {
        let fields = fields
            .iter()
            .map(|(key, value)| ((*key).to_owned(), Bytes::copy_from_slice(value)))
            .collect();
        let tag = Tag {
            incarnation: self.clock.fetch_add(1, Ordering::Relaxed),
            version: 1,
        };
        self.objects
            .lock()
            .unwrap()
            .insert((class.into(), id.into()), (tag, fields));
    }

    fn read_object(
        &self,
        class: &str,
        id: &str,
    ) -> Result<(Tag, BTreeMap<String, Bytes>), Problem> {
        let objects = self.objects.lock().unwrap();
        let found = objects.get(&(class.to_owned(), id.to_owned())).cloned();
        found.ok_or_else(|| Problem::new(Code::NotFound, format!("no object {id}")))
    }

    pub(super) fn answer_object(&self, at: &ObjectAddress) -> Result<Answer, Problem> {
        let (tag, fields) = self.read_object(&at.class, &at.object)?;
        let fields = fields
            .into_iter()
            .map(|(key, value)| Field { key, value })
            .collect();
        Ok(Answer::Object(Object {
            tag,
            fields,
            stale_ms: stale(at.consistency()),
        }))
    }

    pub(super) fn read_field(&self, read: &ReadField) -> Result<Answer, Problem> {
        let (tag, mut fields) = self.read_object(&read.class, &read.object)?;
        let value = fields
            .remove(&read.key)
            .ok_or_else(|| Problem::new(Code::NotFound, "no field"))?;
        Ok(Answer::Field(FieldRead {
            expires_in_ms: None,
            tag,
            value,
            stale_ms: stale(read.consistency()),
        }))
    }

    pub(super) fn write(&self, write: WriteObject) -> Result<Answer, Problem> {
        let mut objects = self.objects.lock().unwrap();
        let key = (write.class.clone(), write.object.clone());
        let before = objects.get(&key).cloned();
        if !precondition_holds(
            write.precondition.as_ref(),
            before.as_ref().map(|(tag, _)| *tag),
        ) {
            return Err(Problem::new(
                Code::VersionMismatch,
                "the precondition does not hold",
            ));
        }
        let mode = write.mode();
        if before.is_none() && matches!(mode, WriteMode::Delete | WriteMode::DeleteField) {
            return Err(Problem::new(
                Code::NotFound,
                format!("no object {}", write.object),
            ));
        }
        if mode == WriteMode::Delete {
            objects.remove(&key);
            return Ok(Answer::Written(Written::default()));
        }
        let created = before.is_none();
        let (tag, mut fields) = before.unwrap_or_else(|| {
            (
                Tag {
                    incarnation: self.clock.fetch_add(1, Ordering::Relaxed),
                    version: 0,
                },
                BTreeMap::new(),
            )
        });
        if mode == WriteMode::Replace {
            fields.clear();
        }
        for field in write.fields {
            match field.value {
                Some(value) => drop(fields.insert(field.key, value)),
                None => match fields.remove(&field.key) {
                    None if mode == WriteMode::DeleteField => {
                        return Err(Problem::new(
                            Code::NotFound,
                            format!("no field {}", field.key),
                        ));
                    }
                    _ => {}
                },
            }
        }
        let tag = Tag {
            version: tag.version + 1,
            ..tag
        };
        objects.insert(key, (tag, fields));
        Ok(Answer::Written(Written {
            tag: Some(tag),
            created,
            ..Written::default()
        }))
    }

    pub(super) async fn list_fields(&self, list: &ListFields) -> Result<Answer, Problem> {
        tokio::task::yield_now().await; // as for a host in another process
        let (tag, fields) = self.read_object(&list.class, &list.object)?;
        let matching = |key: &str| key.starts_with(&list.prefix) && key > list.after.as_str();
        let mut rest = fields.into_iter().filter(|(key, _)| matching(key));
        let items = rest
            .by_ref()
            .take(list.limit as usize)
            .map(|(key, value)| Field { key, value })
            .collect();
        let stale_ms = stale(list.consistency());
        Ok(Answer::Fields(FieldPage {
            tag,
            items,
            more: rest.next().is_some(),
            stale_ms,
            ..FieldPage::default()
        }))
    }

    pub(super) fn list_objects(&self, list: &ListObjects) -> Answer {
        let class = list.class.parse().unwrap();
        let view = self.view();
        let partition = |id: &str| {
            view.grids[0]
                .owner(slot(&class, &id.parse().unwrap()))
                .unwrap()
                .id
        };
        let objects = self.objects.lock().unwrap();
        let mut rest = objects.iter().filter(|((in_class, id), _)| {
            *in_class == list.class
                && partition(id) == list.partition
                && id.starts_with(&list.prefix)
                && id.as_str() > list.after.as_str()
        });
        let limit = u64::from(list.limit).min(self.page_items_max.load(Ordering::Relaxed)) as usize;
        let entry = |((_, id), (tag, _)): (&(String, String), &(Tag, _))| ObjectEntry {
            id: id.clone(),
            tag: *tag,
        };
        let items = rest.by_ref().take(limit).map(entry).collect();
        let stale_ms = stale(list.consistency());
        Answer::Objects(ObjectPage {
            items,
            more: rest.next().is_some(),
            stale_ms,
        })
    }
}

/// Whether a precondition holds for an object with this version.
fn precondition_holds(precondition: Option<&Precondition>, at: Option<Tag>) -> bool {
    precondition.is_none_or(|condition| {
        let is_violated = if at.is_some() {
            condition.absent
        } else {
            condition.present
        };
        !is_violated
            && (condition.tags.is_empty() || at.is_some_and(|at| condition.tags.contains(&at)))
    })
}
