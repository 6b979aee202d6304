//! Iterates over a range of a map from both ends: its stored entries, with the changes above them.

use std::collections::VecDeque;
use std::ops::Bound;

use super::FieldMap;
use crate::bindings::odgm::fields::Field;
use crate::host::fields;
use crate::state::storage::{self, PAGE, successor};
use crate::value::Value;

/// The entries of a map from `start` on and before `end`. Each step narrows that range.
pub(super) struct Iter<'m, T> {
    map: &'m FieldMap<T>,
    start: String,
    end: Option<String>,
    front: Fetched,
    back: Fetched,
}

/// The stored entries that were read at one end of the range, from the outside in.
#[derive(Default)]
struct Fetched {
    fields: VecDeque<Field>,
    /// No others follow them.
    is_complete: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Front,
    Back,
}

impl<'m, T: Value> Iter<'m, T> {
    pub(super) fn new(map: &'m FieldMap<T>, start: String, end: Option<String>) -> Self {
        Self {
            map,
            start,
            end,
            front: Fetched::default(),
            back: Fetched::default(),
        }
    }

    /// Takes the outermost entry of one side.
    fn take_from(&mut self, side: Side) -> Option<(&'m str, &'m T)> {
        let map = self.map;
        loop {
            let end = self.end.as_deref();
            if end.is_some_and(|end| end <= self.start.as_str()) {
                return None;
            }
            let bounds = (
                Bound::Included(self.start.as_str()),
                end.map_or(Bound::Unbounded, Bound::Excluded),
            );
            let mut changed = map.changed.range::<str, _>(bounds);
            let changed = match side {
                Side::Front => changed.next(),
                Side::Back => changed.next_back(),
            };

            let comes_first = |field: &&Field| {
                changed.is_none_or(|(key, _)| match side {
                    Side::Front => key_of(field) < key.as_str(),
                    Side::Back => key_of(field) > key.as_str(),
                })
            };
            let (key, value) = if let Some(field) = self.peek_stored(side).filter(comes_first) {
                let key = key_of(field);
                let parse = || map.remember(key, storage::from_json(&field.key, &field.value));
                let (key, value) = map.read.get(key).unwrap_or_else(parse);
                (key, Some(value))
            } else {
                changed.map(|(key, entry)| (key, entry.value.as_ref()))?
            };

            match side {
                Side::Front => self.start = successor(key),
                Side::Back => self.end = Some(key.clone()),
            }
            if let Some(value) = value {
                return Some((key, value));
            }
        }
    }

    /// The outermost stored entry of one side. It reads a page if none is left.
    fn peek_stored(&mut self, side: Side) -> Option<&Field> {
        let name = self.map.source?;
        let fetched = match side {
            Side::Front => &mut self.front,
            Side::Back => &mut self.back,
        };
        let start = self.start.as_str();
        let end = self.end.as_deref();
        let is_left = |key: &str| key >= start && end.is_none_or(|end| key < end);
        while (fetched.fields.front()).is_some_and(|field| !is_left(key_of(field))) {
            fetched.fields.pop_front();
        }

        if fetched.fields.is_empty() && !fetched.is_complete {
            let field = |key: &str| format!("{name}/{key}");
            let end = end.map(field);
            let is_back = side == Side::Back;
            let page = fields::scan(&field(""), &field(start), end.as_deref(), is_back, PAGE);
            fetched.fields = page.items.into();
            fetched.is_complete = !page.more;
        }
        fetched.fields.front()
    }
}

/// The key of an entry within its map.
fn key_of(field: &Field) -> &str {
    field.key.split_once('/').map_or("", |(_, key)| key)
}

impl<'m, T: Value> Iterator for Iter<'m, T> {
    type Item = (&'m str, &'m T);

    fn next(&mut self) -> Option<Self::Item> {
        self.take_from(Side::Front)
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl<T: Value> DoubleEndedIterator for Iter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.take_from(Side::Back)
    }
}
