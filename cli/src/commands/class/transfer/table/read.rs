//! Reads a table as the objects of an import.
//!
//! The text is kept in a temporary file, and read three times. The first pass learns the notation
//! of numbers and dates, the second checks every row, and the third yields the objects. So a fault
//! anywhere in the table stops the import before its first write.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read};

use jiff::Timestamp;
use oprc_types::error::excerpt;
use oprc_types::id::ObjectId;
use serde_json::value::RawValue;
use tempfile::NamedTempFile;

use super::declared::{Content, DeclaredState, Kind};
use super::flags::{DecimalMark, TableFlags};
use super::header::{Header, Role, malformed};
use super::notation::Notation;
use super::records::{Records, Row};
use super::{Fault, cell, number, time, value};
use crate::commands::class::transfer::input::{Entry, check_line};
use crate::commands::class::transfer::line::{Line, ObjectLines, Values};
use crate::commands::class::transfer::read_error::unreadable;
use crate::failure::{Result, cannot_create, cannot_read};

const TEMPORARY: &str = "a temporary file";
const SKIP_HINT: &str = "correct the row, or leave it out with --skip-line";

/// A table whose rows are all valid.
pub(crate) struct Table {
    file: NamedTempFile,
    header: Header,
    records: Records,
    skipped_lines: Vec<u64>,
    /// Rows before this line are checked, but not imported.
    first_line: u64,
    state: DeclaredState,
    notation: Notation,
    /// Whether all rows have the same number of cells.
    is_even: bool,
    rows: u64,
}

impl Table {
    /// Reads and checks the whole text. With `force`, values need not fit their declared types.
    ///
    /// # Errors
    /// The first fault of the table, with its line and a hint.
    pub(crate) fn open(
        mut text: impl Read,
        flags: TableFlags,
        mut state: DeclaredState,
        force: bool,
        first_line: u64,
    ) -> Result<Self> {
        let mut file = NamedTempFile::new().map_err(cannot_create(TEMPORARY))?;
        io::copy(&mut text, &mut file).map_err(unreadable)?;
        let header = Header::find(&file, &flags, &state)?;
        if force {
            state.types = None;
        }
        let notation = Notation {
            decimal: flags.decimal,
            prefers_point: false,
            date_order: flags.date_order,
            time_zone: flags.time_zone,
            is_export: header.position(&Role::StateVersion).is_some(),
        };
        let mut table = Self {
            records: Records::open(&file, header.delimiter).map_err(cannot_read(TEMPORARY))?,
            file,
            header,
            skipped_lines: flags.skip_line,
            first_line,
            state,
            notation,
            is_even: true,
            rows: 0,
        };
        table.survey()?;
        table.rewind()?;
        table.check()?;
        table.rewind()?;
        Ok(table)
    }

    /// The number of objects that the import gets.
    pub(crate) fn rows(&self) -> u64 {
        self.rows
    }

    /// The line of the header, if there is text above it.
    pub(crate) fn header_below_title(&self) -> Option<u64> {
        (self.header.title_rows > 0).then_some(self.header.line)
    }

    /// Reads the next object; `None` at the end.
    pub(crate) fn next_object(&mut self) -> Result<Option<Entry<ObjectLines>>> {
        while let Some(row) = self.next_row()? {
            if row.line < self.first_line {
                continue;
            }
            let (id, line) = self.convert(&row).map_err(|fault| fault.at(row.line))?;
            let mut object = ObjectLines::new(id);
            object.push(&line)?;
            object.was_stored = self.notation.is_export;
            return Ok(Some(Entry {
                line: row.line,
                content: Ok(object),
            }));
        }
        Ok(None)
    }

    fn rewind(&mut self) -> Result<()> {
        let records = Records::open(&self.file, self.header.delimiter);
        self.records = records.map_err(cannot_read(TEMPORARY))?;
        Ok(())
    }

    /// Reads the next row of data. Joined files repeat their header.
    fn next_row(&mut self) -> Result<Option<Row>> {
        let header = &self.header;
        while let Some(mut row) = self.records.next_row().map_err(cannot_read(TEMPORARY))? {
            let line = row.line;
            if line <= header.line
                || self.skipped_lines.contains(&line)
                || header
                    .is_repeated(&row, &self.state)
                    .map_err(|fault| fault.at(line))?
            {
                continue;
            }
            // People type a space after each delimiter.
            if is_padded(&header.cells) {
                remove_padding(&mut row).map_err(|fault| fault.at(row.line))?;
            }
            return Ok(Some(row));
        }
        Ok(None)
    }

