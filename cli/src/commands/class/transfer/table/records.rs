//! Reads the rows of a table from a UTF-8 file, each with the number of its first line.
//!
//! The `csv` crate accepts any quotes, so a quote that is never closed would swallow the following
//! rows. It also counts lines only roughly. So each row is compared with the bytes that it came
//! from.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Take};

use csv::{Reader, ReaderBuilder, StringRecord};
use oprc_types::limits::MIB;
use tempfile::NamedTempFile;

use super::cell;

/// The size of a row. It bounds the memory also if a quote is never closed.
const ROW_BYTES_MAX: usize = 48 * MIB;

/// A row with at least one value.
pub(super) struct Row {
    /// Counted from 1.
    pub(super) line: u64,
    pub(super) cells: Vec<String>,
    /// For each cell, whether the file has it in quotes.
    pub(super) is_quoted: Vec<bool>,
    /// The quotes are not those of RFC 4180, or the row exceeds [`ROW_BYTES_MAX`].
    pub(super) is_malformed: bool,
}

/// A position in a table.
pub(super) struct Records {
    parser: Reader<Take<File>>,
    /// The same file, at the end of the last row.
    source: BufReader<File>,
    delimiter: u8,
    line: u64,
    is_after_carriage_return: bool,
}

impl Row {
    /// The number of cells that have a value.
    pub(super) fn filled(&self) -> usize {
        self.cells.iter().filter(|it| !cell::is_blank(it)).count()
    }
}

impl Records {
    /// Begins at the start of the file.
    pub(super) fn open(file: &NamedTempFile, delimiter: u8) -> io::Result<Self> {
        let parser = ReaderBuilder::new()
            .delimiter(delimiter)
            .has_headers(false)
            .flexible(true)
            .from_reader(file.reopen()?.take(0));
        Ok(Self {
            parser,
            source: BufReader::new(file.reopen()?),
            delimiter,
            line: 1,
            is_after_carriage_return: false,
        })
    }

    /// Reads the next row that is not empty; `None` at the end.
    pub(super) fn next_row(&mut self) -> io::Result<Option<Row>> {
        loop {
            let start = self.parser.position().byte();
            self.parser.get_mut().set_limit(ROW_BYTES_MAX as u64);
            let mut record = csv::ByteRecord::new();
            if !self.parser.read_byte_record(&mut record)? {
                return Ok(None);
            }
            // The file is UTF-8, so only a row that the limit has cut off can be invalid.
            let record = StringRecord::from_byte_record_lossy(record);
            let mut raw = vec![0; (self.parser.position().byte() - start) as usize];
            self.source.read_exact(&mut raw)?;

            let breaks = raw.iter().take_while(|it| b"\r\n".contains(it)).count();
            let (empty_lines, text) = raw.split_at(breaks);
            self.count_lines(empty_lines);
            let is_quoted = quoted_cells(text, &record);
            let cells = record.iter().map(|it| cell::from_file(it, self.delimiter));
            let row = Row {
                line: self.line,
                cells: cells.collect(),
                is_malformed: raw.len() >= ROW_BYTES_MAX || is_quoted.is_none(),
                is_quoted: is_quoted.unwrap_or_default(),
            };
            self.count_lines(text);
            if row.is_malformed || row.filled() > 0 {
                return Ok(Some(row));
            }
        }
    }

    fn count_lines(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            let is_break = byte == b'\r' || (byte == b'\n' && !self.is_after_carriage_return);
            self.line += u64::from(is_break);
            self.is_after_carriage_return = byte == b'\r';
        }
    }
}

/// Returns for each cell whether it is in quotes. `None` if a cell that begins with a quote does
/// not end with one, or does not double those inside.
fn quoted_cells(mut raw: &[u8], record: &StringRecord) -> Option<Vec<bool>> {
    let mut found = Vec::new();
    for cell in record {
        let is_quoted = raw.starts_with(b"\"");
        let rest = if is_quoted {
            raw.strip_prefix(format!("\"{}\"", cell.replace('"', "\"\"")).as_bytes())?
        } else {
            raw.get(cell.len()..).unwrap_or_default()
        };
        raw = rest.get(1..).unwrap_or_default();
        found.push(is_quoted);
    }
    Some(found)
}
