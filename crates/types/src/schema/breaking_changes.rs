//! Lists each change by which a new version of a method breaks the callers of the old one.
//!
//! A deployer accepts changes one by one, so the list must be complete: no change may hide behind
//! another one in the same type. If a type has too many changes to list, they become one change
//! whose name has a digest of both versions of the method.

use std::cell::LazyCell;
use std::collections::HashSet;
use std::ptr;

use serde_json::{Value, json};

use super::compatibility::{
    Comparison, DEPTH_MAX, Pair, Part, Step, covers, finite_values, is_read,
};
use super::keywords::{JsonType, Schema};
use super::method::MethodSchema;
use crate::consent::short_digest;
use crate::loose_names;

/// The changes of one parameter, result or error that are listed separately.
const LISTED_MAX: usize = 64;

/// One change of a method that breaks its callers. [`crate::consent::change_name`] makes its name
/// from `place` and `kind`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BreakingChange {
    /// The way to the changed part, such as `result` and `status`. Empty for the whole method.
    pub place: Vec<String>,
    /// What happens there, such as `added` and `suspended`.
    pub kind: Vec<String>,
    /// The same for people.
    pub description: String,
}

impl MethodSchema {
    /// Returns each change by which `next` breaks callers of this method.
    pub fn breaking_changes(&self, next: &Self) -> Vec<BreakingChange> {
        if self == next {
            return Vec::new();
        }
        if self.untyped != next.untyped {
            let kind = if next.untyped { "to" } else { "from" };
            let text = "the code moves to or from a worker, whose types are unknown";
            return vec![Place::default().change(&[kind, "worker"], text.to_owned())];
        }
        let digest = LazyCell::new(|| short_digest(&(self.to_json() + &next.to_json())));
        let digest = || String::clone(&digest);
        let mut changes = self.changed_params(next, &digest);

        let mut answers = Comparison::new(&next.definitions, &self.definitions, false);
        let result = Place::root("result");
        match (&self.result, &next.result) {
            (Some(old), Some(new)) => {
                changes.extend(changed_type(&mut answers, new, old, &result, &digest));
            }
            (Some(_), None) => {
                changes.push(result.change(&["removed"], "the result is removed".to_owned()));
            }
            (None, _) => {}
        }
        if let (Some(old), Some(new)) = (&self.error, &next.error) {
            let error = Place::root("error");
            changes.extend(changed_type(&mut answers, new, old, &error, &digest));
        }
        changes
    }

    /// Callers pass arguments by name or by position, so both must stay.
    fn changed_params(&self, next: &Self, digest: &dyn Fn() -> String) -> Vec<BreakingChange> {
        let mut arguments = Comparison::new(&self.definitions, &next.definitions, true);
        let mut changes = Vec::new();
        for (index, old) in self.params.iter().enumerate() {
            let place = Place::root(&old.name);
            let Some(new) = next.params.get(index) else {
                changes.push(place.that(&["removed"], "is removed"));
                continue;
            };
            if loose_names::compare(&old.name, &new.name).is_ne() {
                let predicate = format!("is replaced by {}", new.name);
                changes.push(place.that(&["replaced-by", &new.name], &predicate));
            }
            if new.required && !old.required {
                changes.push(place.that(&["required"], "is now required"));
            }
            let (written, read) = (&old.schema, &new.schema);
            changes.extend(changed_type(&mut arguments, written, read, &place, digest));
        }

        let added = next.params.iter().skip(self.params.len());
        for param in added.filter(|param| param.required) {
            changes.push(Place::root(&param.name).that(&["required"], "is now required"));
        }
        changes
    }
}

/// The changes of a parameter, result or error. `digest` stands for both versions of the method.
fn changed_type<'a>(
    comparison: &mut Comparison<'a>,
    written: &'a Schema,
    read: &'a Schema,
    place: &Place,
    digest: &dyn Fn() -> String,
) -> Vec<BreakingChange> {
    comparison.has_given_up = false;
    if comparison.fits(written, read) {
        return Vec::new();
    }
    let mut search = Search {
        comparison,
        open: HashSet::new(),
        found: Vec::new(),
    };
    search.types(written, read, place);
    if !search.is_abandoned() && !search.found.is_empty() {
        return search.found;
    }

    let predicate = match search.found.first() {
        Some(first) => format!(
            "has too many changes to list, such as: {}",
            first.description
        ),
        None => "is too complex to compare".to_owned(),
    };
    vec![place.that(&["changed", &digest()], &predicate)]
}

/// A part of a method, as words for a name and as a text for people.
#[derive(Clone, Default)]
struct Place {
    words: Vec<String>,
    text: String,
}

