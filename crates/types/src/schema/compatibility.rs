//! Compares two versions of a method: does the new one break a caller of the old one?
//!
//! Callers write arguments by the old schema, and the method reads them by the new one. For results
//! and errors it is the other way round, and callers ignore members that they do not know. Where
//! the comparison cannot tell, as for two different patterns, it reports a change.

use std::collections::HashMap;
use std::ptr;

use serde_json::{Number, Value};

use super::keywords::{Definitions, JsonType, Schema};
use super::method::MethodSchema;
use crate::loose_names;

/// The nesting of types that is compared. It limits the stack.
const DEPTH_MAX: usize = 100;
/// The pairs of branches that one comparison looks at. The catalog compares while it applies an
/// entry.
const STEPS_MAX: usize = 200_000;

/// The error describes a change that breaks callers.
type Verdict = Result<(), String>;

impl MethodSchema {
    /// Describes each change by which `next` breaks callers of this method.
    pub fn breaking_changes(&self, next: &Self) -> Vec<String> {
        if self == next {
            return Vec::new();
        }
        if self.untyped != next.untyped {
            let change = "the code moves to or from a worker, whose types are unknown";
            return vec![change.to_owned()];
        }
        let mut changes = self.changed_params(next);

        let mut answers = Comparison::new(&next.definitions, &self.definitions, false);
        match (&self.result, &next.result) {
            (Some(old), Some(new)) => changes.extend(answers.types(new, old, "result").err()),
            (Some(_), None) => changes.push("the result is removed".to_owned()),
            (None, _) => {}
        }
        if let (Some(old), Some(new)) = (&self.error, &next.error) {
            changes.extend(answers.types(new, old, "error").err());
        }
        changes
    }

    /// Callers pass arguments by name or by position, so both must stay.
    fn changed_params(&self, next: &Self) -> Vec<String> {
        let mut arguments = Comparison::new(&self.definitions, &next.definitions, true);
        let mut changes = Vec::new();
        for (index, old) in self.params.iter().enumerate() {
            let name = &old.name;
            changes.extend(match next.params.get(index) {
                None => Some(format!("{name} is removed")),
                Some(new) if loose_names::compare(name, &new.name).is_ne() => {
                    Some(format!("{name} is replaced by {}", new.name))
                }
                Some(new) if new.required && !old.required => {
                    Some(format!("{name} is now required"))
                }
                Some(new) => arguments.types(&old.schema, &new.schema, name).err(),
            });
        }

        let added = next.params.iter().skip(self.params.len());
        let required = added.filter(|param| param.required);
        changes.extend(required.map(|param| format!("{} is now required", param.name)));
        changes
    }
}