    /// Learns the notation from the first cells that have only one meaning, and finds the columns
    /// without a declared type that hold text. So `10115` is a string in a column with `01234`.
    fn survey(&mut self) -> Result<()> {
        let mut mark = None;
        let mut has_point = false;
        let mut width = None;
        while let Some(row) = self.next_row()? {
            self.is_even &= *width.get_or_insert(row.cells.len()) == row.cells.len();
            let notation = &mut self.notation;
            for (column, cell) in self.header.columns.iter_mut().zip(&row.cells) {
                let text = cell::unguard(cell);
                let word = text.trim();
                let Role::Values(Content::Field(_, kind)) = &mut column.role else {
                    continue;
                };
                match kind {
                    _ if word.is_empty() => {}
                    Kind::Date | Kind::DateTime(_) if notation.date_order.is_none() => {
                        notation.date_order = time::evident_order(word);
                    }
                    // The writer of an export relies on each cell being read by itself.
                    _ if notation.is_export => {}
                    Kind::Integer | Kind::Number | Kind::DecimalText => {
                        let evident = number::evident_mark(word);
                        has_point |= evident == Some(DecimalMark::Point);
                        mark = mark.or(evident);
                    }
                    Kind::Any if value::is_text(word, notation) => *kind = Kind::Text,
                    _ => {}
                }
            }
        }

        // Where commas separate the cells, one decimal comma does not make `1.234` an integer.
        // In a file with both marks the first one applies, so the check refuses the other.
        let expects_point = self.notation.is_export || self.header.delimiter == b',';
        let is_surprising = expects_point && mark == Some(DecimalMark::Comma) && !has_point;
        self.notation.prefers_point = expects_point && !is_surprising;
        self.notation.decimal = self.notation.decimal.or(mark.filter(|_| !is_surprising));
        Ok(())
    }

    /// Converts all rows, and compares their ids. It keeps a hash of each id.
    fn check(&mut self) -> Result<()> {
        let hasher = RandomState::new();
        let mut lines = HashMap::new();
        while let Some(row) = self.next_row()? {
            let (id, _) = self.convert(&row).map_err(|fault| fault.at(row.line))?;
            if let Some(earlier) = lines.insert(hasher.hash_one(id.as_str()), row.line) {
                let reason = format!("the id {:?} is also in line {earlier}", id.as_str());
                let hint = "give each row its own id, or leave one row out with --skip-line";
                return Err(Fault::new(reason, hint).at(row.line));
            }
            self.rows += u64::from(row.line >= self.first_line);
        }
        Ok(())
    }

    fn convert(&self, row: &Row) -> Result<(ObjectId, Line), Fault> {
        self.check_shape(row)?;
        let mut line = Line {
            id: cell::unguard_parts(&self.id_of(row)?),
            state_version: self.state.version,
            ..Line::default()
        };
        // The reserved columns come first, because they say how the other cells are read.
        let cells = || self.header.columns.iter().zip(&row.cells);
        for (column, cell) in cells().filter(|(_, cell)| !cell::is_blank(cell)) {
            read_reserved(&self.header, &column.role, cell, &mut line)
                .map_err(|it| it.in_column(&column.name))?;
        }
        // A column that is skipped or deleted takes the expiry times of its fields with it.
        if self.notation.is_export {
            line.expires_at_ms
                .retain(|key, _| line.fields.contains_key(key) || self.header.has_column_for(key));
        }
        for (column, cell) in cells() {
            if let Role::Values(content) = &column.role {
                let added = self.add(content, cell, &mut line);
                added.map_err(|fault| fault.in_column(&column.name))?;
            }
        }
        let (id, _) = check_line(&line).map_err(|reason| Fault::new(reason, SKIP_HINT))?;
        Ok((id, line))
    }

    /// A missing or an extra delimiter would move values to other columns. The number of cells may
    /// differ from the header's only by empty columns that all rows agree on.
    fn check_shape(&self, row: &Row) -> Result<(), Fault> {
        if row.is_malformed {
            return Err(malformed());
        }
        let columns = &self.header.columns;
        let (count, expected) = (row.cells.len(), columns.len());
        let has_extra_values = row
            .cells
            .iter()
            .skip(expected)
            .any(|it| !cell::is_blank(it));
        let lacks_cells = columns.iter().skip(count).any(|it| !it.name.is_empty());
        if count == expected || (self.is_even && !has_extra_values && !lacks_cells) {
            return Ok(());
        }
        let text = row
            .cells
            .join(&char::from(self.header.delimiter).to_string());
        let predicate = format!("has {count} cells, but the header has {expected}");
        let hint = if count > expected {
            "put quotes around each cell that contains the delimiter, or pass --skip-line"
        } else {
            "add the missing cells, or leave the row out with --skip-line"
        };
        Err(Fault::of_text(&text, &predicate, hint))
    }

    fn id_of(&self, row: &Row) -> Result<String, Fault> {
        let cell = row.cells.get(self.header.id).map_or("", String::as_str);
        if let Some(id) = cell::guarded_id(cell) {
            return Ok(id.to_owned());
        }
        let id = cell.trim();
        value::refuse_rounded(id)?;
        if id.is_empty() {
            let cells = row.cells.join(", ");
            let reason = format!("the row {:?} has no id", excerpt(&cells));
            return Err(Fault::new(reason, SKIP_HINT));
        }
        if cell::is_total(id) {
            let hint = "leave the row out with --skip-line, or put an apostrophe before a real id";
            return Err(Fault::of_text(id, "looks like a row of totals", hint));
        }
        let is_alone = row.filled() == 1 && self.header.columns.len() > 1;
        let is_comment = id.starts_with('#') || id.contains(' ');
        if is_alone && is_comment && !self.notation.is_export {
            return Err(Fault::of_text(
                id,
                "looks like a note, not an id",
                SKIP_HINT,
            ));
        }
        Ok(id.to_owned())
    }

