//! Checks JSON text against a schema, and removes the members that the schema does not declare.
//!
//! Validator libraries do not remove members, and work on trees whose numbers have only 64 bits.
//! The tests compare this code with one of them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::ptr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oprc_types::float::parse_float;
use oprc_types::limits::{KIB, MIB};
use oprc_types::schema::{Definitions, JsonType, Schema};
use regex::{Regex, RegexBuilder};
use serde_json::{Number, Value};

use super::json_number::{JsonNumber, ROUNDED_INTEGER, is_rounded_integer};
use super::json_outline::{DEPTH_MAX, Outline};
use super::json_text::{JsonString, ValueError, describe, excerpt};
use super::path::ValuePath;
use super::string_formats::check_format;
use super::time_limit;

/// The work that any validation may do. A recursive union whose branches look alike would
/// otherwise take exponential time.
const WORK_BASE: usize = MIB;
/// What each byte of the value adds to that.
const WORK_PER_BYTE: usize = 32;
/// What the visit of a value counts for, besides the bytes of a scalar.
const WORK_PER_VALUE: usize = 8;
/// The work between two checks of the [`time_limit`], which takes less than a millisecond.
const WORK_PER_TIME_CHECK: usize = 16 * KIB;
/// A number without an exponent and with no more characters is within the range of a double.
const DOUBLE_DIGITS: usize = 308;
/// The memory of a compiled `pattern`.
const PATTERN_BYTES_MAX: usize = 256 * KIB;
/// The different patterns of one method or state.
const PATTERNS_MAX: usize = 32;
/// Up to this many declared members, comparing a name with each is faster than hashing the name.
const COMPARED_PROPERTIES_MAX: usize = 16;

type Checked<T = ()> = Result<T, ValueError>;

/// The compiled form of each `pattern` in a schema.
pub(super) type Patterns = BTreeMap<String, Regex>;

/// Adds a pattern, unless it is there already.
///
/// # Errors
/// The reason why it cannot be compiled.
pub(super) fn compile_pattern(patterns: &mut Patterns, pattern: &str) -> Result<(), String> {
    if patterns.contains_key(pattern) {
        return Ok(());
    }
    if patterns.len() == PATTERNS_MAX {
        return Err(format!("it has more than {PATTERNS_MAX} patterns"));
    }
    let compiled = RegexBuilder::new(pattern)
        .size_limit(PATTERN_BYTES_MAX)
        .build();
    let compiled = compiled.map_err(|error| error.to_string())?;
    patterns.insert(pattern.to_owned(), compiled);
    Ok(())
}

/// The validation of one text. Each `json` is a value within it, without white space around it.
pub(super) struct Validation<'a> {
    definitions: &'a Definitions,
    patterns: &'a Patterns,
    outline: &'a Outline<'a>,
    /// The branches of each union so far, by its address.
    unions: BTreeMap<usize, Vec<&'a Schema>>,
    depth: usize,
    work_left: usize,
    /// `1.0` is no integer, as for the SDKs when they read a field.
    pub(super) needs_plain_integers: bool,
    /// Checks only JSON types, constants and required members. The SDKs enforce no more than that
    /// when a method stores a value, so undeclared members, bounds, patterns and formats pass.
    pub(super) is_lenient: bool,
    /// The guest will read each `number` that is no decimal as a float, which must not round an
    /// integer.
    pub(super) reads_floats: bool,
}

impl<'a> Validation<'a> {
    pub(super) fn new(
        definitions: &'a Definitions,
        patterns: &'a Patterns,
        outline: &'a Outline<'a>,
    ) -> Self {
        Self {
            definitions,
            patterns,
            outline,
            unions: BTreeMap::new(),
            depth: 0,
            work_left: WORK_BASE + WORK_PER_BYTE * outline.bytes(),
            needs_plain_integers: false,
            is_lenient: false,
            reads_floats: false,
        }
    }

