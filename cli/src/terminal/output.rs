//! Output of client commands: text and tables, or one JSON document. Everything that commands print
//! on standard output passes here, where text of users, guests and servers is made safe for a
//! terminal.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use clap::ValueEnum;
use comfy_table::{ContentArrangement, Table, presets};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use oprc_types::limits::KIB;
use oprc_types::printable::printable;
use serde::Serialize;

use crate::failure::Result;

/// Spaces between two columns of a table.
const GAP: u16 = 2;
/// Bytes of a line in a padded table. The time to wrap a word grows with the square of its length.
const PADDED_WIDTH_MAX: usize = 2 * KIB;
/// Bytes of a padded table, with its padding.
const PADDED_BYTES_MAX: usize = 256 * KIB;
/// In a larger table, only lines of up to this many characters widen their column.
const ALIGNED_CHARS_MAX: usize = 40;
/// Deeper levels of JSON are not indented further. Otherwise the output would grow with the square
/// of the depth.
const INDENT_LEVELS_MAX: usize = 32;

/// Output format of client commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Text and tables
    Table,
    /// One JSON document; errors are JSON documents on standard error
    Json,
}

/// Prints a JSON document.
pub(crate) fn json(document: &impl Serialize) -> Result<()> {
    json_text(&serde_json::to_vec(document).map_err(io::Error::from)?)
}

/// Prints JSON text, indented on a terminal. It is not parsed, so members keep their order and
/// numbers all their digits. An empty text is printed as null.
pub(crate) fn json_text(text: &[u8]) -> Result<()> {
    let text = String::from_utf8_lossy(text);
    match text.trim() {
        "" => line("null"),
        text if io::stdout().is_terminal() => line(&indented(text)),
        text => exact_line(text),
    }
}

/// Indents JSON text by two spaces for each level, up to [`INDENT_LEVELS_MAX`].
fn indented(text: &str) -> String {
    let mut out = String::with_capacity(2 * text.len());
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut escaped = false;
    for c in text.chars() {
        if in_string {
            in_string = escaped || c != '"';
            escaped = !escaped && c == '\\';
            out.push(c);
            continue;
        }
        match c {
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                // `{}` and `[]` stay on one line
                if !out.ends_with(['{', '[']) {
                    break_line(&mut out, depth);
                }
            }
            c if c.is_whitespace() => continue,
            _ if out.ends_with(['{', '[', ',']) => break_line(&mut out, depth),
            _ => {}
        }
        out.push(c);
        match c {
            '"' => in_string = true,
            '{' | '[' => depth += 1,
            ':' => out.push(' '),
            _ => {}
        }
    }
    out
}

fn break_line(out: &mut String, depth: usize) {
    out.push('\n');
    out.extend(std::iter::repeat_n("  ", depth.min(INDENT_LEVELS_MAX)));
}

/// Prints a line of text for people, without control characters.
pub(crate) fn line(text: &str) -> Result<()> {
    writeln!(io::stdout().lock(), "{}", printable(text))?;
    Ok(())
}

/// Prints a prompt and leaves the cursor behind it.
pub(crate) fn prompt(text: &str) -> Result<()> {
    let mut stdout = io::stdout().lock();
    write!(stdout, "{}", printable(text))?;
    stdout.flush()?;
    Ok(())
}

/// Prints a line for programs: unchanged, unless standard output is a terminal.
pub(crate) fn exact_line(text: &str) -> Result<()> {
    raw(format!("{text}\n").as_bytes())
}

/// Prints bytes unchanged. A terminal gets text without control characters, and a missing line end
/// is added.
pub(crate) fn raw(bytes: &[u8]) -> Result<()> {
    let mut stdout = io::stdout().lock();
    if stdout.is_terminal() {
        stdout.write_all(printable(&String::from_utf8_lossy(bytes)).as_bytes())?;
        if !bytes.is_empty() && !bytes.ends_with(b"\n") {
            stdout.write_all(b"\n")?;
        }
    } else {
        stdout.write_all(bytes)?;
    }
    stdout.flush()?;
    Ok(())
}