/// Checks that a reader understands all values of a writer.
struct Comparison<'a> {
    of_writer: &'a Definitions,
    of_reader: &'a Definitions,
    is_argument: bool,
    /// The pairs that are being compared, or were found to fit, with the order in which they came.
    /// A recursive type meets its pair again.
    fitting: HashMap<(*const Schema, *const Schema), usize>,
    depth: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    fn new(of_writer: &'a Definitions, of_reader: &'a Definitions, is_argument: bool) -> Self {
        Self {
            of_writer,
            of_reader,
            is_argument,
            fitting: HashMap::new(),
            depth: 0,
            steps: 0,
        }
    }

    fn types(&mut self, written: &'a Schema, read: &'a Schema, path: &str) -> Verdict {
        let pair = (ptr::from_ref(written), ptr::from_ref(read));
        if self.fitting.contains_key(&pair) {
            return Ok(());
        }
        let order = self.fitting.len();
        if written.reference.is_some() || read.reference.is_some() {
            self.fitting.insert(pair, order);
        }

        self.depth += 1;
        let verdict = self.branches(written, read, path);
        self.depth -= 1;

        if verdict.is_err() && self.fitting.len() > order {
            // later pairs may have relied on this one
            self.fitting.retain(|_, other| *other < order);
        }
        verdict
    }

    /// Each branch of the writer needs one of the reader.
    fn branches(&mut self, written: &'a Schema, read: &'a Schema, path: &str) -> Verdict {
        let readers = read.branches(self.of_reader);
        if readers.iter().any(|reader| reader.is_any()) {
            return Ok(());
        }

        for writer in written.branches(self.of_writer) {
            if self.depth > DEPTH_MAX || self.steps > STEPS_MAX {
                return Err(format!("{path} is too complex to compare"));
            }
            if let Some(constants) = finite_values(writer) {
                self.constants(constants, &readers, path)?;
                continue;
            }

            self.steps += readers.len();
            let mut verdict = None;
            for reader in readers.iter().filter(|reader| covers(reader, writer)) {
                let attempt = self.parts(writer, reader, path);
                if attempt.is_ok() {
                    verdict = Some(attempt);
                    break;
                }
                verdict.get_or_insert(attempt);
            }
            verdict.unwrap_or_else(|| Err(self.changed(written, read, path)))?;
        }
        Ok(())
    }

    fn constants(&self, constants: &[Value], readers: &[&Schema], path: &str) -> Verdict {
        let is_read = |value: &Value| readers.iter().any(|reader| allows(reader, value));
        match constants.iter().find(|value| !is_read(value)) {
            None => Ok(()),
            Some(value) if self.is_argument => Err(format!("{path} can no longer be {value}")),
            Some(value) => Err(format!("{path} can now be {value}")),
        }
    }

    fn parts(&mut self, writer: &'a Schema, reader: &'a Schema, path: &str) -> Verdict {
        match writer.ty {
            Some(JsonType::Array) => self.items(writer, reader, path),
            Some(JsonType::Object) => self.members(writer, reader, path),
            _ => Ok(()),
        }
    }

    fn items(&mut self, writer: &'a Schema, reader: &'a Schema, path: &str) -> Verdict {
        let listed = writer.prefix_items.len().max(reader.prefix_items.len());
        // the index after the listed items stands for all others
        for index in (0..=listed).take(writer.max_items.unwrap_or(usize::MAX)) {
            let path = if index < listed {
                format!("{path}[{index}]")
            } else {
                format!("{path}[]")
            };
            self.types(writer.item(index), reader.item(index), &path)?;
        }
        Ok(())
    }

    fn members(&mut self, writer: &'a Schema, reader: &'a Schema, path: &str) -> Verdict {
        if let Some(name) = reader.required.iter().find(|name| !writer.requires(name)) {
            let change = match writer.member(name) {
                _ if self.is_argument => "is now required",
                Some(_) => "can now be absent",
                None => "is removed",
            };
            return Err(format!("{path}.{name} {change}"));
        }

        let only_read = reader
            .properties
            .keys()
            .filter(|name| !writer.properties.contains_key(*name));
        for name in writer.properties.keys().chain(only_read) {
            match (writer.member(name), reader.member(name)) {
                (Some(written), Some(read)) => {
                    self.types(written, read, &format!("{path}.{name}"))?;
                }
                (Some(_), None) if self.is_argument => {
                    return Err(format!("{path}.{name} is removed"));
                }
                _ => {}
            }
        }

        match (&writer.property_names, &reader.property_names) {
            (Some(written), Some(read)) => {
                self.types(written, read, &format!("a key of {path}"))?;
            }
            (None, Some(_)) => return Err(format!("the keys of {path} change their type")),
            (_, None) => {}
        }
        match (writer.other_members(), reader.other_members()) {
            (Some(written), Some(read)) => self.types(written, read, &format!("{path}[key]")),
            (Some(_), None) if self.is_argument => Err(self.changed(writer, reader, path)),
            _ => Ok(()),
        }
    }

    fn changed(&self, written: &Schema, read: &Schema, path: &str) -> String {
        let mut texts = [written, read].map(ToString::to_string);
        if !self.is_argument {
            texts.reverse();
        }
        match texts {
            [old, new] if old == new => format!("{path}: the values of {old} change"),
            [old, new] => format!("{path}: {old} becomes {new}"),
        }
    }
}

/// All values of a branch, if they can be listed.
fn finite_values(schema: &Schema) -> Option<&[Value]> {
    static NULL: [Value; 1] = [Value::Null];
    static BOOLEANS: [Value; 2] = [Value::Bool(true), Value::Bool(false)];
    match (schema.constants(), schema.ty) {
        ([], Some(JsonType::Null)) => Some(&NULL),
        ([], Some(JsonType::Boolean)) => Some(&BOOLEANS),
        ([], _) => None,
        (constants, _) => Some(constants),
    }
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
fn covers(reader: &Schema, writer: &Schema) -> bool {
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
