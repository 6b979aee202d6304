//! The kinds of dependencies, and the commits that touch each kind.

use std::collections::BTreeSet;

use super::terms::{field_terms, term_hash};
use crate::id::ClassName;
use crate::indexes::search_terms::Search;
use crate::indexes::{IndexField, words};
use crate::key_range::KeyRange;
use crate::read_set::{Dependency, DependencyKind};
use crate::scalar::Scalar;
use crate::wire::{Event, ObjectAction};

/// Joins the words of a search. No word has it.
pub(super) const WORD_SEPARATOR: &str = ",";

impl Dependency {
    /// On one object, which need not exist.
    pub fn on_object(class: &ClassName, id: &str) -> Self {
        Self::new(class.as_str(), DependencyKind::Object, id)
    }

    /// On the existence of one object, and on its fields among `keys`.
    pub fn on_fields(class: &ClassName, id: &str, keys: &KeyRange) -> Self {
        Self {
            term: keys.start().to_owned(),
            end: keys.end().unwrap_or_default().to_owned(),
            ..Self::new(class.as_str(), DependencyKind::Fields, id)
        }
    }

    /// On the existence of one object, and on one of its fields. No field has the empty key.
    pub fn on_field(class: &ClassName, id: &str, key: &str) -> Self {
        Self {
            term: key.to_owned(),
            end: format!("{key}\0"),
            ..Self::new(class.as_str(), DependencyKind::Fields, id)
        }
    }

    /// On the connections of one object.
    pub fn on_connections(class: &ClassName, id: &str) -> Self {
        Self::new(class.as_str(), DependencyKind::Connections, id)
    }

    /// On all objects of a class.
    pub fn on_class(class: &str) -> Self {
        Self::new(class, DependencyKind::Class, "")
    }

    /// Whether a commit of its object touches this range of [`DependencyKind::Fields`].
    pub fn has_change_of(&self, event: &Event) -> bool {
        let has_key = |key: &str| *self.term <= *key && (self.end.is_empty() || *key < *self.end);
        match event.action() {
            ObjectAction::None => false,
            ObjectAction::Update if event.unlisted == 0 => {
                event.changes.iter().any(|change| has_key(&change.key))
            }
            _ => true,
        }
    }

    /// Whether this search of [`DependencyKind::Words`] may find a `value`, in an index with or
    /// without rules. `words` are the result of [`words::of_value`].
    pub fn is_met_by(&self, value: &Scalar<'_>, words: &BTreeSet<String>) -> bool {
        words::has_all(words, self.term.split(WORD_SEPARATOR))
            || (!self.end.is_empty() && Search::parse(&self.end).matches(value))
    }

    /// Those that a commit touches, except for values, ranges and words.
    pub fn of_event(class: &ClassName, event: &Event) -> Vec<Self> {
        let mut all = Vec::new();
        if event.action() != ObjectAction::None {
            all.push(Self::on_object(class, &event.object));
        }
        if event.connections_changed {
            all.push(Self::on_connections(class, &event.object));
        }
        if !all.is_empty() {
            all.push(Self::on_class(class.as_str()));
        }

        let lost = |key| Self::new(class.as_str(), DependencyKind::LostValue, key);
        all.extend(overwritten_keys(event).map(lost));
        all
    }

    /// Those that a commit touches, if the field of `path` has these bytes afterwards.
    pub fn of_value(class: &ClassName, path: &str, field: &[u8]) -> Vec<Self> {
        let both = |term: String| {
            let held = Self::on_held_value(class, path, term_hash(&term));
            [Self::on_value(class, path, term), held]
        };
        field_terms(path, Some(field)).flat_map(both).collect()
    }

    /// The dependencies on the values that a commit has removed from the field of `path`. Returns
    /// `None` if the commit may have removed values that its event does not list. It then touches
    /// each [`DependencyKind::HeldValue`] of that path.
    pub fn of_lost_values(class: &ClassName, path: &str, event: &Event) -> Option<Vec<Self>> {
        if let Some(lost) = event.lost_values.iter().find(|lost| lost.path == path) {
            let held = |hash: &u32| Self::on_held_value(class, path, *hash);
            return Some(lost.hashes.iter().map(held).collect());
        }
        let key = IndexField::parse(path).key();
        let is_overwritten = overwritten_keys(event).any(|it| it.is_empty() || it == key);
        (!is_overwritten).then(Vec::new)
    }

    pub(super) fn on_held_value(class: &ClassName, path: &str, hash: u32) -> Self {
        Self {
            term: format!("{hash:x}"),
            ..Self::new(class.as_str(), DependencyKind::HeldValue, path)
        }
    }

    pub(super) fn on_value(class: &ClassName, path: &str, term: String) -> Self {
        Self {
            term,
            ..Self::new(class.as_str(), DependencyKind::Value, path)
        }
    }

    pub(super) fn new(class: &str, kind: DependencyKind, subject: &str) -> Self {
        Self {
            class: class.to_owned(),
            kind: kind as i32,
            subject: subject.to_owned(),
            term: String::new(),
            end: String::new(),
        }
    }

    /// What a range or search is a part of: its whole object, or all values of its path. Both are
    /// in the same stream of events as the part.
    pub fn widened(&self) -> Option<Self> {
        let kind = match self.kind() {
            DependencyKind::Fields => DependencyKind::Object,
            DependencyKind::Values | DependencyKind::Words => DependencyKind::Values,
            _ => return None,
        };
        Some(Self::new(&self.class, kind, &self.subject))
    }
}

/// The keys of the fields that a commit has changed in an object that existed before. The empty key
/// stands for all fields. A field that the commit creates counts too, because it loses its default.
fn overwritten_keys(event: &Event) -> impl Iterator<Item = &str> {
    let (listed, all) = match event.action() {
        ObjectAction::None | ObjectAction::Create => (&[][..], None),
        ObjectAction::Update if event.unlisted == 0 => (&event.changes[..], None),
        _ => (&[][..], Some("")),
    };
    listed.iter().map(|change| change.key.as_str()).chain(all)
}