/// A table without borders. On a terminal, long cells are wrapped to its width. No text is left
/// out.
pub(crate) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    table_without_header(std::iter::once(header.map(str::to_owned)).chain(rows))
}

/// A table without a header, for the properties of one thing.
pub(crate) fn table_without_header<const N: usize>(
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    table_of_rows(rows.into_iter().map(Vec::from))
}

/// A table whose number of columns depends on the input. All rows must have the same length.
pub(crate) fn table_of_rows(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    // here too, because the widths of columns depend on it
    let printable_cell = |cell: String| printable(&cell).into_owned();
    let printable_row = |row: Vec<String>| row.into_iter().map(printable_cell).collect();
    let rows: Vec<Vec<String>> = rows.into_iter().map(printable_row).collect();
    let widths = column_widths(&rows, |line| Some(line.len() + usize::from(GAP)));
    let width: usize = widths.iter().sum();
    let height: usize = rows.iter().map(|row| row_height(row)).sum();
    if width <= PADDED_WIDTH_MAX && width * height <= PADDED_BYTES_MAX {
        padded_table(rows)
    } else {
        large_table(&rows)
    }
}

/// Pads every line to the widest one of its column, so it needs memory for the width times the
/// height.
fn padded_table(rows: Vec<Vec<String>>) -> String {
    let mut table = Table::new();
    // Unit tests inherit the terminal of `cargo test`, and must not depend on its width. A
    // terminal whose size was never set, such as that of a CI job, reports a width of 0.
    if cfg!(test) || table.width() == Some(0) {
        table.force_no_tty();
    }
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Dynamic)
        .add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, GAP));
    }
    let lines: Vec<_> = table
        .lines()
        .map(|line| line.trim_end().to_owned())
        .collect();
    lines.join("\n")
}

/// Takes time and memory linear in the size of `rows`. It wraps nothing, and a wide cell shifts
/// only the rest of its own line.
fn large_table(rows: &[Vec<String>]) -> String {
    let widths = column_widths(rows, |line| {
        Some(line.chars().count()).filter(|chars| *chars <= ALIGNED_CHARS_MAX)
    });
    let mut out = String::new();
    for row in rows {
        let mut cells: Vec<_> = row.iter().map(|cell| cell.split('\n')).collect();
        for _ in 0..row_height(row) {
            let mut spaces = 0;
            for (cell, width) in cells.iter_mut().zip(&widths) {
                let line = cell.next().unwrap_or_default();
                if !line.is_empty() {
                    out.extend(std::iter::repeat_n(' ', std::mem::take(&mut spaces)));
                    out.push_str(line);
                }
                spaces += width.saturating_sub(line.chars().count()) + usize::from(GAP);
            }
            out.push('\n');
        }
    }
    out.pop();
    out
}

/// Returns the largest width of a line in each column. Lines without a width do not count.
fn column_widths(rows: &[Vec<String>], width: impl Fn(&str) -> Option<usize>) -> Vec<usize> {
    let widest = |column: usize| {
        let lines = rows.iter().flat_map(|row| row[column].split('\n'));
        lines.filter_map(&width).max().unwrap_or(0)
    };
    (0..rows.first().map_or(0, Vec::len)).map(widest).collect()
}

fn row_height(row: &[String]) -> usize {
    let heights = row.iter().map(|cell| cell.split('\n').count());
    heights.max().unwrap_or(0)
}

/// A progress bar of bytes; hidden unless standard error is a terminal.
pub(crate) fn byte_progress(what: &str) -> ProgressBar {
    progress(what, "{msg} {wide_bar} {bytes}/{total_bytes}")
}

