//! Checks the lines of an import, and groups them into objects. An object is passed on only if all
//! its lines are there and valid.

use std::io::{BufRead, Read as _};

use oprc_text::InvalidText;
use oprc_types::catalog::IMPORT_FIELD;
use oprc_types::id::ObjectId;

use super::json_array::Elements;
use super::line::{LINE_BYTES_MAX, Line, ObjectLines, StoredField};
use super::object::InputObject;
use super::read_error::{ENCODING_HINT, unreadable};
use crate::failure::Result;

/// What begins at a line of the input.
pub(super) struct Entry<T> {
    /// Counted from 1.
    pub(super) line: u64,
    /// The error says what is wrong.
    pub(super) content: Result<T, String>,
}

/// A valid line, with its id and its fields.
type CheckedLine = (ObjectId, Line, Vec<StoredField>);

/// Where the JSON of each line comes from.
enum Texts<R> {
    /// JSON Lines, and the number of lines that were read.
    Lines(R, u64),
    Elements(Elements<R>),
}

/// The input of an import in JSON.
pub(super) struct Input<R> {
    texts: Texts<R>,
    /// Lines before this one are skipped.
    first_line: u64,
    /// A line that was read, but did not continue the object before it.
    unread: Option<Entry<CheckedLine>>,
}

impl<R: BufRead> Input<R> {
    /// Reads JSON Lines.
    pub(super) fn new(reader: R, first_line: u64) -> Self {
        Self::of_texts(Texts::Lines(reader, 0), first_line)
    }

    /// Reads a JSON array, each element of which counts as a line.
    pub(super) fn of_array(reader: R, first_line: u64) -> Self {
        Self::of_texts(Texts::Elements(Elements::new(reader)), first_line)
    }

    fn of_texts(texts: Texts<R>, first_line: u64) -> Self {
        Self {
            texts,
            first_line,
            unread: None,
        }
    }

    /// Reads the next object or bad line; `None` at the end.
    ///
    /// # Errors
    /// The input or a temporary file cannot be used.
    pub(super) fn next_object(&mut self) -> Result<Option<Entry<InputObject>>> {
        let Some(Entry { line, content }) = self.next_line()? else {
            return Ok(None);
        };
        let content = match content {
            Ok(first) => self.complete(first)?,
            Err(reason) => Err(reason),
        };
        Ok(Some(Entry { line, content }))
    }

    /// Reads the rest of the object that begins with the line `first`.
    fn complete(&mut self, first: CheckedLine) -> Result<Result<InputObject, String>> {
        let (id, mut line, fields) = first;
        if let Some(part @ 1..) = line.part {
            return Ok(Err(format!("part {part} of {id} lacks a part before it")));
        }
        if !line.more {
            return Ok(Ok(InputObject::of_line(id, &line, fields)));
        }
        let mut object = ObjectLines::new(id);
        object.push(&line)?;
        while line.more {
            line = match self.next_line()? {
                Some(Entry {
                    content: Ok((id, next, _)),
                    ..
                }) if id == object.id && next.part == Some(object.count) => next,
                other => {
                    self.unread = other;
                    return Ok(Err(format!(
                        "{} lacks its part {}",
                        object.id, object.count
                    )));
                }
            };
            object.push(&line)?;
        }
        InputObject::of_lines(object).map(Ok)
    }

    /// Reads the next line that is not blank.
    fn next_line(&mut self) -> Result<Option<Entry<CheckedLine>>> {
        if self.unread.is_some() {
            return Ok(self.unread.take());
        }
        while let Some(Entry { line, content }) = self.texts.next_text()? {
            let is_blank = content
                .as_ref()
                .is_ok_and(|text| text.len() <= LINE_BYTES_MAX && text.trim_ascii().is_empty());
            if line >= self.first_line && !is_blank {
                let content = content.and_then(|text| check(&text));
                return Ok(Some(Entry { line, content }));
            }
        }
        Ok(None)
    }
}

