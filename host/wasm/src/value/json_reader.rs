//! A pull parser for JSON text (RFC 8259).
//!
//! The decoder reads what the type expects next, without a tree in between. So numbers keep every digit, and the type bounds
//! the depth of recursion, not the text.

use std::borrow::Cow;

use super::argument_memory::ArgumentMemory;
use super::error::{SyntaxError, ValueError};

/// The kind of a value, by its first byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueKind {
    Null,
    Bool,
    Number,
    String,
    Array,
    Object,
    /// The end of the text.
    End,
    /// No value begins with this byte.
    Invalid,
}

/// A position in a JSON text.
pub(super) struct JsonReader<'a> {
    text: &'a str,
    position: usize,
    /// The memory limit of the values. `None` for no limit.
    memory: Option<&'a mut ArgumentMemory>,
}

/// Characters of a value that an error message shows.
const EXCERPT_CHARS_MAX: usize = 40;

/// Returns the first characters of a text for an error message, and marks a longer one with `...`.
pub(super) fn excerpt(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]).into(),
        None => text.into(),
    }
}

impl<'a> JsonReader<'a> {
    /// Reads `text` without a memory limit.
    pub(super) fn new(text: &'a str) -> Self {
        Self {
            text,
            position: 0,
            memory: None,
        }
    }

    /// Reads `text`, and counts the memory of its values in `memory`.
    pub(super) fn with_memory(text: &'a str, memory: &'a mut ArgumentMemory) -> Self {
        Self {
            text,
            position: 0,
            memory: Some(memory),
        }
    }

    /// Reserves memory for a value. Call it before the allocation.
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<(), ValueError> {
        self.memory
            .as_mut()
            .map_or(Ok(()), |memory| memory.reserve(bytes))
    }

    /// Returns the kind of the next value without reading it.
    pub(super) fn peek_kind(&mut self) -> ValueKind {
        match self.peek() {
            None => ValueKind::End,
            Some(b'n') => ValueKind::Null,
            Some(b't' | b'f') => ValueKind::Bool,
            Some(b'-' | b'0'..=b'9') => ValueKind::Number,
            Some(b'"') => ValueKind::String,
            Some(b'[') => ValueKind::Array,
            Some(b'{') => ValueKind::Object,
            Some(_) => ValueKind::Invalid,
        }
    }

    /// Reads `null`.
    pub(super) fn null(&mut self) -> Result<(), SyntaxError> {
        if self.literal("null") {
            Ok(())
        } else {
            Err(self.error("expected null"))
        }
    }

    /// Reads `true` or `false`.
    pub(super) fn boolean(&mut self) -> Result<bool, SyntaxError> {
        if self.literal("true") {
            Ok(true)
        } else if self.literal("false") {
            Ok(false)
        } else {
            Err(self.error("expected true or false"))
        }
    }

