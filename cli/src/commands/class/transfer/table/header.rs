//! Finds the delimiter and the header of a table, and what each column holds.
//!
//! The header is the first row that names the column of ids. The delimiter is the one with which
//! such a row comes first.

use std::cmp::Reverse;
use std::io;

use oprc_types::error::excerpt;
use tempfile::NamedTempFile;

use super::declared::{Content, DeclaredState};
use super::flags::TableFlags;
use super::records::{Records, Row};
use super::{
    EXACT, FIELD_EXPIRY, Fault, ID, OBJECT_EXPIRY, OTHER_FIELDS, RESERVED_ID, STATE_VERSION, cell,
    letters,
};
use crate::failure::{Failure, Result, cannot_read};

const DELIMITERS: &[u8] = b",;\t|";
/// The rows in which the header is searched.
const TOP_ROWS: usize = 50;

/// What an import does with a column, apart from taking ids from it.
#[derive(PartialEq)]
pub(super) enum Role {
    Values(Content),
    StateVersion,
    ObjectExpiry,
    FieldExpiry,
    Exact,
    OtherFields,
    /// The column has no name, so its cells must be blank.
    Unnamed,
    Skipped,
}

/// A column of a table.
pub(super) struct Column {
    pub(super) name: String,
    pub(super) role: Role,
}

/// The header of a table.
pub(super) struct Header {
    pub(super) delimiter: u8,
    pub(super) line: u64,
    /// The number of rows with text above the header, apart from those that the user knows of.
    pub(super) title_rows: usize,
    /// The cells as the file has them.
    pub(super) cells: Vec<String>,
    pub(super) columns: Vec<Column>,
    /// The position of the column of ids.
    pub(super) id: usize,
}

/// The first rows of a table, as they are with one delimiter.
struct Top {
    delimiter: u8,
    rows: Vec<Row>,
}

impl Header {
    /// Reads the header.
    ///
    /// # Errors
    /// There is none, or a column is unknown or appears twice.
    pub(super) fn find(
        file: &NamedTempFile,
        flags: &TableFlags,
        state: &DeclaredState,
    ) -> Result<Self> {
        let tops = Top::candidates(file, flags).map_err(cannot_read("a temporary file"))?;
        let id_name = flags.id_column.as_deref().unwrap_or(ID);
        let names_ids = |row: &Row| has_column(row, id_name);
        let headers = tops.iter().filter_map(|top| {
            let (above, rest) = top.rows.split_at(top.rows.iter().position(names_ids)?);
            Some((top.delimiter, above, rest.first()?))
        });
        let first = headers.min_by_key(|(_, _, row)| (row.line, Reverse(row.cells.len())));
        let Some((delimiter, above, row)) = first else {
            return Err(no_header(&tops, id_name));
        };

        if let Some(full) = above.iter().find(|it| it.filled() >= row.filled().max(2)) {
            let reason = format!("it looks like data, but the header is in line {}", row.line);
            let hint = "move the row below the header, or leave it out with --skip-line";
            return Err(Fault::new(reason, hint).at(full.line));
        }
        let (id, columns) = columns(row, id_name, flags, state).map_err(|it| it.at(row.line))?;
        Ok(Self {
            delimiter,
            line: row.line,
            title_rows: above.len(),
            cells: row.cells.clone(),
            columns,
            id,
        })
    }

    /// The position of the column with this role.
    pub(super) fn position(&self, role: &Role) -> Option<usize> {
        self.columns.iter().position(|it| it.role == *role)
    }

    /// Whether the import reads a column for the field with this full key.
    pub(super) fn has_column_for(&self, key: &str) -> bool {
        self.columns
            .iter()
            .any(|it| matches!(&it.role, Role::Values(content) if content.holds(key)))
    }