impl Place {
    fn root(name: &str) -> Self {
        Self::default().below(name.to_owned(), name.to_owned())
    }

    fn at(&self, step: Step<'_>) -> Self {
        let path = &self.text;
        let (word, text) = match step {
            Step::Member(name) => (name.to_owned(), format!("{path}.{name}")),
            Step::Item(index) => (index.to_string(), format!("{path}[{index}]")),
            Step::OtherItems => ("item".to_owned(), format!("{path}[]")),
            Step::Keys => ("key".to_owned(), format!("a key of {path}")),
            Step::Values => ("value".to_owned(), format!("{path}[key]")),
        };
        self.below(word, text)
    }

    /// The members of a case of a union. The only member of a case has the name of the case anyway.
    fn in_case(&self, tag: Option<Tag<'_>>) -> Self {
        let Some(Tag::Constant(member, value)) = tag else {
            return self.clone();
        };
        self.below(word_for(value), format!("{}({member}: {value})", self.text))
    }

    fn below(&self, word: String, text: String) -> Self {
        let mut words = self.words.clone();
        words.push(word);
        Self { words, text }
    }

    /// A change whose description is this place, followed by `predicate`.
    fn that(&self, kind: &[&str], predicate: &str) -> BreakingChange {
        self.change(kind, format!("{} {predicate}", self.text))
    }

    fn change(&self, kind: &[&str], description: String) -> BreakingChange {
        BreakingChange {
            place: self.words.clone(),
            kind: kind.iter().map(ToString::to_string).collect(),
            description,
        }
    }
}

/// What tells an object from the other objects of its union.
#[derive(Clone, Copy)]
enum Tag<'a> {
    /// A member with one possible value, as in a discriminated union of TypeScript.
    Constant(&'a str, &'a Value),
    /// The only member, as in a variant of WIT.
    OnlyMember(&'a str),
}

impl<'a> Tag<'a> {
    fn of(branch: &'a Schema) -> Option<Self> {
        let members = branch.properties.iter();
        let mut required = members.filter(|(name, _)| branch.requires(name));
        let constant = required.find_map(|(name, member)| match member.constants() {
            [value] => Some(Self::Constant(name, value)),
            _ => None,
        });
        constant.or(match branch.required.as_slice() {
            [name] if branch.properties.len() == 1 => Some(Self::OnlyMember(name)),
            _ => None,
        })
    }

    /// The name of the case.
    fn value(self) -> Value {
        match self {
            Self::Constant(_, value) => value.clone(),
            Self::OnlyMember(name) => name.into(),
        }
    }
}

/// Follows all parts of two types that do not fit.
struct Search<'a, 'c> {
    comparison: &'c mut Comparison<'a>,
    /// The pairs of branches whose parts are being searched. A recursive type meets its pair again.
    open: HashSet<Pair>,
    found: Vec<BreakingChange>,
}

