//! Converts a cell to the JSON of a field, or to the entries of a collection.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;

use super::declared::Kind;
use super::notation::Notation;
use super::{Fault, cell, letters, number, time};
use crate::commands::class::transfer::json_array::compact;
use crate::commands::class::transfer::line::Values;

/// Spreadsheets save booleans in the language of their user.
const TRUE_WORDS: [&str; 13] = [
    "true",
    "t",
    "yes",
    "y",
    "on",
    "1",
    "x",
    "wahr",
    "ja",
    "vrai",
    "oui",
    "verdadero",
    "vero",
];
const FALSE_WORDS: [&str; 11] = [
    "false", "f", "no", "n", "off", "0", "falsch", "nein", "faux", "non", "falso",
];
/// The entry of a list with its first position, and the position after its last element.
const BOUNDS: &str = "bounds";

/// Returns the JSON of a cell; `None` if the cell is blank.
pub(super) fn read(
    cell: &str,
    kind: &Kind,
    notation: &Notation,
) -> Result<Option<Box<RawValue>>, Fault> {
    if cell::is_blank(cell) {
        return Ok(None);
    }
    let unguarded = cell::unguard(cell);
    let text = unguarded.as_str();
    let word = text.trim();
    refuse_rounded(word)?;
    let string = |text: &str| Value::from(cell::with_plain_line_breaks(text)).to_string();
    let case = match kind {
        Kind::Cases(cases) => find_case(cases, text),
        _ => None,
    };
    let json = match (kind, case) {
        (_, Some(case)) => case.to_string(),
        (Kind::Text, _) => string(text),
        _ if word.eq_ignore_ascii_case("null") => "null".to_owned(),
        (Kind::Boolean, _) => read_boolean(word)?.to_string(),
        (Kind::Integer, _) => number::read_integer(word, notation)?,
        (Kind::Number, _) => number::read(word, notation)?,
        (Kind::DecimalText, _) => string(&number::read(word, notation)?),
        (Kind::Date, _) => string(&time::read_date(word, notation)?),
        (Kind::Clock, _) => string(time::read_clock(word).as_deref().unwrap_or(word)),
        (Kind::DateTime(rule), _) => string(&time::read_date_time(word, *rule, notation)?),
        (Kind::Json, _) => compact(parse::<Box<RawValue>>(word)?.get()),
        // The check of the declared type names the cases.
        (Kind::Cases(_), _) => string(word),
        (Kind::Any, _) if is_text(word, notation) => string(text),
        (Kind::Any, _) if word.starts_with(['[', '{']) => compact(word),
        (Kind::Any, _) if word.starts_with(char::is_alphabetic) => word.to_ascii_lowercase(),
        (Kind::Any, _) => number::read_undeclared(word, notation)?,
    };
    parse(&json).map(Some)
}

/// Whether a trimmed cell without a declared type can only be a string.
pub(super) fn is_text(word: &str, notation: &Notation) -> bool {
    let is_word = |it: &&str| word.eq_ignore_ascii_case(it);
    let is_number = if notation.is_export && notation.decimal.is_none() {
        number::is_json(word)
    } else {
        number::is_plausible(word, notation.decimal)
    };
    let is_compound =
        word.starts_with(['[', '{']) && serde_json::from_str::<IgnoredAny>(word).is_ok();
    !(is_number || is_compound || ["true", "false", "null"].iter().any(is_word))
}

/// Fails for a long number whose last digits a spreadsheet has dropped.
pub(super) fn refuse_rounded(word: &str) -> Result<(), Fault> {
    if !number::is_rounded(word) {
        return Ok(());
    }
    Err(Fault::of_text(
        word,
        "is a long number that a spreadsheet has rounded",
        "format the column as text, and enter the digits again; if the value is exact, write a \
         small e",
    ))
}

/// Reads a JSON object, and keeps the text of each value. A blank cell has no members.
pub(super) fn read_members(cell: &str) -> Result<Values, Fault> {
    if cell::is_blank(cell) {
        return Ok(Values::new());
    }
    parse_as_one_line(cell)
}

/// Reads the entries of a list: an array of its elements, or an object as in JSON Lines.
pub(super) fn read_list(cell: &str) -> Result<Values, Fault> {
    if !cell.trim_start().starts_with('[') {
        return read_members(cell);
    }
    let elements: Vec<Box<RawValue>> = parse_as_one_line(cell)?;
    let positions = (0_usize..).map(|position| position.to_string());
    let mut entries: Values = positions.zip(elements).collect();
    if !entries.is_empty() {
        let bounds = parse(&format!("[0,{}]", entries.len()))?;
        entries.insert(BOUNDS.to_owned(), bounds);
    }
    Ok(entries)
}

/// The elements of a list, if [`read_list`] makes the same entries of them.
pub(super) fn elements(entries: &Values) -> Option<Vec<&RawValue>> {
    let length = entries.len().checked_sub(1).filter(|length| *length > 0)?;
    if entries.get(BOUNDS)?.get() != format!("[0,{length}]") {
        return None;
    }
    let element = |position: usize| entries.get(&position.to_string()).map(|it| &**it);
    (0..length).map(element).collect()
}

/// Parses the JSON in a cell.
pub(super) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Fault> {
    serde_json::from_str(text).map_err(|_| {
        let hint = r#"write a list as ["a","b"], and a record or map as {"a":1}"#;
        Fault::of_text(text, "is not the JSON that this column needs", hint)
    })
}

/// The lines of an import have no line breaks. Valid JSON has them only between its tokens.
fn parse_as_one_line<T: DeserializeOwned>(text: &str) -> Result<T, Fault> {
    parse::<IgnoredAny>(text)?;
    parse(&text.replace(['\r', '\n'], ""))
}

fn read_boolean(word: &str) -> Result<bool, Fault> {
    let lower = word.to_lowercase();
    let is_true = TRUE_WORDS.contains(&lower.as_str());
    if is_true || FALSE_WORDS.contains(&lower.as_str()) {
        return Ok(is_true);
    }
    let hint = "write true or false, yes or no, or 1 or 0";
    Err(Fault::of_text(word, "is not a boolean", hint))
}

/// The case with this text, or else the only case of which the text is another spelling.
fn find_case<'a>(cases: &'a [Value], text: &str) -> Option<&'a Value> {
    let is_exact = |case: &&Value| match case {
        Value::String(name) => name == text,
        other => serde_json::from_str::<Value>(text).is_ok_and(|value| value == **other),
    };
    // Signs count, because `A+` is no spelling of `A`.
    let signs = |name: &str| name.replace(|it: char| it.is_alphanumeric() || " _".contains(it), "");
    let spelling = |name: &str| (letters(name), signs(name.trim()));
    let wanted = spelling(text);
    let is_alike = |case: &&Value| case.as_str().is_some_and(|name| spelling(name) == wanted);
    cases.iter().find(is_exact).or_else(|| {
        let mut alike = cases.iter().filter(is_alike);
        alike.next().filter(|_| alike.next().is_none())
    })
}
