//! Converts the lines of an export to a table. The first pass over the lines finds the columns, and
//! the second writes the rows, so the memory holds one object at a time.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Seek, Write};

use csv::WriterBuilder;
use jiff::Timestamp;
use oprc_types::limits::MIB;
use serde::Serialize;

use super::declared::{Content, DeclaredState};
use super::notation::Notation;
use super::{
    EXACT, FIELD_EXPIRY, ID, OBJECT_EXPIRY, OTHER_FIELDS, RESERVED_ID, STATE_VERSION, cell,
    letters, value,
};
use crate::commands::class::transfer::line::{Line, Values};
use crate::terminal::output::counted;

/// The size of an object's lines. Even with doubled quotes and repeated values, an import accepts
/// the row.
pub(crate) const OBJECT_BYTES_MAX: usize = 8 * MIB;
/// The columns for fields that the class does not declare. The rest is in [`OTHER_FIELDS`].
const UNDECLARED_COLUMNS_MAX: usize = 1_000;
/// Excel cuts a cell after this number of UTF-16 code units.
const SPREADSHEET_CELL_MAX: usize = 32_767;
/// Excel drops the rows after this one.
const SPREADSHEET_ROWS_MAX: u64 = 1_048_576;

/// The columns of a table.
struct Layout<'s> {
    state: &'s DeclaredState,
    /// The header and the content of each column of values.
    columns: Vec<(String, Content)>,
    has_object_expiry: bool,
    has_field_expiry: bool,
    /// Whether the table has the columns [`EXACT`] and [`OTHER_FIELDS`].
    has_remainder: [bool; 2],
}

/// Writes the objects in `lines` as a table, and returns warnings for the user.
pub(crate) fn write_table(
    mut lines: impl BufRead + Seek,
    state: &DeclaredState,
    delimiter: u8,
    mut out: impl Write,
) -> io::Result<Vec<String>> {
    lines.rewind()?;
    let layout = Layout::survey(&mut lines, state)?;
    lines.rewind()?;

    // Without a byte order mark, Excel reads the file in a legacy encoding.
    out.write_all("\u{feff}".as_bytes())?;
    let mut table = WriterBuilder::new().delimiter(delimiter).from_writer(out);
    let written = |cells: Vec<String>| -> Vec<String> {
        cells
            .into_iter()
            .map(|it| cell::to_file(it, delimiter))
            .collect()
    };
    table
        .write_record(written(layout.header()))
        .map_err(io_error)?;
    let (mut rows, mut outdated, mut long) = (1_u64, 0, 0);
    while let Some(object) = next_object(&mut lines)? {
        outdated += u64::from(layout.is_outdated(&object));
        let row = written(layout.row(object)?);
        let is_long = |cell: &String| cell.encode_utf16().count() > SPREADSHEET_CELL_MAX;
        long += u64::from(row.iter().any(is_long));
        rows += 1;
        table.write_record(row).map_err(io_error)?;
    }
    table.flush()?;

    let mut warnings = Vec::new();
    if outdated > 0 {
        warnings.push(format!(
            "warning: the table has {} with another state version, whose values are in the column \
             {EXACT} or {OTHER_FIELDS}\nhint: run `oprc class upgrade`, and export again",
            counted(outdated, "object")
        ));
    }
    if long > 0 {
        warnings.push(format!(
            "warning: the table has {} with a cell of more than {SPREADSHEET_CELL_MAX} \
             characters, which a spreadsheet may cut off",
            counted(long, "row")
        ));
    }
    if rows > SPREADSHEET_ROWS_MAX {
        warnings.push(format!(
            "warning: a spreadsheet shows only the first {SPREADSHEET_ROWS_MAX} rows of the table"
        ));
    }
    Ok(warnings)
}

impl<'s> Layout<'s> {
    fn survey(lines: &mut impl BufRead, state: &'s DeclaredState) -> io::Result<Self> {
        let column = |key: &str| {
            let content = state.content_of(key).filter(|_| can_be_header(key))?;
            Some((key.to_owned(), content))
        };
        let mut layout = Self {
            state,
            columns: state.keys().filter_map(column).collect(),
            has_object_expiry: false,
            has_field_expiry: false,
            has_remainder: [false; 2],
        };
        let declared_max = layout.columns.len();
        let mut known: BTreeSet<_> = state.keys().map(str::to_owned).collect();
        // A declared list needs no second column as a map.
        known.extend(state.keys().map(|key| key.replace("/#", "/*")));
        while let Some(object) = next_object(lines)? {
            if state.is_open {
                let collections = object.collections.keys().map(|name| format!("{name}/*"));
                for key in object.fields.keys().cloned().chain(collections) {
                    if layout.columns.len() < declared_max + UNDECLARED_COLUMNS_MAX
                        && let Some(column) = column(&key)
                        && known.insert(key)
                    {
                        layout.columns.push(column);
                    }
                }
            }
            layout.has_object_expiry |= object.object_expires_at_ms.is_some();
            layout.has_field_expiry |= !object.expires_at_ms.is_empty();
            let (_, remainder) = layout.cells(object)?;
            for (is_needed, values) in layout.has_remainder.iter_mut().zip(remainder) {
                *is_needed |= !values.is_empty();
            }
        }
        layout.columns[declared_max..].sort_by(|one, other| one.0.cmp(&other.0));
        Ok(layout)
    }