    /// Adds the values of a cell to a line, whose fields are those of the column of exact values.
    fn add(&self, content: &Content, cell: &str, line: &mut Line) -> Result<(), Fault> {
        let (name, entries) = match content {
            Content::Field(key, kind) => {
                if line.fields.get(key).is_some_and(|it| is_shown(it, cell)) {
                    return Ok(());
                }
                // An edit does not turn a string into a number.
                let exact = line.fields.remove(key);
                let was_text = exact.is_some_and(|it| it.get().starts_with('"'));
                let kind = match kind {
                    Kind::Any if was_text => &Kind::Text,
                    other => other,
                };
                if let Some(json) = value::read(cell, kind, &self.notation)? {
                    self.check_type(key, &json, line.state_version)?;
                    line.fields.insert(key.clone(), json);
                }
                return Ok(());
            }
            Content::Map(name) => (name, value::read_members(&cell::unguard(cell))?),
            Content::List(name) => (name, value::read_list(&cell::unguard(cell))?),
        };
        for (entry, json) in &entries {
            self.check_type(&format!("{name}/{entry}"), json, line.state_version)?;
        }
        let collection: &mut Values = line.collections.entry(name.clone()).or_default();
        collection.extend(entries);
        Ok(())
    }

    /// Makes the check of the server, which would come after the writes of earlier rows.
    fn check_type(&self, key: &str, json: &RawValue, version: Option<u32>) -> Result<(), Fault> {
        if let (Some(own), Some(declared)) = (version, self.state.version)
            && own != declared
        {
            return Err(Fault::new(
                format!("the row has the state version {own}, but the class has {declared}"),
                "only JSON Lines has the types of another state version; export to a .jsonl file",
            ));
        }
        let checked = match &self.state.types {
            None => Ok(()),
            Some(types) if self.notation.is_export => {
                types.check_leniently(key, json.get().as_bytes())
            }
            Some(types) => types.check(key, json.get().as_bytes()),
        };
        checked.map_err(|reason| Fault::new(reason, "correct the cell, or pass --force"))
    }
}

/// Reads a cell that is not blank, unless it holds the values of fields.
fn read_reserved(header: &Header, role: &Role, cell: &str, line: &mut Line) -> Result<(), Fault> {
    let invalid = |what: &str| Fault::of_text(cell, &format!("is not {what}"), SKIP_HINT);
    match role {
        Role::Values(_) | Role::Skipped => {}
        Role::Unnamed => {
            let hint = "name the column, or leave it out with --skip-column ''";
            return Err(Fault::of_text(cell, "is in a column without a name", hint));
        }
        Role::StateVersion => {
            line.state_version = Some(cell.trim().parse().map_err(|_| invalid("a version"))?);
        }
        Role::ObjectExpiry => {
            let time = cell.trim().parse::<Timestamp>().ok();
            let at_ms = time.and_then(|time| u64::try_from(time.as_millisecond()).ok());
            line.object_expires_at_ms = Some(at_ms.ok_or_else(|| invalid("a time in RFC 3339"))?);
        }
        Role::FieldExpiry => line.expires_at_ms = value::parse(&cell::unguard(cell))?,
        Role::Exact => {
            let mut values = value::read_members(&cell::unguard(cell))?;
            // The user has skipped or deleted the columns of the other values.
            values.retain(|key, _| header.has_column_for(key));
            line.fields.extend(values);
        }
        Role::OtherFields => {
            let values = value::read_members(&cell::unguard(cell))?;
            line.fields.extend(values);
        }
    }
    Ok(())
}

/// Whether a cell still shows this value.
fn is_shown(json: &RawValue, cell: &str) -> bool {
    let shown = cell::show(json);
    (cell::is_blank(&shown) && cell::is_blank(cell))
        || cell::with_plain_line_breaks(&shown) == cell::with_plain_line_breaks(cell)
}

/// Removes the space after each delimiter. A space inside quotes belongs to the value.
fn remove_padding(row: &mut Row) -> Result<(), Fault> {
    for (cell, is_quoted) in row.cells.iter_mut().zip(&row.is_quoted).skip(1) {
        if *is_quoted || !cell.starts_with(' ') {
            continue;
        }
        if cell.starts_with(" \"") {
            let hint = "remove the space between each delimiter and a quote";
            return Err(Fault::of_text(cell, "has a space before its quote", hint));
        }
        cell.remove(0);
    }
    Ok(())
}

fn is_padded(cells: &[String]) -> bool {
    let mut filled = cells.iter().skip(1).filter(|it| !it.is_empty()).peekable();
    filled.peek().is_some() && filled.all(|it| it.starts_with(' '))
}
