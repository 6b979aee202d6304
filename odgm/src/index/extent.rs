//! What a read has seen, and what a write touches. A read conflicts with a later write if the two
//! overlap.

use std::ops::Range;
use std::sync::Arc;

use oprc_types::catalog::Index;
use oprc_types::id::ClassId;

use super::keys::row_key;
use super::outdated_rows::{STALE_SECTION, read_prepared};
use super::rows::{ObjectWrite, RowWrite, keeps_fields, written_values};
use super::values::IndexValues;
use crate::error::OdgmError;
use crate::objects::CommittedState as _;
use crate::records::{Change, ClassIndexes};
use crate::storage::ReplicaState;

/// The part of a class that a read has searched. It includes the objects that were not there.
#[derive(Debug, Clone)]
pub enum Span {
    /// All objects.
    Class,
    /// The objects whose ids begin with `prefix`, from after `after` up to and including `last`.
    Ids {
        /// Empty for all ids.
        prefix: String,
        /// Empty to begin with the first object.
        after: String,
        /// `None` to end with the last object.
        last: Option<String>,
    },
    /// The rows of an index whose keys are in one of the ranges. The keys lack the prefix of the
    /// index, so they are the same in all partitions.
    Rows(Index, Vec<Range<Vec<u8>>>),
}

/// All that the result of a query depends on.
#[derive(Debug, Clone)]
pub struct Extent {
    /// `None` if the query has only read objects by their ids.
    pub span: Option<Span>,
    /// The objects whose fields or existence it has looked at, beside the returned objects.
    pub objects: Vec<String>,
}

/// What a write touches in one class.
#[derive(Debug)]
pub(crate) struct Footprint {
    pub(crate) class: ClassId,
    target: Target,
}

#[derive(Debug)]
enum Target {
    Class,
    Object(String),
    /// The rows that appear or disappear, each with the number of its index in `indexes`. An empty
    /// key stands for any row.
    Rows {
        indexes: Arc<ClassIndexes>,
        rows: Vec<(u64, Vec<u8>)>,
    },
}

impl Footprint {
    pub(crate) fn of_class(class: ClassId) -> Self {
        let target = Target::Class;
        Self { class, target }
    }

    pub(crate) fn of_object(class: ClassId, object: String) -> Self {
        let target = Target::Object(object);
        Self { class, target }
    }

    /// The rows that an entry moves. `None` if only the version in the row changes. `state` is the
    /// state before the entry.
    pub(crate) fn of_row(
        state: &ReplicaState,
        row: RowWrite<'_>,
    ) -> Result<Option<Self>, OdgmError> {
        let is_mark = |values: &[u8]| values == [STALE_SECTION];
        let mut moved = Vec::new();
        if row.old.as_deref().is_some_and(is_mark) {
            let prefix = state.space().index_rows_prefix(row.class, row.index);
            match read_prepared(state, &prefix, row.object)? {
                Some(prepared) => moved.extend(prepared.rows.into_iter().map(Some)),
                None => moved.push(None),
            }
        } else if row.old == row.new {
            return Ok(None);
        } else {
            moved.extend(row.old.map(Some));
        }
        moved.extend(row.new.map(|new| Some(new).filter(|new| !is_mark(new))));

        let key = |values: Option<Vec<u8>>| values.map(|values| row_key(values, &[], row.object));
        let rows = moved.into_iter().map(key);
        let target = Target::Rows {
            indexes: state.indexes(row.class)?,
            rows: rows
                .map(|key| (row.index, key.unwrap_or_default()))
                .collect(),
        };
        Ok(Some(Self {
            class: row.class,
            target,
        }))
    }

    /// The rows that a write will move once it is applied. `earlier` are the writes to the same
    /// object that are in flight before it. Some of them may be applied already, which changes
    /// nothing, because each write sets its fields regardless of their old values.
    pub(crate) fn of_pending_rows<'w>(
        state: &ReplicaState,
        indexes: Arc<ClassIndexes>,
        earlier: impl Iterator<Item = ObjectWrite<'w>>,
        write: ObjectWrite<'_>,
    ) -> Result<Self, OdgmError> {
        let mut old = IndexValues::new(indexes.items.iter().map(|it| &it.definition));
        let head = state.head(write.class, write.object)?;
        if let Some(head) = head {
            old.read(state, write.class, write.object, head)?;
        }
        let mut existed = head.is_some();
        for earlier in earlier {
            old = written_values(&old, existed && keeps_fields(earlier.change), earlier);
            existed = earlier.change != Change::Delete;
        }
        let new = written_values(&old, existed && keeps_fields(write.change), write);

        let mut rows = Vec::new();
        for index in &indexes.items {
            let definition = &index.definition;
            let main = [
                old.row(definition).filter(|_| existed),
                new.row(definition)
                    .filter(|_| write.change != Change::Delete),
            ];
            let is_moved = main[0] != main[1];
            let main = main.into_iter().flatten().filter(|_| is_moved);
            let elements = old.element_changes(&new, definition).into_iter().flatten();
            let key = |values| (index.number, row_key(values, &[], write.object));
            rows.extend(main.chain(elements).map(key));
            if new.is_incomplete(definition) {
                rows.push((index.number, Vec::new()));
            }
        }
        Ok(Self {
            class: write.class,
            target: Target::Rows { indexes, rows },
        })
    }

    /// The id of the written object, if this footprint is about an object as a whole.
    pub(crate) fn object(&self) -> Option<&str> {
        match &self.target {
            Target::Object(object) => Some(object),
            Target::Class | Target::Rows { .. } => None,
        }
    }

    /// Whether it touches every object of its class.
    pub(crate) fn is_whole_class(&self) -> bool {
        matches!(self.target, Target::Class)
    }

    /// Whether it touches a span of its own class.
    pub(crate) fn touches(&self, span: &Span) -> bool {
        match (&self.target, span) {
            (Target::Class, _) | (_, Span::Class) => true,
            (
                Target::Object(id),
                Span::Ids {
                    prefix,
                    after,
                    last,
                },
            ) => id.starts_with(prefix) && id > after && last.as_ref().is_none_or(|it| id <= it),
            (Target::Rows { indexes, rows }, Span::Rows(index, ranges)) => {
                let is_read = |key: &Vec<u8>| {
                    key.is_empty() || ranges.iter().any(|range| range.contains(key))
                };
                // A write that is older than the index may have any row in it.
                let stored = indexes.items.iter().find(|it| it.definition == *index);
                stored.is_none_or(|stored| {
                    let mut rows = rows.iter();
                    rows.any(|(number, key)| *number == stored.number && is_read(key))
                })
            }
            (Target::Object(_), Span::Rows(..)) | (Target::Rows { .. }, Span::Ids { .. }) => false,
        }
    }
}