    fn header(&self) -> Vec<String> {
        let names = || self.columns.iter().map(|(name, _)| name);
        let is_taken = names().any(|name| letters(name) == ID);
        let mut header = vec![if is_taken { RESERVED_ID } else { ID }.to_owned()];
        header.extend(names().map(|name| cell::guard(name)));
        header.push(STATE_VERSION.to_owned());
        header.extend(self.has_object_expiry.then(|| OBJECT_EXPIRY.to_owned()));
        header.extend(self.has_field_expiry.then(|| FIELD_EXPIRY.to_owned()));
        for (name, is_needed) in [EXACT, OTHER_FIELDS].into_iter().zip(self.has_remainder) {
            header.extend(is_needed.then(|| name.to_owned()));
        }
        header
    }

    fn row(&self, object: Line) -> io::Result<Vec<String>> {
        let mut row = vec![cell::guard_id(&object.id)];
        let mut reserved = vec![object.state_version.unwrap_or(1).to_string()];
        if self.has_object_expiry {
            let time = object.object_expires_at_ms.map(time_text).transpose()?;
            reserved.push(time.unwrap_or_default());
        }
        if self.has_field_expiry {
            reserved.push(json_cell(&object.expires_at_ms)?);
        }
        let (cells, remainder) = self.cells(object)?;
        for (values, is_needed) in remainder.iter().zip(self.has_remainder) {
            if is_needed {
                reserved.push(json_cell(values)?);
            }
        }
        row.extend(cells.into_iter().chain(reserved));
        Ok(row)
    }

    /// Returns the cells of the values, and the values that an import would not get from them:
    /// those of [`EXACT`], and those of [`OTHER_FIELDS`].
    fn cells(&self, mut object: Line) -> io::Result<(Vec<String>, [Values; 2])> {
        let notation = Notation::of_export();
        // The declared types are not those of an outdated object.
        let is_typed = !self.is_outdated(&object);
        let mut cells = Vec::new();
        for (_, content) in &self.columns {
            cells.push(match content {
                Content::Field(key, kind) => {
                    let stored = object.fields.get(key);
                    let cell = stored.map(|json| cell::show(json)).unwrap_or_default();
                    let read = value::read(&cell, kind, &notation).ok().flatten();
                    let both = read.zip(stored);
                    if is_typed && both.is_some_and(|(read, json)| read.get() == json.get()) {
                        object.fields.remove(key);
                    }
                    cell
                }
                Content::Map(_) | Content::List(_) if !is_typed => String::new(),
                Content::Map(name) => {
                    json_cell(&object.collections.remove(name).unwrap_or_default())?
                }
                Content::List(name) => {
                    let entries = object.collections.remove(name).unwrap_or_default();
                    match value::elements(&entries) {
                        Some(elements) => json_cell(&elements)?,
                        None => json_cell(&entries)?,
                    }
                }
            });
        }

        let mut remainder = object.fields;
        for (name, entries) in object.collections {
            let with_full_key = |(entry, json)| (format!("{name}/{entry}"), json);
            remainder.extend(entries.into_iter().map(with_full_key));
        }
        let (exact, others): (Values, Values) = remainder
            .into_iter()
            .partition(|(key, _)| self.columns.iter().any(|it| it.1.holds(key)));
        Ok((cells, [exact, others]))
    }

    fn is_outdated(&self, object: &Line) -> bool {
        let own = object.state_version.unwrap_or(1);
        self.state.version.is_some_and(|declared| declared != own)
    }
}

/// Whether an import reads this key back from a header. The names with `$` are reserved.
fn can_be_header(key: &str) -> bool {
    key.trim() == key && !key.starts_with('$')
}

/// Reads the lines of one object as a single line.
fn next_object(lines: &mut impl BufRead) -> io::Result<Option<Line>> {
    let mut object = Line::default();
    loop {
        let mut text = Vec::new();
        if lines.read_until(b'\n', &mut text)? == 0 {
            return Ok(None);
        }
        let part = Line::parse(&text).map_err(io::Error::other)?;
        object.id = part.id;
        object.state_version = part.state_version;
        object.object_expires_at_ms = part.object_expires_at_ms;
        object.fields.extend(part.fields);
        object.expires_at_ms.extend(part.expires_at_ms);
        for (name, entries) in part.collections {
            object.collections.entry(name).or_default().extend(entries);
        }
        if !part.more {
            return Ok(Some(object));
        }
    }
}

/// The cell of a map or list, which is blank for an empty map.
fn json_cell(value: &impl Serialize) -> io::Result<String> {
    let json = serde_json::to_string(value)?;
    Ok(if json == "{}" {
        String::new()
    } else {
        cell::guard(&json)
    })
}

/// A spreadsheet would round the 13 digits of Unix milliseconds.
fn time_text(at_ms: u64) -> io::Result<String> {
    let at_ms = i64::try_from(at_ms).map_err(io::Error::other)?;
    let time = Timestamp::from_millisecond(at_ms).map_err(io::Error::other)?;
    Ok(time.to_string())
}

/// Keeps the kind of an I/O error, so that a closed pipe is recognized.
fn io_error(error: csv::Error) -> io::Error {
    match error.into_kind() {
        csv::ErrorKind::Io(error) => error,
        other => io::Error::other(format!("{other:?}")),
    }
}