impl<R: BufRead> Texts<R> {
    /// Reads a line with its number, and keeps at most one byte more than [`LINE_BYTES_MAX`].
    fn next_text(&mut self) -> Result<Option<Entry<Vec<u8>>>> {
        let (reader, lines_read) = match self {
            Self::Lines(reader, lines_read) => (reader, lines_read),
            Self::Elements(elements) => {
                let element = elements.next_element()?;
                return Ok(element.map(|(line, json)| Entry {
                    line,
                    content: Ok(json.into_bytes()),
                }));
            }
        };
        let mut text = Vec::new();
        let mut limited = reader.by_ref().take(LINE_BYTES_MAX as u64 + 1);
        let mut outcome = limited.read_until(b'\n', &mut text);
        if outcome.is_ok() && text.len() > LINE_BYTES_MAX && !text.ends_with(b"\n") {
            outcome = reader.skip_until(b'\n');
        }
        // The reader continues after invalid bytes, so they affect only their own line.
        let mut invalid = None;
        while let Err(error) = outcome {
            invalid = Some(InvalidText::of(&error).ok_or_else(|| unreadable(error))?);
            outcome = reader.skip_until(b'\n');
        }
        let content = match invalid {
            Some(InvalidText { encoding, .. }) => {
                Err(format!("the text is not valid {encoding}; {ENCODING_HINT}"))
            }
            None if text.is_empty() => return Ok(None),
            None => Ok(text),
        };
        *lines_read += 1;
        Ok(Some(Entry {
            line: *lines_read,
            content,
        }))
    }
}

fn check(text: &[u8]) -> Result<CheckedLine, String> {
    if text.len() > LINE_BYTES_MAX {
        return Err(format!(
            "it has more than {LINE_BYTES_MAX} bytes; split the object into parts"
        ));
    }
    // Each of several joined files can begin with a byte order mark.
    let line = Line::parse(text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text))?;
    let (id, fields) = check_line(&line)?;
    Ok((id, line, fields))
}

/// Checks the id and the fields of a line, and returns them. The error says what is wrong.
pub(super) fn check_line(line: &Line) -> Result<(ObjectId, Vec<StoredField>), String> {
    let id = ObjectId::parse(&line.id).map_err(|error| error.to_string())?;
    if line.fields.contains_key(IMPORT_FIELD) {
        return Err(format!("the field {IMPORT_FIELD} is reserved"));
    }
    Ok((id, line.stored_fields()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"{"id":"good","fields":{}}"#;
    const PARTS: [&str; 3] = [
        r#"{"id":"big","more":true,"fields":{"a":1}}"#,
        r#"{"id":"big","part":1,"more":true,"fields":{"b":1}}"#,
        r#"{"id":"big","part":2,"fields":{"c":1}}"#,
    ];

    /// Each entry as its line, with its id or what is wrong.
    fn entries(lines: &[&str], first_line: u64) -> Vec<String> {
        let text = lines.join("\n");
        let mut input = Input::new(text.as_bytes(), first_line);
        let entries = std::iter::from_fn(|| input.next_object().unwrap());
        entries
            .map(|Entry { line, content }| match content {
                Ok(object) => format!("{line} is {}", object.id),
                Err(reason) => format!("{line}: {reason}"),
            })
            .collect()
    }

    #[test]
    fn bad_line_is_named_and_the_next_one_is_read() {
        let long = "x".repeat(LINE_BYTES_MAX + 9);
        for (line, reason) in [
            (r#"{"id":"a","fields":{"#, "at column 20"),
            (r#"{"id":"a"}"#, "missing field `fields`"),
            (r#"{"id":"..","fields":{}}"#, "object id"),
            (r#"{"id":"a","fields":{},"timers":[]}"#, "`timers`"),
            (r#"{"id":"a","fields":{"":1}}"#, "field key"),
            (r#"{"id":"a","fields":{"k":{"$base64":"?"}}}"#, "field k"),
            (r#"{"id":"a","fields":{"k":{"$delete":true}}}"#, "field k"),
            (
                r#"{"id":"a","fields":{},"expires_at_ms":{"k":1}}"#,
                "no field",
            ),
            (
                r#"{"id":"a","fields":{"m/k":1},"collections":{"m":{"k":2}}}"#,
                "twice",
            ),
            (long.as_str(), "more than"),
        ] {
            let read = entries(&[line, GOOD], 1);
            assert!(
                read[0].starts_with("1: ") && read[0].contains(reason),
                "{read:?}"
            );
            assert_eq!(read[1..], ["2 is good"]);
        }
    }

    #[test]
    fn object_needs_all_its_parts() {
        assert_eq!(entries(&PARTS, 1), ["1 is big"]);
        assert_eq!(entries(&PARTS[..2], 1), ["1: big lacks its part 2"]);
        assert_eq!(
            entries(&[PARTS[0], PARTS[2], GOOD], 1),
            [
                "1: big lacks its part 1",
                "2: part 2 of big lacks a part before it",
                "3 is good"
            ]
        );
    }

    #[test]
    fn skipped_and_blank_lines_are_counted() {
        assert_eq!(
            entries(&["bad", GOOD, "\r", GOOD], 2),
            ["2 is good", "4 is good"]
        );
    }
}