    /// Whether a row repeats this header in any spelling, as in joined files.
    ///
    /// # Errors
    /// The row is a header with other columns, or with another order.
    pub(super) fn is_repeated(&self, row: &Row, state: &DeclaredState) -> Result<bool, Fault> {
        let id_name = self.columns[self.id].name.as_str();
        let id_letters = letters(id_name);
        // The first comparison is cheap, and ends early for almost all cells.
        let names_ids = |cell: &String| {
            let kept = cell.chars().filter(|it| it.is_alphanumeric());
            kept.flat_map(char::to_lowercase).eq(id_letters.chars()) && is_named(cell, id_name)
        };
        let Some(id) = row.cells.iter().position(names_ids) else {
            return Ok(false);
        };
        let cell_at = |at: usize| row.cells.get(at).map_or("", String::as_str);
        let begins_file = cell_at(0).starts_with('\u{feff}');
        let version = self.position(&Role::StateVersion).map(cell_at);
        let is_exported = version.is_some_and(|it| it.parse::<u32>().is_ok());
        if row.is_malformed || is_exported || (row.filled() == 1 && !begins_file) {
            return Ok(false);
        }

        let names = || self.columns.iter().map(|it| it.name.as_str());
        let is_in_place = |at: usize| {
            let own = self.columns.get(at).map_or("", |it| it.name.as_str());
            let found = name_in(cell_at(at).trim_start_matches('\u{feff}'));
            // Two columns can differ only in their spelling.
            found == own || (is_named(&found, own) && !names().any(|name| name == found))
        };
        if (0..row.cells.len().max(self.columns.len())).all(is_in_place) {
            return Ok(true);
        }

        let others = (0..row.cells.len()).filter(|at| *at != id).map(cell_at);
        let known = others
            .filter(|it| !cell::is_blank(it))
            .filter(|it| names().chain(state.keys()).any(|name| is_named(it, name)))
            .count();
        if begins_file || known + 1 == row.filled() || (id == self.id && known > 0) {
            let predicate = format!(
                "is a header that differs from the one in line {}",
                self.line
            );
            let hint = "import each file separately, or give all files the same columns in the \
                        same order";
            return Err(Fault::of_text(&row.cells.join(", "), &predicate, hint));
        }
        Ok(false)
    }
}

impl Top {
    fn candidates(file: &NamedTempFile, flags: &TableFlags) -> io::Result<Vec<Self>> {
        // Excel reads the delimiter from a first line such as `sep=;`.
        let first = Records::open(file, 0)?.next_row()?;
        let stated = first.and_then(|row| match row.cells.first()?.as_bytes() {
            [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', delimiter] => {
                Some((row.line, *delimiter))
            }
            _ => None,
        });
        let known = flags.delimiter.or(stated.map(|(_, delimiter)| delimiter));
        let is_skipped =
            |line: u64| flags.skip_line.contains(&line) || stated.is_some_and(|it| it.0 == line);

        let read = |delimiter: u8| -> io::Result<Self> {
            let mut records = Records::open(file, delimiter)?;
            let mut rows = Vec::new();
            let id_name = flags.id_column.as_deref().unwrap_or(ID);
            while rows.len() < TOP_ROWS
                && let Some(mut row) = records.next_row()?
            {
                let is_header = has_column(&row, id_name);
                if is_skipped(row.line) {
                    continue;
                }
                if is_header {
                    rows.push(row);
                    break;
                }
                // Only a message shows these cells, and they can be large.
                for cell in &mut row.cells {
                    *cell = excerpt(cell).into_owned();
                }
                rows.push(row);
            }
            Ok(Self { delimiter, rows })
        };
        let delimiters = known.map_or_else(|| DELIMITERS.to_vec(), |known| vec![known]);
        delimiters.into_iter().map(read).collect()
    }
}

fn no_header(tops: &[Top], id_name: &str) -> Failure {
    let rows = tops.iter().flat_map(|top| &top.rows);
    let Some(widest) = rows.min_by_key(|row| (Reverse(row.filled()), row.line)) else {
        let hint = "a table needs a header with the column id";
        return Failure::Unsuccessful("the file is empty".to_owned(), hint);
    };
    let cells = widest.cells.join(", ");
    let reason = format!(
        "no column has the name {id_name:?}; found {:?}",
        excerpt(&cells)
    );
    let hint = "name the column that identifies each object with --id-column, or add a header";
    Fault::new(reason, hint).at(widest.line)
}

