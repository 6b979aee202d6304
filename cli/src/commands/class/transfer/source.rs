//! Opens the file of an import, and recognizes its format.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use indicatif::ProgressBar;
use oprc_text::{Encoding, InvalidText, TextReader};

use super::format::FileFormat;
use super::input::{Entry, Input};
use super::object::InputObject;
use super::read_error::{PendingError, unreadable};
use super::table::Table;
use crate::failure::{Failure, Result, cannot_read};
use crate::terminal::output;

/// The start of a file, which tells its format.
const HEAD_BYTES: u64 = 1_024;

/// The objects of an import.
pub(super) enum Source {
    Json(Box<Input<Box<dyn BufRead>>>),
    Table(Box<Table>),
}

/// How a file holds its objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    JsonLines,
    /// An array, or a sequence of indented objects.
    JsonArray,
    Table,
}

/// An open file as UTF-8.
pub(super) struct Text {
    pub(super) reader: Box<dyn BufRead>,
    pub(super) syntax: Syntax,
    /// It follows the reader, if the size of the file is known.
    pub(super) progress: ProgressBar,
}

impl Source {
    /// Reads the next object or bad line; `None` at the end.
    pub(super) fn next_object(&mut self) -> Result<Option<Entry<InputObject>>> {
        match self {
            Self::Json(input) => input.next_object(),
            Self::Table(table) => {
                let Some(Entry { line, content }) = table.next_object()? else {
                    return Ok(None);
                };
                let content = match content {
                    Ok(lines) => Ok(InputObject::of_lines(lines)?),
                    Err(reason) => Err(reason),
                };
                Ok(Some(Entry { line, content }))
            }
        }
    }
}

impl Text {
    /// Opens a file, or the standard input for `-`.
    pub(super) fn open(
        path: &Path,
        format: Option<FileFormat>,
        encoding: Option<Encoding>,
    ) -> Result<Self> {
        let (bytes, progress) = open_bytes(path).map_err(cannot_read(path.display()))?;
        Self::new(
            bytes,
            progress,
            [format, FileFormat::of_path(path)],
            encoding,
        )
    }

    /// Decodes the bytes of a file, whose format a flag or its name may tell.
    pub(super) fn new(
        bytes: impl Read + 'static,
        progress: ProgressBar,
        [stated, named]: [Option<FileFormat>; 2],
        encoding: Option<Encoding>,
    ) -> Result<Self> {
        let bytes = progress.wrap_read(bytes);
        let mut reader = TextReader::with_encoding(bytes, encoding.unwrap_or_default()).resuming();
        let mut head = Vec::new();
        let read = reader.by_ref().take(HEAD_BYTES).read_to_end(&mut head);
        if head.starts_with(b"PK\x03\x04") {
            return Err(Failure::Unsuccessful(
                "the file is a workbook or a ZIP archive".to_owned(),
                "save the sheet as CSV",
            ));
        }
        if head.contains(&0) {
            return Err(Failure::Unsuccessful(
                "the file has NUL characters, as UTF-16 without a byte order mark has".to_owned(),
                "save the file as UTF-8, or pass --encoding utf-16le or --encoding utf-16be",
            ));
        }
        let syntax = syntax(&head, stated, named);
        // JSON Lines reports invalid bytes with their line. An empty head does not show the format.
        let has_lines = syntax == Syntax::JsonLines
            && (stated.or(named).is_some() || !head.trim_ascii().is_empty());
        let pending = match read {
            Ok(_) => None,
            Err(error) if has_lines && InvalidText::of(&error).is_some() => Some(error),
            Err(error) => return Err(unreadable(error)),
        };
        let start = Cursor::new(head).chain(BufReader::new(PendingError(pending)));
        Ok(Self {
            syntax,
            reader: Box::new(start.chain(reader)),
            progress,
        })
    }
}

fn open_bytes(path: &Path) -> io::Result<(Box<dyn Read>, ProgressBar)> {
    if path == Path::new("-") {
        return Ok((Box::new(io::stdin()), output::status_line()));
    }
    let file = File::open(path)?;
    let progress = output::byte_progress("importing");
    progress.set_length(file.metadata()?.len());
    Ok((Box::new(file), progress))
}

/// The content counts more than the extension, so a file with the wrong name is still read.
fn syntax(head: &[u8], stated: Option<FileFormat>, named: Option<FileFormat>) -> Syntax {
    let head = head.trim_ascii_start();
    let tokens: Vec<_> = head.iter().filter(|it| !it.is_ascii_whitespace()).collect();
    let is_json = match stated {
        Some(format) => format == FileFormat::Jsonl,
        None if matches!(tokens[..], [b'{', b'"', ..] | [b'[', b'{' | b']', ..]) => true,
        None => named.map_or(head.is_empty(), |format| format == FileFormat::Jsonl),
    };
    let first_line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if !is_json {
        Syntax::Table
    } else if head.starts_with(b"[") || first_line.trim_ascii() == b"{" {
        Syntax::JsonArray
    } else {
        Syntax::JsonLines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_bytes_in_json_lines_affect_only_their_line() {
        let good = b"{\"id\":\"a\",\"fields\":{}}\n".as_slice();
        let bad = b"{\"id\":\"\xe9t\xe9\",\"fields\":{}}\n".as_slice();
        let bytes = [bad, good, b"\xff\n", good, b"\xe2\x82"].concat();
        let expected = [(1, false), (2, true), (3, false), (4, true), (5, false)];
        for (first_line, skipped) in [(1, 0), (4, 3)] {
            let file = Cursor::new(bytes.clone());
            let text = Text::new(file, ProgressBar::hidden(), [None; 2], None).unwrap();
            let mut input = Input::new(text.reader, first_line);
            let mut found = Vec::new();
            while let Some(Entry { line, content }) = input.next_object().unwrap() {
                found.push((line, content.is_ok()));
                if let Err(reason) = content {
                    assert!(reason.contains("not valid UTF-8"), "{reason}");
                }
            }
            assert_eq!(found, expected[skipped..]);
        }
    }

    #[test]
    fn content_and_name_tell_the_syntax() {
        for (name, head, expected) in [
            ("-", "{\"id\":\"a\"}", Syntax::JsonLines),
            ("-", "", Syntax::JsonLines),
            ("-", " [\n {", Syntax::JsonArray),
            ("-", "{\r\n \"id\"", Syntax::JsonArray),
            ("-", "id,name", Syntax::Table),
            ("a.csv", "{\"id\":\"a\"}", Syntax::JsonLines),
            ("a.CSV", "[draft]\nid", Syntax::Table),
            ("a.jsonl", "damaged\n{", Syntax::JsonLines),
        ] {
            let named = FileFormat::of_path(Path::new(name));
            assert_eq!(syntax(head.as_bytes(), None, named), expected, "{head}");
        }
    }
}