    /// Reads a number and returns its text unchanged.
    pub(super) fn number(&mut self) -> Result<&'a str, SyntaxError> {
        self.peek();
        let length = number_length(&self.text.as_bytes()[self.position..])
            .ok_or_else(|| self.error("a malformed number"))?;
        let number = &self.text[self.position..self.position + length];
        self.position += length;
        Ok(number)
    }

    /// Reads a string and returns its content. It is borrowed if the string has no escapes.
    pub(super) fn string(&mut self) -> Result<Cow<'a, str>, SyntaxError> {
        if self.peek() != Some(b'"') {
            return Err(self.error("expected a string"));
        }
        self.position += 1;
        let start = self.position;
        let plain = self.unescaped();
        if self.byte() == Some(b'"') {
            self.position += 1;
            return Ok(Cow::Borrowed(plain));
        }
        let mut content = self.text[start..self.position].to_owned();
        loop {
            match self.byte() {
                Some(b'"') => {
                    self.position += 1;
                    return Ok(Cow::Owned(content));
                }
                Some(b'\\') => content.push(self.escape()?),
                Some(_) => return Err(self.error("a control character in a string")),
                None => return Err(self.error("the text ends within a string")),
            }
            content.push_str(self.unescaped());
        }
    }

    /// Enters an array (`[`) or object (`{`).
    pub(super) fn enter(&mut self, bracket: u8) -> Result<(), SyntaxError> {
        if self.peek() != Some(bracket) {
            return Err(self.error(if bracket == b'[' {
                "expected an array"
            } else {
                "expected an object"
            }));
        }
        self.position += 1;
        Ok(())
    }

    /// Moves to the next item of the current array or object. Returns `false` at its end, which it leaves. The caller sets
    /// `first` to `true` after [`Self::enter`]; this method clears it.
    pub(super) fn next_item(&mut self, first: &mut bool, close: u8) -> Result<bool, SyntaxError> {
        let is_first = std::mem::replace(first, false);
        match self.peek() {
            Some(byte) if byte == close => {
                self.position += 1;
                Ok(false)
            }
            Some(b',') if !is_first => {
                self.position += 1;
                if self.peek() == Some(close) {
                    Err(self.error("a trailing comma"))
                } else {
                    Ok(true)
                }
            }
            Some(_) if is_first => Ok(true),
            _ => Err(self.error("expected a comma or the end of an array or object")),
        }
    }

    /// Reads the name of an object's member and the colon after it.
    pub(super) fn member_name(&mut self) -> Result<Cow<'a, str>, SyntaxError> {
        let name = self.string()?;
        if self.peek() != Some(b':') {
            return Err(self.error("expected a colon"));
        }
        self.position += 1;
        Ok(name)
    }

    /// Checks that only white space follows.
    pub(super) fn finish(&mut self) -> Result<(), SyntaxError> {
        if self.peek().is_none() {
            Ok(())
        } else {
            Err(self.error("more text after the value"))
        }
    }

    /// Returns the position of the next value, for [`Self::describe_at`].
    pub(super) fn next_position(&mut self) -> usize {
        self.peek();
        self.position
    }

    /// Describes the value at `position`, which may have been read already.
    pub(super) fn describe_at(&self, position: usize) -> String {
        JsonReader {
            position,
            ..JsonReader::new(self.text)
        }
        .describe_next()
    }

    /// Describes the next value for an error message: its kind and its first characters.
    pub(super) fn describe_next(&mut self) -> String {
        let kind = match self.peek_kind() {
            ValueKind::Array => return "an array".into(),
            ValueKind::Object => return "an object".into(),
            ValueKind::End => return "the end of the text".into(),
            ValueKind::Number => "number ",
            ValueKind::String => "string ",
            ValueKind::Null | ValueKind::Bool | ValueKind::Invalid => {
                // other words begin with the same letters
                match ["null", "true", "false"]
                    .into_iter()
                    .find(|literal| self.literal(literal))
                {
                    Some(literal) => return literal.into(),
                    None => "",
                }
            }
        };
        let rest = &self.text[self.position..];
        let length = match kind {
            "number " => number_length(rest.as_bytes()).unwrap_or(rest.len()),
            "string " => JsonReader::new(rest).string_length().unwrap_or(rest.len()),
            _ => rest.len(),
        };
        format!("{kind}{}", excerpt(&rest[..length]))
    }

    fn string_length(mut self) -> Option<usize> {
        self.string().ok()?;
        Some(self.position)
    }

    /// Skips white space and returns the next byte without reading it.
    fn peek(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.byte() {
            self.position += 1;
        }
        self.byte()
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.position).copied()
    }

    /// Reads `literal` if it comes next, and returns whether it did.
    fn literal(&mut self, literal: &str) -> bool {
        self.peek();
        let matches = self.text[self.position..].starts_with(literal);
        if matches {
            self.position += literal.len();
        }
        matches
    }

    /// Reads up to the next quote, backslash or control character.
    fn unescaped(&mut self) -> &'a str {
        let rest = &self.text.as_bytes()[self.position..];
        let length = rest
            .iter()
            .position(|b| matches!(b, b'"' | b'\\' | 0..0x20))
            .unwrap_or(rest.len());
        let plain = &self.text[self.position..self.position + length];
        self.position += length;
        plain
    }

    /// Reads an escape sequence. The position is at its backslash.
    fn escape(&mut self) -> Result<char, SyntaxError> {
        self.position += 1;
        let escaped = self
            .byte()
            .ok_or_else(|| self.error("the text ends within a string"))?;
        let character = match escaped {
            b'"' | b'\\' | b'/' => char::from(escaped),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => return self.unicode(),
            _ => return Err(self.error("an unknown escape")),
        };
        self.position += 1;
        Ok(character)
    }

    /// Reads `uXXXX`, or the surrogate pair `uXXXX\uXXXX`.
    fn unicode(&mut self) -> Result<char, SyntaxError> {
        let unit = self.code_unit()?;
        if !(0xd800..0xe000).contains(&unit) {
            return char::from_u32(unit)
                .ok_or_else(|| self.error("an escape that is not a character"));
        }
        if !self.text[self.position..].starts_with("\\u") {
            return Err(self.error("half of a surrogate pair"));
        }
        self.position += 1;
        let low = self.code_unit()?;
        let pair = (unit < 0xdc00 && (0xdc00..0xe000).contains(&low))
            .then(|| 0x1_0000 + ((unit - 0xd800) << 10) + (low - 0xdc00));
        pair.and_then(char::from_u32)
            .ok_or_else(|| self.error("half of a surrogate pair"))
    }

    /// Reads the number in `uXXXX`.
    fn code_unit(&mut self) -> Result<u32, SyntaxError> {
        let digits = self
            .text
            .as_bytes()
            .get(self.position + 1..self.position + 5);
        let unit = digits.and_then(|digits| {
            digits.iter().try_fold(0, |unit, digit| {
                Some(unit * 16 + char::from(*digit).to_digit(16)?)
            })
        });
        let unit = unit.ok_or_else(|| self.error("an escape without four hexadecimal digits"))?;
        self.position += 5;
        Ok(unit)
    }

    fn error(&self, reason: &'static str) -> SyntaxError {
        SyntaxError {
            reason,
            position: self.position,
        }
    }
}

/// Returns the length of the number at the start of `text`: `-? (0 | [1-9][0-9]*) (.[0-9]+)? ([eE][+-]?[0-9]+)?`.
fn number_length(text: &[u8]) -> Option<usize> {
    let digits = |start: usize| {
        text[start..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count()
    };
    let mut end = usize::from(text.first() == Some(&b'-'));
    match digits(end) {
        0 => return None,
        count if count > 1 && text[end] == b'0' => return None,
        count => end += count,
    }
    if text.get(end) == Some(&b'.') {
        let fraction = digits(end + 1);
        end = (fraction > 0).then_some(end + 1 + fraction)?;
    }
    if let Some(b'e' | b'E') = text.get(end) {
        let signed = end + 1 + usize::from(matches!(text.get(end + 1), Some(b'+' | b'-')));
        let exponent = digits(signed.min(text.len()));
        end = (exponent > 0).then_some(signed + exponent)?;
    }
    Some(end)
}

/// Returns whether `text` is an integer as JSON writes it: digits with an optional minus sign.
pub(super) fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    number_length(text.as_bytes()) == Some(text.len())
        && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether `text` is one JSON value.
pub fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}