/// Returns the position of the column of ids, and all columns.
fn columns(
    row: &Row,
    id_name: &str,
    flags: &TableFlags,
    state: &DeclaredState,
) -> Result<(usize, Vec<Column>), Fault> {
    if row.is_malformed {
        return Err(malformed());
    }
    let texts: Vec<_> = row.cells.iter().map(|it| name_in(it)).collect();
    let names: Vec<_> = texts.iter().map(String::as_str).collect();
    let skipped = skipped_positions(&names, &flags.skip_column)?;
    let twice = |one: &str, other: &str| {
        let reason = format!("the columns {one:?} and {other:?} are for the same value");
        Fault::new(reason, "remove or rename one of the two columns")
    };
    let reserved = names.iter().position(|name| *name == RESERVED_ID);
    let mut ids = (0..names.len()).filter(|at| is_named(names[*at], id_name));
    let id = match (reserved, ids.next(), ids.next()) {
        (Some(id), ..) if flags.id_column.is_none() => id,
        (_, Some(one), Some(other)) => return Err(twice(names[one], names[other])),
        (_, id, _) => id.unwrap_or_default(),
    };

    let mut columns: Vec<Column> = Vec::new();
    for (position, name) in names.into_iter().enumerate() {
        let role = match name {
            _ if skipped.contains(&position) => Role::Skipped,
            "" => Role::Unnamed,
            RESERVED_ID => Role::Skipped,
            STATE_VERSION => Role::StateVersion,
            OBJECT_EXPIRY => Role::ObjectExpiry,
            FIELD_EXPIRY => Role::FieldExpiry,
            EXACT => Role::Exact,
            OTHER_FIELDS => Role::OtherFields,
            _ if position == id && state.is_open && is_named(name, ID) => Role::Skipped,
            _ => match state.content_of(name) {
                Some(content) => Role::Values(content),
                None if position == id => Role::Skipped,
                None => return Err(unknown(name, state)),
            },
        };
        let is_unique = !matches!(role, Role::Unnamed | Role::Skipped);
        if let Some(other) = columns.iter().find(|it| is_unique && it.role == role) {
            return Err(twice(&other.name, name));
        }
        let name = name.to_owned();
        columns.push(Column { name, role });
    }
    Ok((id, columns))
}

/// The columns that `--skip-column` names. An exact name selects no other spelling.
fn skipped_positions(names: &[&str], skipped: &[String]) -> Result<Vec<usize>, Fault> {
    let mut positions = Vec::new();
    for wanted in skipped {
        let is_exact = names.contains(&wanted.as_str());
        let is_meant = |at: &usize| {
            names[*at] == wanted.as_str() || (!is_exact && is_named(names[*at], wanted))
        };
        let before = positions.len();
        positions.extend((0..names.len()).filter(is_meant));
        if positions.len() == before {
            let reason = format!(
                "no column has the name {wanted:?}; found {:?}",
                excerpt(&names.join(", "))
            );
            return Err(Fault::new(reason, "correct the name after --skip-column"));
        }
    }
    Ok(positions)
}

/// The fault of a row that [`Row::is_malformed`].
pub(super) fn malformed() -> Fault {
    Fault::new(
        "a cell begins with a quote but does not end with one, or the row is too large",
        "put the whole cell in quotes, and double each quote inside it",
    )
}

fn unknown(name: &str, state: &DeclaredState) -> Fault {
    let fields = state.keys().collect::<Vec<_>>().join(", ");
    Fault::new(
        format!(
            "the column {:?} matches no field; the class has {fields}",
            excerpt(name)
        ),
        "rename the column, or leave it out with --skip-column",
    )
}

fn name_in(header: &str) -> String {
    cell::unguard(header.trim())
}

/// A cell such as `id;` shows that the row was split at the wrong delimiter.
fn has_column(row: &Row, name: &str) -> bool {
    let is_whole = |cell: &str| cell == name || !cell.bytes().any(|it| DELIMITERS.contains(&it));
    row.cells
        .iter()
        .any(|it| is_named(it, name) && is_whole(it))
}

fn is_named(header: &str, wanted: &str) -> bool {
    let wanted_letters = letters(wanted);
    name_in(header) == wanted.trim()
        || (!wanted_letters.is_empty() && letters(header) == wanted_letters)
}