    /// Checks that `json` has the type. The error has the path of the part that does not.
    pub(super) fn check(
        &mut self,
        json: &str,
        schema: &'a Schema,
        path: &ValuePath<'_>,
    ) -> Checked {
        if schema.reference.is_some() || !schema.any_of.is_empty() {
            return self.check_union(json, schema, path);
        }
        if !has_kind(json, schema) {
            return Err(mismatch(json, schema, path, ""));
        }
        let explained = |note: String| mismatch(json, schema, path, &format!(" ({note})"));
        match schema.ty {
            Some(JsonType::Integer)
                if self.needs_plain_integers && json.contains(['.', 'e', 'E']) =>
            {
                Err(explained("without a fraction or an exponent".to_owned()))
            }
            Some(JsonType::Integer | JsonType::Number | JsonType::String) if self.is_lenient => {
                Ok(())
            }
            // Tags add levels that the SDKs do not count.
            Some(JsonType::Array | JsonType::Object)
                if self.is_lenient && self.depth == DEPTH_MAX =>
            {
                Ok(())
            }
            Some(JsonType::Number)
                if self.reads_floats
                    && is_rounded_integer(json)
                    && schema.format.as_deref() != Some("decimal") =>
            {
                Err(explained(ROUNDED_INTEGER.to_owned()))
            }
            Some(JsonType::Integer | JsonType::Number) => {
                check_number(json, schema).map_err(explained)
            }
            Some(JsonType::String) => self.check_string(json, schema).map_err(explained),
            Some(JsonType::Array) => self.check_array(json, schema, path),
            Some(JsonType::Object) => self.check_object(json, schema, path),
            Some(JsonType::Null | JsonType::Boolean) | None => Ok(()),
        }
    }

    /// Appends `json` to `out` without undeclared members, at any depth. Other faults remain for
    /// [`Self::check`]. Of the fitting branches of a union, the one that keeps the most applies.
    pub(super) fn strip(
        &mut self,
        json: &str,
        schema: &'a Schema,
        path: &ValuePath<'_>,
        out: &mut String,
    ) -> Checked {
        if !json.starts_with(['[', '{']) {
            out.push_str(json);
            return Ok(());
        }
        let candidates = self.candidates(json, schema);
        if let [only] = candidates[..] {
            return self.strip_children(json, only, path, out);
        }

        let mut best = None;
        for branch in candidates {
            let mut stripped = String::new();
            self.strip_children(json, branch, path, &mut stripped)?;
            let fits = self.fits(&stripped, branch, path);
            best = best.max(Some((fits, stripped.len(), stripped)));
        }
        out.push_str(best.as_ref().map_or(json, |(.., stripped)| stripped));
        Ok(())
    }

    fn strip_children(
        &mut self,
        json: &str,
        schema: &'a Schema,
        path: &ValuePath<'_>,
        out: &mut String,
    ) -> Checked {
        if !matches!(schema.ty, Some(JsonType::Array | JsonType::Object)) {
            out.push_str(json);
            return Ok(());
        }

        out.push_str(&json[..1]);
        let mut kept = 0;
        self.children(json, path, |this, name, child| {
            let separator = if kept == 0 { "" } else { "," };
            if schema.ty == Some(JsonType::Array) {
                out.push_str(separator);
                this.strip(child, schema.item(kept), &path.index(kept), out)?;
                kept += 1;
            } else if let Some(member) = schema.member(name) {
                out.extend([separator, &Value::from(name).to_string(), ":"]);
                this.strip(child, member, &path.name(name), out)?;
                kept += 1;
            }
            Ok(())
        })?;
        out.push_str(&json[json.len() - 1..]);
        Ok(())
    }

    /// Returns whether another text has the type. That counts as work of this validation.
    fn fits(&mut self, text: &str, schema: &Schema, path: &ValuePath<'_>) -> bool {
        let outline = Outline::new(text);
        let mut other = Validation {
            depth: self.depth,
            work_left: self.work_left.saturating_sub(text.len()),
            ..Validation::new(self.definitions, self.patterns, &outline)
        };
        let fits = other.check(text, schema, path).is_ok();
        self.work_left = other.work_left;
        fits
    }

