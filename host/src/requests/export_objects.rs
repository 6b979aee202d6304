//! Pages of an export. One request reads all its partitions that share a group, with one
//! confirmation of the leadership and one snapshot, and returns each object as its finished line.
//!
//! An object has only its id in the page if it is large, if a transaction has locked it, or if its
//! import is unfinished. The client reads the fields of such an object with requests of their own,
//! which wait for the decision of the transaction.

use std::collections::BTreeMap;
use std::pin::pin;

use bytes::Bytes;
use oprc_odgm::{ClassSnapshot, FieldRange, FoundObject, OdgmError};
use oprc_types::catalog::IMPORT_FIELD;
use oprc_types::error::{Code, Problem};
use oprc_types::export_line::ExportLine;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{KIB, PAGE_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::wire::{ExportObjects, ExportPage, ExportedObject};
use oprc_wasm::fair_queue::Work;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::checks::known_class;
use super::read_object::ObjectSnapshot;
use crate::components::class_registry::find_class;
use crate::executor::TurnExecutor;
use crate::grid::read_consistency::confirm_read;

/// A page has only the id of a larger object. The client reads such an object with a separate
/// request, whose overhead is small at this size.
const OBJECT_BYTES_MAX: usize = 64 * KIB;
/// A step in the fair queue ends after this number of objects, or after [`STEP_BYTES`].
const STEP_OBJECTS: usize = 200;
const STEP_BYTES: usize = 128 * KIB;

/// Reads a page of an export.
///
/// # Errors
/// `not-found` for the class; those of [`confirm_read`] for the first partition.
pub(crate) async fn export_objects(
    turns: &TurnExecutor,
    export: &ExportObjects,
    deadline: Instant,
) -> Result<ExportPage, Problem> {
    let Some((first, others)) = export.partitions.split_first() else {
        let detail = "the export names no partition";
        return Err(Problem::not_run(Code::Invalid, detail));
    };
    let name = known_class(turns, &export.class, export.revision, deadline).await?;
    let (class, has_lifetime) = {
        let catalog = turns.locator.catalog();
        let class = find_class(&catalog, &name)?;
        let mut versions = class.variants();
        (
            class.id,
            versions.any(|it| it.settings.expire_after_hours > 0),
        )
    };
    let first = turns.locator.partition(*first)?;
    let others = others.iter().map(|id| turns.locator.partition(*id));
    let others: Vec<_> = others.filter_map(Result::ok).collect();
    confirm_read(&first, export.consistency()).await?;

    let mut writer = LineWriter {
        turns,
        class: &name,
        has_lifetime,
        text: Vec::new(),
    };
    let read = pin!(async {
        let snapshot = first.class_snapshot(class, &others, export.consistency())?;
        let mut page = read_page(&snapshot, export, &mut writer).await?;
        mark_undecided(&mut page, snapshot.undecided, export);
        Ok::<_, Problem>(page)
    });
    let queue = turns.classes.runtime.fair_queue();
    queue.flow(&name, Work::Queries).run(read).await
}

async fn read_page(
    snapshot: &ClassSnapshot,
    export: &ExportObjects,
    writer: &mut LineWriter<'_>,
) -> Result<ExportPage, Problem> {
    let partitions = export.partitions.iter().copied();
    let mut page = ExportPage {
        skipped: partitions.filter(|id| !snapshot.includes(*id)).collect(),
        ..ExportPage::default()
    };
    let bytes_max = PAGE_BYTES_MAX.min(export.bytes as usize);
    let (mut bytes, mut step_start) = (0, 0);
    for found in selected_objects(snapshot, export)? {
        let found = found?;
        if bytes >= bytes_max && !page.items.is_empty() {
            page.more = true;
            break;
        }
        // An object without a line may have been read, unless it is too large for a line.
        let read_bytes = Some(found.head().bytes as usize).filter(|it| *it <= OBJECT_BYTES_MAX);
        let read_bytes = read_bytes.unwrap_or(0);
        let object = writer.export(found)?;
        bytes += object.id.len() + object.line.as_ref().map_or(read_bytes, Bytes::len);
        page.items.push(object);
        if page.items.len().is_multiple_of(STEP_OBJECTS) || bytes - step_start >= STEP_BYTES {
            step_start = bytes;
            yield_now().await;
        }
    }
    Ok(page)
}

/// The objects that a request selects, in id order.
fn selected_objects<'s>(
    snapshot: &'s ClassSnapshot,
    export: &'s ExportObjects,
) -> Result<Box<dyn Iterator<Item = Result<FoundObject<'s>, OdgmError>> + Send + 's>, OdgmError> {
    let Some(listed) = &export.listed else {
        return Ok(Box::new(snapshot.objects(&export.after)?));
    };
    let rest = listed.items.iter().filter(|it| it.id > export.after);
    let found = rest.filter_map(|it| snapshot.object(it.partition, &it.id).transpose());
    Ok(Box::new(found))
}

