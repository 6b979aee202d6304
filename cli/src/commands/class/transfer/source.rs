//! Opens the file of an import, and recognizes its format.

use std::fs::File;
use std::io::{self, BufRead, Cursor, Read};
use std::path::Path;

use indicatif::ProgressBar;
use oprc_text::{Encoding, TextReader};

use super::format::FileFormat;
use super::input::{Entry, Input, unreadable};
use super::line::ObjectLines;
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
    pub(super) fn next_object(&mut self) -> Result<Option<Entry<ObjectLines>>> {
        match self {
            Self::Json(input) => input.next_object(),
            Self::Table(table) => table.next_object(),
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
        let mut reader = TextReader::with_encoding(bytes, encoding.unwrap_or_default());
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
        read.map_err(unreadable)?;
        Ok(Self {
            syntax: syntax(&head, stated, named),
            reader: Box::new(Cursor::new(head).chain(reader)),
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