/// A line that shows a changing message; hidden unless standard error is a terminal.
pub(crate) fn status_line() -> ProgressBar {
    progress("", "{spinner} {msg}")
}

/// A progress bar of steps; hidden unless standard error is a terminal.
pub(crate) fn step_progress(what: &str, steps: u64) -> ProgressBar {
    let bar = progress(what, "{wide_bar} {pos}/{len} {msg}");
    bar.set_length(steps);
    bar
}

fn progress(what: &str, template: &str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.set_message(what.to_owned());
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

/// The cell of a table for a value that may be unknown.
pub(crate) fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A number with its noun, such as `1 object` or `2 objects`.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{ending}")
}

/// The first digits of a component's digest.
pub(crate) fn short_digest(digest: &str) -> String {
    digest.chars().take(12).collect()
}

/// Texts with commas between them, or `none` if there are none.
pub(crate) fn list_or(items: &[String], none: &str) -> String {
    match items {
        [] => none.to_owned(),
        _ => items.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_aligned_columns_and_no_trailing_spaces() {
        let rows = [
            ["alice".to_owned(), "5".to_owned()],
            ["b".to_owned(), "12".to_owned()],
        ];
        assert_eq!(
            table(["id", "version"], rows),
            "id     version\nalice  5\nb      12"
        );
    }

    #[test]
    fn indentation_does_not_change_json() {
        let text =
            r#"{"b":{"$text":"a,\\\"{:"},"a":[1.50,18446744073709551616],"e":[],"o":{ },"n":null}"#;
        let lines = indented(text);
        let expected = [
            "{",
            r#"  "b": {"#,
            r#"    "$text": "a,\\\"{:""#,
            "  },",
            r#"  "a": ["#,
            "    1.50,",
            "    18446744073709551616",
            "  ],",
            r#"  "e": [],"#,
            r#"  "o": {},"#,
            r#"  "n": null"#,
            "}",
        ];
        assert_eq!(lines.lines().collect::<Vec<_>>(), expected);
        assert_eq!(indented(&lines), lines);
    }

    #[test]
    fn depth_of_indentation_is_limited() {
        let widest = |depth: usize| {
            let text = format!("{}1{}", "[".repeat(depth), "]".repeat(depth));
            let lines = indented(&text);
            assert_eq!(lines.replace([' ', '\n'], ""), text);
            lines.lines().map(|line| line.matches("  ").count()).max()
        };
        assert_eq!(widest(INDENT_LEVELS_MAX), Some(INDENT_LEVELS_MAX));
        assert_eq!(widest(INDENT_LEVELS_MAX + 1), Some(INDENT_LEVELS_MAX));
    }

    #[test]
    fn long_line_is_neither_wrapped_nor_cut() {
        let long = "x".repeat(100_000);
        let rows = [
            ["a".to_owned(), format!("{long}\n\nend")],
            [long.clone(), "\u{1b}".to_owned()],
            ["é".to_owned(), "1".to_owned()],
        ];
        assert_eq!(
            table(["field", "value"], rows).replace(&long, "LONG"),
            "field  value\na      LONG\n\n       end\nLONG  \u{fffd}\né      1"
        );
    }

    #[test]
    fn wide_cell_does_not_widen_many_other_lines() {
        let wide = "x".repeat(1_000);
        let first = [wide.clone(), "1".to_owned()];
        let short = ["a".to_owned(), "2".to_owned()];
        let rows = std::iter::once(first).chain(std::iter::repeat_n(short, 1_000));
        let expected = format!("{wide}  1{}", "\na  2".repeat(1_000));
        assert_eq!(table_without_header(rows), expected);
        let row = [wide.clone(), ["1"; 1_001].join("\n")];
        let expected = format!("{wide}  1{}", "\n  1".repeat(1_000));
        assert_eq!(table_without_header([row]), expected);
    }

    #[test]
    fn table_can_be_empty() {
        assert_eq!(table(["id"], []), "id");
    }
}