/// Gives each of the `undecided` objects that belongs to the page an item without a line.
fn mark_undecided(page: &mut ExportPage, undecided: Vec<String>, export: &ExportObjects) {
    for id in undecided {
        let is_listed = (export.listed.as_ref())
            .is_none_or(|listed| listed.items.binary_search_by(|it| it.id.cmp(&id)).is_ok());
        if id <= export.after || !is_listed {
            continue;
        }
        match page.items.binary_search_by(|item| item.id.cmp(&id)) {
            Ok(at) => page.items[at] = ExportedObject::unread(id),
            Err(at) if at == page.items.len() && page.more => {}
            Err(at) => page.items.insert(at, ExportedObject::unread(id)),
        }
    }
}

/// Writes the lines of one page.
struct LineWriter<'a> {
    turns: &'a TurnExecutor,
    class: &'a ClassName,
    /// Whether a deployed version of the class has `expire_after_hours`.
    has_lifetime: bool,
    /// A buffer for the current line.
    text: Vec<u8>,
}

impl LineWriter<'_> {
    fn export(&mut self, found: FoundObject<'_>) -> Result<ExportedObject, Problem> {
        let head = found.head();
        let (line, timers) = match found.plain_fields() {
            Some(fields) if !self.has_lifetime => {
                let line = ExportLine {
                    id: &found.id,
                    fields: &fields,
                    expires_at_ms: &BTreeMap::new(),
                    object_expires_at_ms: None,
                };
                (self.write(&line), 0)
            }
            _ if head.bytes > OBJECT_BYTES_MAX as u64 => (None, 0),
            _ => self.read_whole(&found)?,
        };
        Ok(ExportedObject {
            id: found.id,
            line,
            version: head.tag.version,
            timers,
        })
    }

    /// Reads an object like a listing of its fields. Returns its line and the number of its timers.
    fn read_whole(&mut self, found: &FoundObject<'_>) -> Result<(Option<Bytes>, u64), Problem> {
        let id = ObjectId::parse(&found.id)?;
        let location = self.turns.locator.locate(self.class, &id)?;
        let object = ObjectSnapshot::new(found.reader(&id)?, &location, id, found.head());
        let page = object.page(FieldRange::first(PAGE_ITEMS_MAX, OBJECT_BYTES_MAX), true)?;
        if page.more {
            return Ok((None, 0));
        }
        let fields = page.items.iter().map(|field| (&*field.key, &*field.value));
        let line = ExportLine {
            id: &found.id,
            fields: &fields.collect::<Vec<_>>(),
            expires_at_ms: &page.expires_at_ms,
            object_expires_at_ms: page.object_expires_at_ms,
        };
        Ok((self.write(&line), page.timers.unwrap_or(0)))
    }

    /// `None` if the import of the object is unfinished.
    fn write(&mut self, line: &ExportLine<'_>) -> Option<Bytes> {
        if line.fields.iter().any(|(key, _)| *key == IMPORT_FIELD) {
            return None;
        }
        self.text.clear();
        line.write(&mut self.text);
        Some(Bytes::copy_from_slice(&self.text))
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::wire::{ListedObject, ListedObjects};

    use super::*;

    /// The items of a page with the objects `c` and `e` after `a`. Those with a line are capitals.
    fn marked(more: bool, listed: Option<&str>) -> String {
        let object = |id: &str| ExportedObject {
            line: Some(Bytes::new()),
            ..ExportedObject::unread(id.into())
        };
        let listed_object = |id: char| ListedObject {
            id: id.into(),
            ..ListedObject::default()
        };
        let mut page = ExportPage {
            items: vec![object("c"), object("e")],
            more,
            ..ExportPage::default()
        };
        let export = ExportObjects {
            after: "a".into(),
            listed: listed.map(|ids| ListedObjects {
                items: ids.chars().map(listed_object).collect(),
            }),
            ..ExportObjects::default()
        };
        let undecided = ["f", "a", "e", "b"].map(String::from);
        mark_undecided(&mut page, undecided.into(), &export);
        let shown = page.items.into_iter().map(|item| match item.line {
            Some(_) => item.id.to_uppercase(),
            None => item.id,
        });
        shown.collect()
    }

    #[test]
    fn locked_objects_of_a_page_have_no_line_even_before_they_exist() {
        assert_eq!(marked(true, None), "bCe");
        assert_eq!(marked(false, None), "bCef");
        assert_eq!(marked(false, Some("acef")), "Cef");
    }
}