    fn check_union(&mut self, json: &str, schema: &'a Schema, path: &ValuePath<'_>) -> Checked {
        let definition = schema
            .referenced_name()
            .and_then(|name| self.definitions.get(name));
        if let Some(single) = definition.filter(|it| it.reference.is_none() && it.any_of.is_empty())
        {
            return self.check(json, single, path);
        }

        let mut first_error = None;
        for branch in self.candidates(json, schema) {
            match self.check(json, branch, path) {
                Ok(()) => return Ok(()),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        // the name of a type would not say what is allowed
        Err(first_error.unwrap_or_else(|| mismatch(json, definition.unwrap_or(schema), path, "")))
    }

    /// The branches that `json` can be meant as, by its kind and its tags. Those for which it lacks
    /// the fewest members come first, so that an error is about the likeliest one.
    fn candidates(&mut self, json: &str, schema: &'a Schema) -> Vec<&'a Schema> {
        let all = self.unions.entry(ptr::from_ref(schema).addr());
        let all = all.or_insert_with(|| schema.branches(self.definitions));
        let mut branches = all.clone();
        branches.retain(|branch| has_kind(json, branch));
        if branches.len() < 2 || !json.starts_with('{') {
            return branches;
        }

        let members: BTreeMap<_, _> = (self.outline.children(json))
            .filter_map(|(name, value)| Some((string(name)?, value)))
            .collect();
        branches.retain(|branch| {
            let mut tags = branch
                .properties
                .iter()
                .filter(|(_, part)| part.constants().len() == 1);
            tags.all(|(name, tag)| {
                members
                    .get(name.as_str())
                    .is_none_or(|value| has_kind(value, tag))
            })
        });
        branches.sort_by_cached_key(|branch| {
            branch
                .required
                .iter()
                .filter(|name| !members.contains_key(name.as_str()))
                .count()
        });
        branches
    }

    /// The error says what the string lacks.
    fn check_string(&self, json: &str, schema: &Schema) -> Result<(), String> {
        let has_length = schema.min_length.is_some() || schema.max_length.is_some();
        if !has_length && !schema.is_bytes() && schema.format.is_none() && schema.pattern.is_none()
        {
            return Ok(());
        }

        let text = string(json).ok_or("without lone surrogates")?;
        check_count(
            text.chars().count(),
            schema.min_length,
            schema.max_length,
            "characters",
        )?;
        if schema.is_bytes() && STANDARD.decode(&*text).is_err() {
            return Err("as base64 text".to_owned());
        }
        if let Some(format) = &schema.format {
            check_format(format, &text).map_err(|example| format!("such as {example}"))?;
        }
        match &schema.pattern {
            Some(pattern) if !self.patterns[pattern].is_match(&text) => {
                Err(format!("matching {pattern}"))
            }
            _ => Ok(()),
        }
    }

    fn check_array(&mut self, json: &str, schema: &'a Schema, path: &ValuePath<'_>) -> Checked {
        let mut count = 0;
        let mut distinct = BTreeSet::new();
        self.children(json, path, |this, _, item| {
            let path = path.index(count);
            this.check(item, schema.item(count), &path)?;
            if schema.unique_items && !distinct.insert(this.canonical(item, &path)?) {
                return Err(ValueError(format!("{path}: duplicate item")));
            }
            count += 1;
            Ok(())
        })?;
        if self.is_lenient && schema.prefix_items.is_empty() {
            return Ok(());
        }
        check_count(count, schema.min_items, schema.max_items, "items")
            .map_err(|expected| ValueError(format!("{path}: expected {expected}, found {count}")))
    }

    fn check_object(&mut self, json: &str, schema: &'a Schema, path: &ValuePath<'_>) -> Checked {
        let mut has_declared = vec![false; schema.properties.len()];
        let mut others = BTreeSet::new();
        let mut expected = 0;
        self.children(json, path, |this, name, value| {
            let (member, is_new) = match property_index(schema, name, &mut expected) {
                Some(index) => (
                    Some(&schema.properties[index]),
                    !replace(&mut has_declared[index], true),
                ),
                None => (schema.other_members(), others.insert(name.to_owned())),
            };
            let Some(member) = member.or(this.is_lenient.then_some(Schema::any())) else {
                let name = excerpt(name);
                return Err(ValueError(format!(
                    "{path}.{name}: unknown member of {schema}"
                )));
            };
            let path = path.name(name);
            if !is_new {
                return Err(ValueError(format!("{path}: duplicate member")));
            }
            if let Some(key) = &schema.property_names {
                // A name is a string, so it needs no place in the outline.
                this.check(&Value::from(name).to_string(), key, &path)?;
            }
            this.check(value, member, &path)
        })?;

        let mut expected = 0;
        let is_missing = |name: &&String| match property_index(schema, name, &mut expected) {
            Some(index) => !has_declared[index],
            None => !others.contains(*name),
        };
        let Some(missing) = schema.required.iter().find(is_missing) else {
            return Ok(());
        };
        let expected = schema.member(missing).unwrap_or(Schema::any());
        Err(ValueError(format!(
            "{path}.{missing}: missing, expected {expected}"
        )))
    }

    /// A text that equal values have in common.
    fn canonical(&mut self, json: &str, path: &ValuePath<'_>) -> Checked<String> {
        if !json.starts_with(['[', '{']) {
            let number = JsonNumber::parse(json).map(|number| number.to_string());
            let scalar = number.or_else(|| string(json).map(|text| format!("{text:?}")));
            return Ok(scalar.unwrap_or_else(|| json.to_owned()));
        }
        let mut parts = Vec::new();
        self.children(json, path, |this, name, child| {
            parts.push(format!("{name:?}:{}", this.canonical(child, path)?));
            Ok(())
        })?;
        if json.starts_with('{') {
            parts.sort();
        }
        Ok(enclosed(json, &parts))
    }

    /// Calls `visit` with the name and the value of each child, within the limits of depth and
    /// work. The items of an array have an empty name.
    fn children(
        &mut self,
        json: &str,
        path: &ValuePath<'_>,
        mut visit: impl FnMut(&mut Self, &str, &str) -> Checked,
    ) -> Checked {
        let too_deep = || ValueError(format!("{path}: nested too deeply"));
        if self.depth == DEPTH_MAX {
            return Err(too_deep());
        }

        self.depth += 1;
        let visited = self.outline.children(json).try_for_each(|(name, child)| {
            let is_scalar = !child.starts_with(['[', '{']);
            let work = WORK_PER_VALUE + name.len() + if is_scalar { child.len() } else { 0 };
            self.spend(work);
            if self.work_left == 0 {
                return Err(too_deep());
            }
            match string(name) {
                Some(name) => visit(self, &name, child),
                None if name.is_empty() => visit(self, "", child),
                None if self.is_lenient => Ok(()),
                None => Err(ValueError(format!("{path}: a name has a lone surrogate"))),
            }
        });
        self.depth -= 1;
        visited
    }

    /// Subtracts `work` from `work_left`, which becomes zero at the [`time_limit`].
    fn spend(&mut self, work: usize) {
        let is_check_due = self.work_left % WORK_PER_TIME_CHECK < work;
        self.work_left = if is_check_due && time_limit::is_over() {
            0
        } else {
            self.work_left.saturating_sub(work)
        };
    }
}

/// The index of a declared member. Members mostly come in the order of their declaration, so the
/// `expected` one is tried first, which saves a hash.
fn property_index(schema: &Schema, name: &str, expected: &mut usize) -> Option<usize> {
    let index = match schema.properties.get_index(*expected) {
        Some((declared, _)) if declared == name => *expected,
        _ if schema.properties.len() <= COMPARED_PROPERTIES_MAX => {
            let mut names = schema.properties.keys();
            names.position(|declared| declared == name)?
        }
        _ => schema.properties.get_index_of(name)?,
    };
    *expected = index + 1;
    Some(index)
}

/// Whether `json` has the `type` of a schema, and is one of its constants if it has any.
fn has_kind(json: &str, schema: &Schema) -> bool {
    let has_type = match schema.ty {
        None => true,
        Some(JsonType::Null) => json == "null",
        Some(JsonType::Boolean) => json == "true" || json == "false",
        Some(JsonType::Integer) => {
            json.parse::<i128>().is_ok()
                || JsonNumber::parse(json).is_some_and(|number| number.is_integer())
        }
        Some(JsonType::Number) => {
            json.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        }
        Some(JsonType::String) => json.starts_with('"'),
        Some(JsonType::Array) => json.starts_with('['),
        Some(JsonType::Object) => json.starts_with('{'),
    };
    has_type && (schema.constants().is_empty() || is_one_of(json, schema.constants()))
}

fn is_one_of(json: &str, constants: &[Value]) -> bool {
    let text = string(json);
    let number = JsonNumber::parse(json);
    constants.iter().any(|constant| match constant {
        Value::String(constant) => text.as_deref() == Some(constant.as_str()),
        Value::Number(constant) => {
            number.as_ref().and_then(|number| number.compare(constant)) == Some(Ordering::Equal)
        }
        Value::Bool(constant) => json.parse() == Ok(*constant),
        _ => json == "null",
    })
}

/// The error names the bound that the number exceeds.
fn check_number(json: &str, schema: &Schema) -> Result<(), String> {
    // An integer can have any number of digits, but an exponent must not stand for millions.
    let is_long_double = schema.ty == Some(JsonType::Number) && json.len() > DOUBLE_DIGITS;
    let may_overflow = is_long_double || json.contains(['e', 'E']);
    if may_overflow && !parse_float(json).is_some_and(f64::is_finite) {
        return Err("within the range of a double".to_owned());
    }
    let compare = |bound: &Number| match json.parse::<i128>().ok().zip(bound.as_i128()) {
        Some((integer, bound)) => Some(integer.cmp(&bound)),
        None => JsonNumber::parse(json)?.compare(bound),
    };
    match (&schema.minimum, &schema.maximum) {
        (Some(minimum), _) if compare(minimum).is_none_or(Ordering::is_lt) => {
            Err(format!("at least {minimum}"))
        }
        (_, Some(maximum)) if compare(maximum).is_none_or(Ordering::is_gt) => {
            Err(format!("at most {maximum}"))
        }
        _ => Ok(()),
    }
}

fn check_count(
    count: usize,
    minimum: Option<usize>,
    maximum: Option<usize>,
    unit: &str,
) -> Result<(), String> {
    match (minimum, maximum) {
        (Some(minimum), _) if count < minimum => Err(format!("at least {minimum} {unit}")),
        (_, Some(maximum)) if count > maximum => Err(format!("at most {maximum} {unit}")),
        _ => Ok(()),
    }
}

fn string(json: &str) -> Option<Cow<'_, str>> {
    let content = json.strip_prefix('"')?.strip_suffix('"')?;
    if !content.contains('\\') {
        return Some(content.into());
    }
    serde_json::from_str(json).ok().map(|JsonString(text)| text)
}

/// Lists `parts` between the brackets or braces that `json` has.
fn enclosed(json: &str, parts: &[String]) -> String {
    [&json[..1], &parts.join(","), &json[json.len() - 1..]].concat()
}

/// An error such as `patch.name: expected string, found null`. `note` follows the type.
fn mismatch(json: &str, schema: &Schema, path: &ValuePath<'_>, note: &str) -> ValueError {
    let found = describe(json);
    ValueError(format!("{path}: expected {schema}{note}, found {found}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The work for 10,000 numbers inside `depth` arrays of a recursive type.
    fn work(depth: usize) -> usize {
        let json = r##"{"anyOf": [{"type": "number"}, {"type": "array", "items": {"$ref": "#/$defs/Json"}}]}"##;
        let definitions =
            Definitions::from([("Json".to_owned(), serde_json::from_str(json).unwrap())]);
        let text = [
            "[".repeat(depth),
            "0,".repeat(9_999),
            "0".to_owned(),
            "]".repeat(depth),
        ]
        .concat();

        let outline = Outline::new(&text);
        let patterns = Patterns::new();
        let schema = Schema::named("Json");
        let mut validation = Validation::new(&definitions, &patterns, &outline);
        let before = validation.work_left;
        validation
            .check(&text, &schema, &ValuePath::root("value"))
            .unwrap();
        before - validation.work_left
    }

    #[test]
    fn validation_ends_at_its_time_limit() {
        let text = format!("[{}0]", "0,".repeat(99_999));
        let (definitions, patterns) = (Definitions::new(), Patterns::new());
        let outline = Outline::new(&text);
        let visit_items = || {
            let mut validation = Validation::new(&definitions, &patterns, &outline);
            let path = ValuePath::root("value");
            let mut visited = 0;
            let checked = validation.children(&text, &path, |_, _, _| {
                visited += 1;
                Ok(())
            });
            (checked.is_ok(), visited)
        };

        let (is_ok, visited) = time_limit::validate_within(Duration::ZERO, visit_items);
        assert!(!is_ok && visited <= WORK_PER_TIME_CHECK / WORK_PER_VALUE);
        assert_eq!(visit_items(), (true, 100_000), "the limit has ended");
        let in_time = time_limit::validate_within(Duration::from_mins(1), visit_items);
        assert_eq!(in_time, (true, 100_000));
    }

    #[test]
    fn work_does_not_grow_with_the_depth_of_the_values() {
        assert_eq!(work(120) - work(1), 119 * WORK_PER_VALUE);
    }
}
