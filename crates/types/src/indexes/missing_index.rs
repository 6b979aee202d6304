//! The errors of queries that lack an index. Each hint has the lines to add to the manifest.

use super::definition::IndexField;
use crate::catalog::Index;
use crate::error::{Code, Problem};
use crate::limits::{FILTER_OBJECTS_MAX, INDEX_FIELDS_MAX, SCAN_BYTES_MAX, SCAN_OBJECTS_MAX};
use crate::wire::{Condition, ConditionOperator, FilterKind, QueryObjects};

/// Length of the name that an error suggests for an index.
const SUGGESTED_NAME_BYTES_MAX: usize = 40;

impl QueryObjects {
    /// The error of a scan that exceeds its limits in a partition.
    pub fn scan_too_large(&self) -> Problem {
        missing_index(format!(
            "the class has no index for this query, and a partition has too much to scan: more \
             than {SCAN_OBJECTS_MAX} objects, or {SCAN_BYTES_MAX} bytes to compare"
        ))
        .hint(self.declaration_of(&self.index))
    }

    /// The error of a guest's query that needs a scan and does not allow one. It would work while
    /// the class is small, and then fail for all callers at once.
    pub fn scan_not_allowed(&self) -> Problem {
        let mut detail = "the class has no index for this query".to_owned();
        if self.is_search() {
            detail.push_str(", with the searched field in its `words`");
        }
        missing_index(detail).hint(format!(
            "{}\nor, if the class stays small, give the query the option `scan`",
            self.declaration_of(&self.index)
        ))
    }

    /// The error of a filter that examines more than [`FILTER_OBJECTS_MAX`] objects. A short page
    /// would be mistaken for the end of the matches.
    pub fn filter_too_large(&self) -> Problem {
        let hint = match self.indexable_condition() {
            Some(Condition { field, .. }) => format!(
                "move the condition for {field} from `filter` to `where`, and {}",
                self.declaration_of(&self.index_with(field))
            ),
            None => "narrow `where` with a condition that an index serves, or store the result \
                     of the filter in a field with an index"
                .to_owned(),
        };
        missing_index(format!(
            "the filter of the query examines more than {FILTER_OBJECTS_MAX} objects"
        ))
        .hint(hint)
    }

    /// A condition of the filter that an index can serve together with the query's conditions.
    fn indexable_condition(&self) -> Option<&Condition> {
        use ConditionOperator::{Equal, Has, HasAny, In, Search};

        let lacks = |operators: &[ConditionOperator]| {
            !(self.conditions.iter()).any(|it| operators.contains(&it.operator()))
        };
        let filter = self.filter.as_ref()?;
        let mut required = (filter.conditions.iter()).filter(|_| filter.kind() == FilterKind::All);
        required.find(|condition| {
            let is_free = self.conditions.iter().all(|it| it.field != condition.field);
            is_free
                && match condition.operator() {
                    Equal => true,
                    In => lacks(&[In, HasAny, Search]),
                    Has => lacks(&[Has, HasAny]),
                    HasAny => lacks(&[In, Has, HasAny, Search]),
                    _ => false,
                }
        })
    }

    /// The index of the query, with the field at `path` in front.
    fn index_with(&self, path: &str) -> Index {
        let others = self.index.fields.iter();
        let others = others.filter(|field| IndexField::parse(field).path != path);
        let mut index = Index {
            fields: vec![path.to_owned()],
            ..self.index.clone()
        };
        (index.fields).extend(others.take(INDEX_FIELDS_MAX - 1).cloned());
        if self.compared.iter().any(|it| it.path == path && it.is_time) {
            index.times.push(path.to_owned());
        }
        index
    }

    /// A hint with the lines of the manifest that declare an index.
    fn declaration_of(&self, index: &Index) -> String {
        let (class, fields) = (&self.class, &index.fields);
        if fields.is_empty() {
            return format!("give {class} any [[class.index]] in its manifest");
        }

        let parts = fields
            .iter()
            .flat_map(|field| field.split(|c: char| !c.is_ascii_alphanumeric()));
        let parts: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
        let verb = if self.is_search() { "search" } else { "by" };
        let name = [verb, &parts.join("-")].join("-").to_lowercase();
        let name = crate::text::truncated(&name, SUGGESTED_NAME_BYTES_MAX);
        let name = name.trim_end_matches('-');

        let paths = |is_listed: fn(&IndexField<'_>) -> bool| -> Vec<&str> {
            let listed = index.parsed_fields().filter(is_listed);
            listed.map(|field| field.path).collect()
        };
        let mut lines = format!("[[class.index]]\nname = {name:?}\nfields = {fields:?}");
        for (key, paths) in [
            ("times", paths(|field| field.is_time)),
            ("words", paths(|field| field.is_words)),
        ] {
            if !paths.is_empty() {
                lines = format!("{lines}\n{key} = {paths:?}");
            }
        }
        format!("add these lines to the class {class} in its manifest:\n{lines}")
    }
}

fn missing_index(detail: String) -> Problem {
    Problem::new(Code::MissingIndex, detail)
}
