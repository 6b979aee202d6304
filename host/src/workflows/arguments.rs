//! The digest by which a replay recognises the arguments of a step.
//!
//! Journals store it, so it must never change. It depends on the JSON value and not on its text,
//! because a guest's hash map can have another order in a replay, and a rebuilt guest can print
//! numbers and escapes in another way. It is the SHA-256 of this canonical form:
//!
//! | value | bytes |
//! | --- | --- |
//! | array | `[`, the items, `]` |
//! | object | `{`, name and value of each member, ordered by the bytes of the name, `}` |
//! | string | `s`, the length, the UTF-8 |
//! | `null`, `true`, `false`, an integer from 2^53 in magnitude | `w`, the length, the text |
//! | another number | `n`, the nearest `f64` |
//!
//! Lengths have 64 bits, and all numbers are little-endian. A payload that is not JSON, is nested
//! too deeply or has half a surrogate pair is hashed as it is.

use std::collections::BTreeMap;

use oprc_types::float::parse_float;
use serde::de::IgnoredAny;
use sha2::{Digest as _, Sha256};

/// Levels of arrays and objects.
const DEPTH_MAX: usize = 128;
/// From 2^53 on, several integers have the same nearest `f64`.
const EXACT_INTEGERS_END: f64 = 9_007_199_254_740_992.0;
/// What can stand between two values, or between a name and its value.
const SEPARATORS: [char; 6] = [',', ':', ' ', '\t', '\n', '\r'];

/// Returns the first 64 bits of the hash.
pub(super) fn digest(payload: &[u8]) -> u64 {
    hash(canonical_form(payload).as_deref().unwrap_or(payload))
}

/// For arguments by name, returns the [`digest`] of an array with the same values in the order of
/// the text. Returns `None` for any other payload.
pub(super) fn positional_digest(payload: &[u8]) -> Option<u64> {
    let members = valid_json(payload)?.strip_prefix('{')?;
    let mut rest = members.trim_start_matches(SEPARATORS);
    let mut form = vec![b'['];
    while !rest.starts_with('}') {
        let after_name = write_value(rest, 0, &mut Vec::new())?;
        rest = write_value(after_name, DEPTH_MAX - 1, &mut form)?;
    }
    form.push(b']');
    Some(hash(&form))
}

fn hash(bytes: &[u8]) -> u64 {
    let hash = Sha256::digest(bytes);
    u64::from_le_bytes(std::array::from_fn(|at| hash[at]))
}

/// Returns the text from its first token on, if the payload is JSON.
fn valid_json(payload: &[u8]) -> Option<&str> {
    let json = str::from_utf8(payload).ok()?;
    serde_json::from_str::<IgnoredAny>(json).ok()?;
    Some(json.trim_start_matches(SEPARATORS))
}

fn canonical_form(payload: &[u8]) -> Option<Vec<u8>> {
    let mut form = Vec::with_capacity(payload.len());
    write_value(valid_json(payload)?, DEPTH_MAX, &mut form)?;
    Some(form)
}

/// Appends the form of the valid value at the start of `json`. Returns the text from the next value
/// or closing bracket on.
fn write_value<'a>(json: &'a str, levels: usize, form: &mut Vec<u8>) -> Option<&'a str> {
    let rest = if let Some(items) = json.strip_prefix('[') {
        write_array(items, levels.checked_sub(1)?, form)?
    } else if let Some(members) = json.strip_prefix('{') {
        write_object(members, levels.checked_sub(1)?, form)?
    } else if json.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(json).into_iter::<String>();
        write_text(b's', &strings.next()?.ok()?, form);
        &json[strings.byte_offset()..]
    } else {
        let end = json.find(|c| c == ']' || c == '}' || SEPARATORS.contains(&c));
        let (word, rest) = json.split_at(end.unwrap_or(json.len()));
        write_word(word, form);
        rest
    };
    Some(rest.trim_start_matches(SEPARATORS))
}

fn write_array<'a>(items: &'a str, levels: usize, form: &mut Vec<u8>) -> Option<&'a str> {
    let mut rest = items.trim_start_matches(SEPARATORS);
    form.push(b'[');
    while !rest.starts_with(']') {
        rest = write_value(rest, levels, form)?;
    }
    form.push(b']');
    Some(&rest[1..])
}

fn write_object<'a>(members: &'a str, levels: usize, form: &mut Vec<u8>) -> Option<&'a str> {
    let mut rest = members.trim_start_matches(SEPARATORS);
    let mut sorted = BTreeMap::new();
    while !rest.starts_with('}') {
        let mut name = Vec::new();
        let mut value = Vec::new();
        rest = write_value(rest, levels, &mut name)?;
        rest = write_value(rest, levels, &mut value)?;
        sorted.insert(name, value);
    }

    form.push(b'{');
    for (name, value) in sorted {
        form.extend(name);
        form.extend(value);
    }
    form.push(b'}');
    Some(&rest[1..])
}

/// Appends a number, `null`, `true` or `false`.
fn write_word(word: &str, form: &mut Vec<u8>) {
    let has_own_digits =
        |number: &f64| number.abs() >= EXACT_INTEGERS_END && !word.contains(['.', 'e', 'E']);
    match parse_float::<f64>(word).filter(|number| !has_own_digits(number)) {
        Some(number) => {
            form.push(b'n');
            form.extend(number.to_le_bytes());
        }
        None => write_text(b'w', word, form),
    }
}

fn write_text(kind: u8, text: &str, form: &mut Vec<u8>) {
    form.push(kind);
    form.extend((text.len() as u64).to_le_bytes());
    form.extend(text.as_bytes());
}

#[cfg(test)]
#[path = "arguments_tests.rs"]
mod tests;