impl<'a> Search<'a, '_> {
    fn is_abandoned(&self) -> bool {
        self.comparison.has_given_up || self.found.len() > LISTED_MAX
    }

    /// Adds the changes of two types that do not fit.
    fn types(&mut self, written: &'a Schema, read: &'a Schema, place: &Place) {
        self.comparison.has_given_up |= place.words.len() > DEPTH_MAX;
        let writers = written.branches(self.comparison.of_writer);
        let readers = read.branches(self.comparison.of_reader);
        let has_cases = has_several_objects(&writers) || has_several_objects(&readers);

        let mut is_retyped = false;
        let mut nested = Vec::new();
        for &writer in &writers {
            if self.is_abandoned() || self.comparison.branch_fits(writer, &readers) {
                continue;
            }
            if let Some(values) = finite_values(writer) {
                let unread: Vec<_> = values.iter().filter(|it| !is_read(&readers, it)).collect();
                if unread.len() > 1 && unread.len() == values.len() {
                    is_retyped = true;
                    continue;
                }
                for value in unread {
                    self.case(place, value, &value.to_string());
                }
                continue;
            }

            let tag = Tag::of(writer).filter(|_| has_cases);
            match (self.counterpart(writer, tag, &readers), tag) {
                (Some(reader), _) => {
                    is_retyped |= !covers(reader, writer);
                    let pair = (ptr::from_ref(writer), ptr::from_ref(reader));
                    if self.open.insert(pair) {
                        nested.push((writer, reader, tag));
                    }
                }
                (None, Some(tag)) => {
                    let value = tag.value();
                    self.case(place, &value, &format!("the case {value}"));
                }
                (None, None) => is_retyped = true,
            }
        }

        if is_retyped {
            let mut versions = [(written, &writers[..]), (read, &readers[..])];
            if !self.comparison.is_argument {
                versions.reverse();
            }
            self.found.push(retyped(place, versions));
        }
        for &(writer, reader, tag) in &nested {
            self.parts(writer, reader, &place.in_case(tag));
        }
        for (writer, reader, _) in nested {
            let pair = (ptr::from_ref(writer), ptr::from_ref(reader));
            self.open.remove(&pair);
        }
    }

    /// The array or object among `readers` that is most like `writer`.
    fn counterpart(
        &self,
        writer: &'a Schema,
        tag: Option<Tag<'_>>,
        readers: &[&'a Schema],
    ) -> Option<&'a Schema> {
        let has_tag = |reader: &Schema| match tag {
            None => true,
            Some(Tag::OnlyMember(name)) => reader.properties.contains_key(name),
            Some(Tag::Constant(name, value)) => (reader.properties.get(name))
                .is_some_and(|it| is_read(&it.branches(self.comparison.of_reader), value)),
        };
        let misfits = |reader: &&'a Schema| {
            let parts = self.comparison.parts(writer, reader).into_iter();
            parts.filter(|it| !matches!(it, Part::Types(..))).count()
        };
        let has_parts = matches!(writer.ty, Some(JsonType::Array | JsonType::Object));
        let candidates = readers.iter().copied();
        candidates
            .filter(|reader| has_parts && reader.ty == writer.ty && has_tag(reader))
            .min_by_key(misfits)
    }

    /// Adds the changes in the parts of two arrays or objects.
    fn parts(&mut self, writer: &'a Schema, reader: &'a Schema, place: &Place) {
        let member = |name| place.at(Step::Member(name));
        for part in self.comparison.parts(writer, reader) {
            if self.is_abandoned() {
                return;
            }
            let change = match part {
                Part::Types(step, written, read) => {
                    if !self.comparison.fits(written, read) {
                        self.types(written, read, &place.at(step));
                    }
                    continue;
                }
                Part::MissingMember(name) if self.comparison.is_argument => {
                    member(name).that(&["required"], "is now required")
                }
                Part::MissingMember(name) if writer.member(name).is_some() => {
                    member(name).that(&["optional"], "can now be absent")
                }
                Part::MissingMember(name) | Part::RejectedMember(name) => {
                    member(name).that(&["removed"], "is removed")
                }
                Part::RestrictedKeys => place.at(Step::Keys).that(&["type"], "changes its type"),
                Part::RejectedOthers => place.that(&["closed"], "no longer takes other members"),
            };
            self.found.push(change);
        }
    }

    /// Adds a case that the writer has and the reader lacks.
    fn case(&mut self, place: &Place, value: &Value, text: &str) {
        let (kind, verb) = if self.comparison.is_argument {
            ("removed", "can no longer be")
        } else {
            ("added", "can now be")
        };
        let change = place.that(&[kind, &word_for(value)], &format!("{verb} {text}"));
        self.found.push(change);
    }
}

fn has_several_objects(branches: &[&Schema]) -> bool {
    let is_object = |branch: &&&Schema| branch.ty == Some(JsonType::Object);
    branches.iter().filter(is_object).count() > 1
}

fn word_for(constant: &Value) -> String {
    let text = constant.as_str();
    text.map_or_else(|| constant.to_string(), str::to_owned)
}

/// The change of a type or of its constraints. `versions` has the old and the new type, each with
/// its branches.
fn retyped(place: &Place, versions: [(&Schema, &[&Schema]); 2]) -> BreakingChange {
    let path = &place.text;
    let declared = versions.map(|(schema, _)| schema.to_string());
    // A type can keep its name.
    let resolved = versions.map(|(_, branches)| {
        let mut texts: Vec<_> = branches.iter().map(ToString::to_string).collect();
        texts.dedup();
        texts.join(" | ")
    });
    if let Some([old, new]) = [&declared, &resolved].into_iter().find(|it| it[0] != it[1]) {
        return place.change(&["type", new], format!("{path}: {old} becomes {new}"));
    }

    let limits: Value = versions[1].1.iter().copied().map(constraints).collect();
    let digest = short_digest(&limits.to_string());
    let description = format!("{path}: the values of {} change", declared[0]);
    place.change(&["values", &digest], description)
}

/// The constraints of a branch that its text does not show.
fn constraints(branch: &Schema) -> Value {
    json!([
        branch.minimum,
        branch.maximum,
        branch.min_length,
        branch.max_length,
        branch.pattern,
        branch.min_items,
        branch.max_items,
        branch.unique_items,
    ])
}
