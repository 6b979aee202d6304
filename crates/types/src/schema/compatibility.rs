//! Decides whether the reader of a type understands all values of its writer.
//!
//! Callers write arguments by the old schema, and the method reads them by the new one. For results
//! and errors it is the other way round, and callers ignore members that they do not know. Where
//! the comparison cannot tell, as for two different patterns, the types do not fit.

use std::collections::HashMap;
use std::ptr;

use serde_json::{Number, Value};

use super::keywords::{Definitions, JsonType, Schema};

/// The nesting of types that is compared. It limits the stack.
pub(super) const DEPTH_MAX: usize = 100;
/// The pairs of branches that one comparison looks at. The catalog's leader decides no other
/// command while it compares.
const STEPS_MAX: usize = 200_000;

/// The identities of a written and a read type.
pub(super) type Pair = (*const Schema, *const Schema);

/// The way from an array or object to one of its parts.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    Member(&'a str),
    Item(usize),
    /// The items after those that are listed.
    OtherItems,
    /// The keys of a map.
    Keys,
    /// The values of a map.
    Values,
}

/// One condition for the fit of two arrays or two objects. Only `Types` can be met.
pub(super) enum Part<'a> {
    /// The written type of a part must fit the read type.
    Types(Step<'a>, &'a Schema, &'a Schema),
    /// The reader requires a member that the writer can omit.
    MissingMember(&'a str),
    /// The method rejects a member that callers can write.
    RejectedMember(&'a str),
    /// Only the reader restricts the keys of a map.
    RestrictedKeys,
    /// The method rejects the undeclared members that callers can write.
    RejectedOthers,
}

/// Checks that a reader understands all values of a writer.
pub(super) struct Comparison<'a> {
    pub(super) of_writer: &'a Definitions,
    pub(super) of_reader: &'a Definitions,
    pub(super) is_argument: bool,
    /// Types were found not to fit only because the comparison has reached a limit.
    pub(super) has_given_up: bool,
    /// The pairs that are being compared, or were found to fit, with the order in which they came.
    /// A recursive type meets its pair again.
    fitting: HashMap<Pair, usize>,
    depth: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(
        of_writer: &'a Definitions,
        of_reader: &'a Definitions,
        is_argument: bool,
    ) -> Self {
        Self {
            of_writer,
            of_reader,
            is_argument,
            has_given_up: false,
            fitting: HashMap::new(),
            depth: 0,
            steps: 0,
        }
    }

    /// Whether each branch of `written` fits a branch of `read`.
    pub(super) fn fits(&mut self, written: &'a Schema, read: &'a Schema) -> bool {
        let pair = (ptr::from_ref(written), ptr::from_ref(read));
        if self.fitting.contains_key(&pair) {
            return true;
        }
        let order = self.fitting.len();
        // A branch of a union can be a reference too.
        let may_recur = |schema: &Schema| schema.reference.is_some() || !schema.any_of.is_empty();
        if may_recur(written) || may_recur(read) {
            self.fitting.insert(pair, order);
        }

        let readers = read.branches(self.of_reader);
        let mut writers = written.branches(self.of_writer).into_iter();
        self.depth += 1;
        let fits = readers.iter().any(|reader| reader.is_any())
            || writers.all(|writer| self.branch_fits(writer, &readers));
        self.depth -= 1;

        if !fits && self.fitting.len() > order {
            // later pairs may have relied on this one
            self.fitting.retain(|_, other| *other < order);
        }
        fits
    }

    /// Whether the branch `writer` fits one of the branches `readers`.
    pub(super) fn branch_fits(&mut self, writer: &'a Schema, readers: &[&'a Schema]) -> bool {
        if self.depth > DEPTH_MAX || self.steps > STEPS_MAX {
            self.has_given_up = true;
            return false;
        }
        if let Some(constants) = finite_values(writer) {
            return constants.iter().all(|value| is_read(readers, value));
        }

        self.steps += readers.len();
        let mut candidates = readers.iter().filter(|reader| covers(reader, writer));
        candidates.any(|reader| {
            let mut parts = self.parts(writer, reader).into_iter();
            parts.all(|part| match part {
                Part::Types(_, written, read) => self.fits(written, read),
                _ => false,
            })
        })
    }

    /// The conditions for the fit of two branches of the same JSON type.
    pub(super) fn parts(&self, writer: &'a Schema, reader: &'a Schema) -> Vec<Part<'a>> {
        match writer.ty {
            Some(JsonType::Array) => items(writer, reader),
            Some(JsonType::Object) => self.members(writer, reader),
            _ => Vec::new(),
        }
    }

    fn members(&self, writer: &'a Schema, reader: &'a Schema) -> Vec<Part<'a>> {
        let missing = reader.required.iter().filter(|name| !writer.requires(name));
        let mut parts: Vec<_> = missing.map(|name| Part::MissingMember(name)).collect();

        let only_read = reader
            .properties
            .keys()
            .filter(|name| !writer.properties.contains_key(*name));
        for name in writer.properties.keys().chain(only_read) {
            parts.extend(match (writer.member(name), reader.member(name)) {
                (Some(written), Some(read)) => Some(Part::Types(Step::Member(name), written, read)),
                (Some(_), None) if self.is_argument => Some(Part::RejectedMember(name)),
                _ => None,
            });
        }

        parts.extend(match (&writer.property_names, &reader.property_names) {
            (Some(written), Some(read)) => Some(Part::Types(Step::Keys, written, read)),
            (None, Some(_)) => Some(Part::RestrictedKeys),
            (_, None) => None,
        });
        parts.extend(match (writer.other_members(), reader.other_members()) {
            (Some(written), Some(read)) => Some(Part::Types(Step::Values, written, read)),
            (Some(_), None) if self.is_argument => Some(Part::RejectedOthers),
            _ => None,
        });
        parts
    }
}

