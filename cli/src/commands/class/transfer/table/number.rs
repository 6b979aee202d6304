//! Converts numbers as people write them to JSON. The digits stay text, so none is lost.

use serde::de::IgnoredAny;

use super::Fault;
use super::flags::DecimalMark;
use super::notation::Notation;

/// What separates groups of thousands, apart from the mark that is not the decimal mark.
const GROUP_SEPARATORS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '\u{2019}'];
const DECIMAL_HINT: &str = "pass --decimal point for 1,234.5, or --decimal comma for 1.234,5";

/// Returns the JSON of a number.
pub(super) fn read(text: &str, notation: &Notation) -> Result<String, Fault> {
    let point = read_with(text, DecimalMark::Point);
    let comma = read_with(text, DecimalMark::Comma);
    match (notation.decimal, point, comma) {
        (_, None, None) => Err(Fault::of_text(
            text,
            "is not a number",
            "write the number without a unit, and with a minus sign if it is negative; or leave \
             the cell empty",
        )),
        (Some(DecimalMark::Point), Some(json), _)
        | (Some(DecimalMark::Comma), _, Some(json))
        | (None, Some(json), None)
        | (None, None, Some(json)) => Ok(json),
        (Some(_), ..) => Err(Fault::of_text(
            text,
            "has another decimal mark than the rest of the file",
            "use one decimal mark in the whole file, and name it with --decimal",
        )),
        (None, Some(point), Some(comma)) => {
            if point == comma || (notation.prefers_point && !text.contains(',')) {
                return Ok(point);
            }
            let predicate = format!("can be {point} or {comma}");
            Err(Fault::of_text(text, &predicate, DECIMAL_HINT))
        }
    }
}

/// Returns the JSON of an integer, which may be written with a fraction of zeros.
pub(super) fn read_integer(text: &str, notation: &Notation) -> Result<String, Fault> {
    let json = read(text, notation)?;
    let (whole, fraction) = json.split_once('.').unwrap_or((&json, ""));
    if json.contains(['e', 'E']) || fraction.bytes().any(|digit| digit != b'0') {
        let hint = "write all its digits; if the mark separates thousands, pass --decimal";
        return Err(Fault::of_text(text, "is not an integer", hint));
    }
    Ok(whole.to_owned())
}

/// Whether a cell without a declared type can be a number. A postal code such as `01234` and a
/// telephone number such as `+49 123` cannot.
pub(super) fn is_plausible(text: &str, decimal: Option<DecimalMark>) -> bool {
    let starts_like_a_number = match text.strip_prefix('-').unwrap_or(text).as_bytes() {
        [b'0', next, ..] => !next.is_ascii_digit(),
        [first, ..] => first.is_ascii_digit(),
        [] => false,
    };
    let fits = |mark| decimal.is_none_or(|it| it == mark) && read_with(text, mark).is_some();
    starts_like_a_number
        && !text.contains(' ')
        && (fits(DecimalMark::Point) || fits(DecimalMark::Comma))
}

/// Fails if a cell without a declared type is a number only with a decimal mark that nobody has
/// confirmed. `1,5` can also be a list.
pub(super) fn read_undeclared(text: &str, notation: &Notation) -> Result<String, Fault> {
    if notation.decimal.is_none() && !is_json(text) {
        return Err(Fault::of_text(
            text,
            "can be a number or text",
            DECIMAL_HINT,
        ));
    }
    read(text, notation)
}

/// The decimal mark of a number that is valid with only one of the two marks.
pub(super) fn evident_mark(text: &str) -> Option<DecimalMark> {
    let fits = |mark| read_with(text, mark).is_some();
    match (fits(DecimalMark::Point), fits(DecimalMark::Comma)) {
        (true, false) => Some(DecimalMark::Point),
        (false, true) => Some(DecimalMark::Comma),
        _ => None,
    }
}

/// Whether a text is a number in the syntax of JSON.
pub(super) fn is_json(text: &str) -> bool {
    text.starts_with(|it: char| it == '-' || it.is_ascii_digit())
        && text.ends_with(|it: char| it.is_ascii_digit())
        && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Whether a text is what a spreadsheet leaves of an integer with 12 to 21 digits, such as
/// `1.23457E+17`.
pub(super) fn is_rounded(text: &str) -> bool {
    let Some((mantissa, exponent)) = text.trim_start_matches('-').split_once("E+") else {
        return false;
    };
    let digits = mantissa.replacen(['.', ','], "", 1);
    let lacks_digits = |exponent: usize| (11..=20).contains(&exponent) && digits.len() <= exponent;
    !digits.is_empty() && are_digits(&digits) && exponent.parse().is_ok_and(lacks_digits)
}

fn read_with(text: &str, mark: DecimalMark) -> Option<String> {
    let (decimal, group) = match mark {
        DecimalMark::Point => ('.', ','),
        DecimalMark::Comma => (',', '.'),
    };
    let (sign, unsigned) = match text.strip_prefix(['-', '\u{2212}']) {
        Some(unsigned) => ("-", unsigned),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let (mantissa, exponent) =
        unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
    let (whole, fraction) = mantissa.split_once(decimal).unwrap_or((mantissa, ""));

    let is_separator = |it: char| it == group || GROUP_SEPARATORS.contains(&it);
    let groups: Vec<_> = whole.split(is_separator).collect();
    let (first, others) = groups.split_first()?;
    let is_grouped = (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && others.iter().all(|digits| digits.len() == 3);
    let whole = groups.concat();
    let has_digits = !whole.is_empty() || !fraction.is_empty();
    if !(has_digits && are_digits(&whole) && (others.is_empty() || is_grouped)) {
        return None;
    }

    let whole = whole.trim_start_matches('0');
    let whole = if whole.is_empty() { "0" } else { whole };
    let point = if fraction.is_empty() { "" } else { "." };
    let json = format!("{sign}{whole}{point}{fraction}{exponent}");
    is_json(&json).then_some(json)
}

fn are_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}
