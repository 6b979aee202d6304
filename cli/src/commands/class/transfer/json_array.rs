//! Splits a JSON array into its elements, and holds only one of them in memory. It also splits a
//! sequence of indented objects, as `jq` prints them.

use std::io::{self, BufRead, Read as _};

use serde::Deserialize as _;
use serde_json::value::RawValue;
use serde_json::{Deserializer, Value};

use super::line::{LINE_BYTES_MAX, Values};
use super::read_error::unreadable;
use crate::failure::{Failure, Result};

/// What comes next in the input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Start,
    /// An element, or the end of an empty array.
    FirstElement,
    /// A comma, or the end of the array.
    AfterElement,
    /// An object or the end of the input, because there is no array.
    InSequence,
    AfterArray,
}

/// The elements of an array.
pub(super) struct Elements<R> {
    reader: R,
    position: Position,
    /// Counted from 1.
    line: u64,
}

impl<R: BufRead> Elements<R> {
    pub(super) fn new(reader: R) -> Self {
        Self {
            reader,
            position: Position::Start,
            line: 1,
        }
    }

    /// Returns the number of the next element's first line, and the element as a line of an export.
    ///
    /// # Errors
    /// The input cannot be read, or is not JSON. The following elements cannot be found then.
    pub(super) fn next_element(&mut self) -> Result<Option<(u64, String)>> {
        loop {
            match (self.position, self.peek().map_err(unreadable)?) {
                (Position::Start, Some(b'[')) | (Position::AfterElement, Some(b',')) => {
                    self.position = Position::FirstElement;
                }
                (Position::Start, _) => {
                    self.position = Position::InSequence;
                    continue;
                }
                (Position::FirstElement | Position::AfterElement, Some(b']')) => {
                    self.position = Position::AfterArray;
                }
                (Position::InSequence | Position::AfterArray, None) => return Ok(None),
                (Position::FirstElement, Some(b'{')) => {
                    self.position = Position::AfterElement;
                    return self.read_object().map(Some);
                }
                (Position::InSequence, Some(b'{')) => return self.read_object().map(Some),
                (_, None) => return Err(self.invalid("the array has no end")),
                (Position::AfterElement, _) => return Err(self.invalid("expected a comma or ]")),
                (Position::AfterArray, _) => return Err(self.invalid("text follows the array")),
                _ => return Err(self.invalid("expected an object")),
            }
            self.reader.consume(1);
        }
    }

    /// Skips white space, and returns the next byte without consuming it.
    fn peek(&mut self) -> io::Result<Option<u8>> {
        loop {
            let next = self.reader.fill_buf()?.first().copied();
            if !next.is_some_and(|byte| byte.is_ascii_whitespace()) {
                return Ok(next);
            }
            self.line += u64::from(next == Some(b'\n'));
            self.reader.consume(1);
        }
    }

    /// The parser reads nothing beyond the closing brace of an object.
    fn read_object(&mut self) -> Result<(u64, String)> {
        let mut limited = self.reader.by_ref().take(LINE_BYTES_MAX as u64);
        let parsed = Box::<RawValue>::deserialize(&mut Deserializer::from_reader(&mut limited));
        let is_too_large = limited.limit() == 0;
        let json = match parsed {
            Ok(json) => json,
            Err(error) if error.is_io() => return Err(unreadable(error.into())),
            Err(_) if is_too_large => {
                return Err(
                    self.invalid(&format!("an object has more than {LINE_BYTES_MAX} bytes"))
                );
            }
            Err(error) => {
                // The parser counts lines from the start of the object.
                self.line += (error.line() as u64).saturating_sub(1);
                let text = error.to_string();
                return Err(self.invalid(text.split(" at line ").next().unwrap_or_default()));
            }
        };
        let line = self.line;
        self.line += json.get().matches('\n').count() as u64;
        let text = compact(json.get());
        Ok((line, nested(&text).unwrap_or(text)))
    }

    fn invalid(&self, reason: &str) -> Failure {
        Failure::Unsuccessful(
            format!("line {}: {reason}", self.line),
            "an import takes a JSON array of objects, JSON Lines or a table; correct the file",
        )
    }
}

/// Removes the white space between the tokens of a JSON text. Numbers keep their digits.
pub(super) fn compact(json: &str) -> String {
    let mut is_in_string = false;
    let mut is_escaped = false;
    let is_kept = |character: &char| {
        if is_in_string {
            is_in_string = is_escaped || *character != '"';
            is_escaped = !is_escaped && *character == '\\';
            return true;
        }
        is_in_string = *character == '"';
        !character.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

/// Converts an object that has its fields beside its `id`, as other tools write it. `None` for an
/// object with a member of an export's line.
fn nested(json: &str) -> Option<String> {
    let mut fields: Values = serde_json::from_str(json).ok()?;
    let members = ["fields", "collections", "state_version"];
    if members.iter().any(|member| fields.contains_key(*member)) {
        return None;
    }
    let id = fields.remove("id")?;
    let id = match id.get() {
        digits if digits.bytes().all(|it| it.is_ascii_digit()) => Value::from(digits).to_string(),
        other => other.to_owned(),
    };
    let fields = serde_json::to_string(&fields).ok()?;
    Some(format!(r#"{{"id":{id},"fields":{fields}}}"#))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each element with its line, and the failure that ends them.
    fn elements(text: &str) -> Vec<String> {
        let mut elements = Elements::new(text.as_bytes());
        let mut found = Vec::new();
        loop {
            match elements.next_element() {
                Ok(Some((line, json))) => found.push(format!("{line} {json}")),
                Ok(None) => return found,
                Err(failure) => return [found, vec![failure.to_string()]].concat(),
            }
        }
    }

    #[test]
    fn indented_elements_become_lines_with_all_their_digits() {
        let one = "{\r\n \"id\": \"a \\\" b\",\r\n \"fields\": { \"n\": [ 9.00 ] }\r\n}";
        let flat = r#"{ "id": 7, "n": 123456789012345678901 }"#;
        let expected = [
            r#"2 {"id":"a \" b","fields":{"n":[9.00]}}"#,
            r#"6 {"id":"7","fields":{"n":123456789012345678901}}"#,
        ];
        assert_eq!(elements(&format!("[\n{one},\n{flat}]\n")), expected);
        assert_eq!(elements(&format!("\n{one}\n{flat}")), expected);
        assert!(elements(" [ ] ").is_empty());
    }

    #[test]
    fn broken_array_ends_with_one_message() {
        for (text, message) in [
            ("[{}", "line 1: the array has no end"),
            ("[{}\n{}]", "line 2: expected a comma or ]"),
            ("[\n{\n\"id\" 1}]", "line 3: expected `:`"),
            ("[1]", "line 1: expected an object"),
            ("[]\n[]", "line 2: text follows the array"),
        ] {
            assert_eq!(elements(text).last().unwrap(), message);
        }
    }
}