fn items<'a>(writer: &'a Schema, reader: &'a Schema) -> Vec<Part<'a>> {
    let listed = writer.prefix_items.len().max(reader.prefix_items.len());
    // the index after the listed items stands for all others
    let indexes = (0..=listed).take(writer.max_items.unwrap_or(usize::MAX));
    let part = |index| {
        let step = if index < listed {
            Step::Item(index)
        } else {
            Step::OtherItems
        };
        Part::Types(step, writer.item(index), reader.item(index))
    };
    indexes.map(part).collect()
}

/// All values of a branch, if they can be listed.
pub(super) fn finite_values(schema: &Schema) -> Option<&[Value]> {
    static NULL: [Value; 1] = [Value::Null];
    static BOOLEANS: [Value; 2] = [Value::Bool(true), Value::Bool(false)];
    match (schema.constants(), schema.ty) {
        ([], Some(JsonType::Null)) => Some(&NULL),
        ([], Some(JsonType::Boolean)) => Some(&BOOLEANS),
        ([], _) => None,
        (constants, _) => Some(constants),
    }
}

/// Whether one of the branches `readers` allows a constant.
pub(super) fn is_read(readers: &[&Schema], constant: &Value) -> bool {
    readers.iter().any(|reader| allows(reader, constant))
}

fn allows(reader: &Schema, constant: &Value) -> bool {
    if let Some(values) = finite_values(reader) {
        return values.contains(constant);
    }
    let narrowest = match constant {
        Value::String(text) => Schema {
            min_length: Some(text.chars().count()),
            max_length: Some(text.chars().count()),
            ..Schema::of(JsonType::String)
        },
        Value::Number(number) => Schema {
            minimum: Some(number.clone()),
            maximum: Some(number.clone()),
            ..Schema::of(if number.is_f64() {
                JsonType::Number
            } else {
                JsonType::Integer
            })
        },
        _ => return false,
    };
    covers(reader, &narrowest)
}

/// Whether `reader` can be the branch for the values of `writer`, without comparing their parts.
pub(super) fn covers(reader: &Schema, writer: &Schema) -> bool {
    let is_widened = writer.ty == Some(JsonType::Integer) && reader.ty == Some(JsonType::Number);
    if !reader.constants().is_empty() || (reader.ty != writer.ty && !is_widened) {
        return false;
    }

    let unbounded = |maximum: Option<usize>| maximum.unwrap_or(usize::MAX);
    match writer.ty {
        Some(JsonType::String) => {
            reader.is_bytes() == writer.is_bytes()
                && (reader.format.is_none() || reader.format == writer.format)
                && (reader.pattern.is_none() || reader.pattern == writer.pattern)
                && reader.min_length.unwrap_or(0) <= writer.min_length.unwrap_or(0)
                && unbounded(reader.max_length) >= unbounded(writer.max_length)
        }
        Some(JsonType::Array) => {
            (writer.unique_items || !reader.unique_items)
                && reader.min_items.unwrap_or(0) <= writer.min_items.unwrap_or(0)
                && unbounded(reader.max_items) >= unbounded(writer.max_items)
        }
        Some(JsonType::Object) => true,
        _ => covers_range(reader, writer),
    }
}

fn covers_range(reader: &Schema, writer: &Schema) -> bool {
    let is_ordered = |low: Option<&Number>, high: Option<&Number>| {
        low.zip(high)
            .is_some_and(|(low, high)| match low.as_i128().zip(high.as_i128()) {
                Some((low, high)) => low <= high,
                None => low.as_f64() <= high.as_f64(),
            })
    };
    (reader.minimum.is_none() || is_ordered(reader.minimum.as_ref(), writer.minimum.as_ref()))
        && (reader.maximum.is_none()
            || is_ordered(writer.maximum.as_ref(), reader.maximum.as_ref()))
}
