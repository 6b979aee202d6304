//! The text of a cell, and the apostrophe that keeps a spreadsheet from running it as a formula.
//!
//! A text that already has apostrophes before such a beginning gets one more. So removing one
//! apostrophe always restores the text, and an apostrophe before any other text is kept.
//!
//! A spreadsheet that expects another delimiter ignores the quotes around a cell, and splits it
//! into parts. So each part gets an apostrophe by the same rule. Commas end a part only in a table
//! with tabs, where a cell with a comma does not even have quotes.

use std::borrow::Cow;

use serde_json::value::RawValue;

use super::{letters, number};

/// What a formula can begin with. Some spreadsheets also accept the full-width forms.
const FORMULA_STARTS: [char; 8] = [
    '=', '+', '-', '@', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}',
];
/// What ends a part of a cell.
const PART_ENDS: [char; 4] = [';', '\t', '\n', '\r'];
/// The labels of a row of totals, as [`letters`] returns them.
const TOTALS: [&str; 9] = [
    "total",
    "totals",
    "subtotal",
    "grandtotal",
    "sum",
    "summe",
    "gesamt",
    "gesamtergebnis",
    "totale",
];

/// The cell for a text.
pub(super) fn guard(text: &str) -> String {
    guard_if(&guard_parts(text), is_formula).into_owned()
}

/// The text of a cell.
pub(super) fn unguard(cell: &str) -> String {
    unguard_parts(guarded_text(cell, is_formula).unwrap_or(cell))
}

/// Removes the apostrophes from all parts of a cell but the first.
pub(super) fn unguard_parts(cell: &str) -> String {
    let mut parts = cell.split_inclusive(PART_ENDS);
    let mut text = parts.next().unwrap_or_default().to_owned();
    text.extend(parts.map(|part| guarded_text(part, is_formula_part).unwrap_or(part)));
    text
}

/// Converts a guarded cell to its form in a file with this delimiter.
pub(super) fn to_file(cell: String, delimiter: u8) -> String {
    if delimiter != b'\t' {
        return cell;
    }
    let mut parts = cell.split_inclusive(',');
    let mut written = parts.next().unwrap_or_default().to_owned();
    written.extend(parts.map(|part| guard_if(part, is_formula_after_comma)));
    written
}

/// The inverse of [`to_file`].
pub(super) fn from_file(written: &str, delimiter: u8) -> String {
    if delimiter != b'\t' {
        return written.to_owned();
    }
    let mut parts = written.split_inclusive(',');
    let mut cell = parts.next().unwrap_or_default().to_owned();
    cell.extend(parts.map(|part| guarded_text(part, is_formula_after_comma).unwrap_or(part)));
    cell
}

/// The cell for an id.
pub(super) fn guard_id(id: &str) -> String {
    guard_if(&guard_parts(id), is_mistakable_id).into_owned()
}

/// The id in a cell, if an apostrophe says that it is meant exactly so.
pub(super) fn guarded_id(cell: &str) -> Option<&str> {
    guarded_text(cell, is_mistakable_id)
}

/// The cell that shows a field's value.
pub(super) fn show(json: &RawValue) -> String {
    let text = match json.get() {
        "null" => String::new(),
        json => serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()),
    };
    let is_unprintable = |it: char| it < ' ' && !matches!(it, '\t' | '\n' | '\r');
    guard(&text.replace(is_unprintable, "\u{fffd}"))
}

/// A text with the line breaks of Unix. Saving a file on Windows also changes those inside cells.
pub(super) fn with_plain_line_breaks(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Whether a cell has no value.
pub(super) fn is_blank(cell: &str) -> bool {
    cell.trim().is_empty()
}

/// Whether the cell in the column of ids looks like the label of a row of totals.
pub(super) fn is_total(cell: &str) -> bool {
    let first_word = cell.split_whitespace().next().unwrap_or_default();
    TOTALS.contains(&letters(cell).as_str()) || letters(first_word) == "total"
}

fn guard_parts(text: &str) -> String {
    let mut parts = text.split_inclusive(PART_ENDS);
    let mut cell = parts.next().unwrap_or_default().to_owned();
    cell.extend(parts.map(|part| guard_if(part, is_formula_part)));
    cell
}

fn guard_if(text: &str, needs_guard: fn(&str) -> bool) -> Cow<'_, str> {
    if needs_guard(text.trim_start_matches('\'')) {
        return format!("'{text}").into();
    }
    text.into()
}

fn guarded_text(cell: &str, needs_guard: fn(&str) -> bool) -> Option<&str> {
    let text = cell.strip_prefix('\'')?;
    needs_guard(text.trim_start_matches('\'')).then_some(text)
}

fn is_formula(text: &str) -> bool {
    let has_start = text.starts_with(['\t', '\r']) || text.trim_start().starts_with(FORMULA_STARTS);
    has_start && !number::is_json(text)
}

/// A negative number counts too, because the spreadsheet joins the last part with the next cell.
fn is_formula_part(part: &str) -> bool {
    part.trim_start_matches(|it: char| it.is_whitespace() || it == '"')
        .starts_with(FORMULA_STARTS)
}

/// A number before a comma or a closing bracket cannot be continued as a formula. So a JSON list
/// such as `[1,-2]` stays valid for other programs.
fn is_formula_after_comma(part: &str) -> bool {
    let element = part.trim_end_matches([',', ']', '}']);
    let is_closed_number = element.len() < part.len() && number::is_json(element);
    is_formula_part(part) && !is_closed_number
}

/// Whether a spreadsheet or an import would take the id for something else.
fn is_mistakable_id(id: &str) -> bool {
    is_formula(id) || id.trim() != id || is_total(id) || number::is_rounded(id)
}
