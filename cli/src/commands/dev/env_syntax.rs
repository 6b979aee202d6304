//! Parses the text of a `.env` file with `dotenvy`.
//!
//! A value is either taken as it is written or refused, because nobody can look at a secret to
//! find out that it has changed. No error contains text of the file.

use std::collections::BTreeMap;

use oprc_types::id::ConfigName;
use oprc_types::limits::CONFIG_VALUE_BYTES_MAX;

/// Stands for `$` while `dotenvy` parses. It would replace `$word` in a password with a variable of
/// this process, or with nothing.
const DOLLAR: char = '\0';
/// Stands for a `#` after a blank while `dotenvy` parses. It would miss a comment after an even
/// number of blanks, and take an apostrophe in the comment for an opening quote.
const HASH: &str = "\r #";
/// The search for a closing quote ends at this size. Escapes can double the size of a value.
const ENTRY_BYTES_MAX: usize = 2 * CONFIG_VALUE_BYTES_MAX;

/// A line that cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {number} {fault}")]
pub(super) struct InvalidLine {
    /// Counted from 1. For a value with several lines, it is the first one.
    number: usize,
    fault: Fault,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Fault {
    #[error(
        "is not NAME=VALUE; a name has letters, digits, '_' and '.', and a value with spaces, \
         quotes, backslashes or a leading # needs quotes around it, as in NAME='a b'"
    )]
    Syntax,
    #[error("has a name that is too long")]
    LongName,
    #[error("has a value of more than {} bytes", CONFIG_VALUE_BYTES_MAX)]
    LongValue,
    #[error("has a NUL character; save the file as UTF-8")]
    Nul,
}

/// Returns the values by name. Of several lines with one name, the last one counts.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, String>, InvalidLine> {
    if let Some(index) = text.lines().position(|line| line.contains(DOLLAR)) {
        let (number, fault) = (index + 1, Fault::Nul);
        return Err(InvalidLine { number, fault });
    }

    let mut values = BTreeMap::new();
    let mut lines = text.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        let entry = parse_entry(line, lines.by_ref().map(|(line, _)| line));
        values.extend(entry.map_err(|fault| InvalidLine { number, fault })?);
    }
    Ok(values)
}

/// Parses the entry that begins in `line`, and takes the other lines of a quoted value from
/// `following`. Returns `None` for an empty line or a comment.
fn parse_entry<'t>(
    line: &str,
    mut following: impl Iterator<Item = &'t str>,
) -> Result<Option<(String, String)>, Fault> {
    let written = line.split_once('=').map_or("", |(_, value)| value);
    let is_quoted = written.trim_start().starts_with(['"', '\'']);

    let mut entry = masked(line);
    let (name, value) = loop {
        let parsed = dotenvy::from_read_iter(entry.as_bytes()).next();
        match parsed {
            None => return Ok(None),
            Some(Ok(pair)) => break pair,
            Some(Err(_)) if !is_quoted => return Err(Fault::Syntax),
            Some(Err(_)) if entry.len() > ENTRY_BYTES_MAX => return Err(Fault::LongValue),
            Some(Err(_)) => entry.push_str(&masked(following.next().ok_or(Fault::Syntax)?)),
        }
    };
    let value = value.replace(HASH, "#").replace(DOLLAR, "$");

    // `dotenvy` drops quotes and backslashes inside a bare value, and all of `#fff`.
    let word = written.split_whitespace().next().unwrap_or_default();
    let is_comment = word.starts_with('#') && !written.starts_with('#');
    if !is_quoted && !is_comment && value != word {
        return Err(Fault::Syntax);
    }
    if ConfigName::parse(&name).is_err() {
        return Err(Fault::LongName);
    }
    if value.len() > CONFIG_VALUE_BYTES_MAX {
        return Err(Fault::LongValue);
    }
    Ok(Some((name, value)))
}

/// Returns the line with [`DOLLAR`], [`HASH`] and a line feed.
fn masked(line: &str) -> String {
    let mut masked = String::new();
    let mut is_escaped = false;
    for character in line.chars() {
        match character {
            '$' if !is_escaped => masked.push(DOLLAR),
            '#' if masked.ends_with([' ', '\t']) => masked.push_str(HASH),
            other => masked.push(other),
        }
        is_escaped = character == '\\' && !is_escaped;
    }
    masked.push('\n');
    masked
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn values_are_taken_as_they_are_written() {
        for (entry, value) in [
            ("A=1", "1"),
            ("export A = 1 ", "1"),
            ("A=", ""),
            ("A= # none", ""),
            ("A=0\nA=a=b#c", "a=b#c"),
            ("A=pa$PATH$$x${PATH}", "pa$PATH$$x${PATH}"),
            (r#"A="$PATH \$1 \\$PATH\n\"""#, "$PATH $1 \\$PATH\n\""),
            (r#"A='{"a": "\$ $ #"}'"#, r#"{"a": "\$ $ #"}"#),
            ("A=1  # Ann's", "1"),
            ("A='1'\t\t# Ann's", "1"),
            ("A=\"one\n# two\n\nthree\"", "one\n# two\n\nthree"),
        ] {
            let text = format!("# it's a=b\n\n{entry}\nB=2  # Bob's");
            let expected = [("A", value), ("B", "2")].map(|(k, v)| (k.to_owned(), v.to_owned()));
            for text in [text.replace('\n', "\r\n"), text] {
                assert_eq!(
                    parse(&text).unwrap(),
                    BTreeMap::from(expected.clone()),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn error_has_the_first_line_of_the_entry_and_no_value() {
        let long_name = format!("{}=hidden", "A".repeat(129));
        let long_value = format!("A={}", "hidden".repeat(CONFIG_VALUE_BYTES_MAX));
        for (entry, fault) in [
            ("hidden", Fault::Syntax),
            ("1A=hidden", Fault::Syntax),
            ("A=hidden words", Fault::Syntax),
            ("A=\"hidden", Fault::Syntax),
            ("A=hidden's\nB=hidden's", Fault::Syntax),
            ("A={\"hidden\":1}", Fault::Syntax),
            (r"A=hidden\\x", Fault::Syntax),
            ("A=#hidden", Fault::Syntax),
            ("A\0=\0hidden", Fault::Nul),
            (long_name.as_str(), Fault::LongName),
            (long_value.as_str(), Fault::LongValue),
        ] {
            let error = parse(&format!("X='a\nb'\n# c\n{entry}\nZ=1\n")).unwrap_err();
            assert!(!error.to_string().contains("hidden"), "{error}");
            assert_eq!(error, InvalidLine { number: 4, fault }, "{entry}");
        }
    }
}

#[cfg(test)]
mod fuzz_tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_is_parsed_or_refused(text in "[Aé= \t\r\n#$'\"\\\\{}]{0,40}") {
            for value in parse(&text).unwrap_or_default().values() {
                prop_assert!(!value.contains(DOLLAR));
            }
        }
    }
}
