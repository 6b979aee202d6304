//! Keeps comments and pages in plain technical English: phrases that make a reader guess the
//! subject are counted.
//!
//! `CONTRIBUTING.md` says how the project writes. "The gateway rejects the request" names a
//! component; a phrase from the list below hides it.

use std::fs;

use crate::source_files::with_extension;

/// Phrases that hide who acts, or that have a plain word.
const PHRASES: &[&str] = &[
    "whoever",
    "nobody",
    "somebody",
    "at the most",
    "unless told",
    "in vain",
    "of which",
    "of whom",
    "so many",
    "there is no more",
    "is told",
    "are told",
    "who asks",
    "who goes",
    "who waits",
    "who comes",
    "who is",
    "who has",
];

/// Occurrences allowed in 10,000 words.
const PER_10_000_WORDS_MAX: usize = 3;

#[test]
fn comments_and_pages_use_plain_english() {
    let mut words = 0;
    let mut occurrences = 0;
    let mut found = Vec::new();
    for extension in ["md", "proto", "rs", "wit"] {
        for path in with_extension(extension) {
            let text = prose(&fs::read_to_string(&path).unwrap(), extension == "md");
            words += text.split(' ').count();
            let padded = format!(" {text} ");
            for phrase in PHRASES {
                let count = padded.matches(&format!(" {phrase} ")).count();
                occurrences += count;
                if count > 0 {
                    found.push(format!("{}: {count} x \"{phrase}\"", path.display()));
                }
            }
        }
    }
    let allowed = words * PER_10_000_WORDS_MAX / 10_000;
    assert!(
        occurrences <= allowed,
        "{occurrences} of {allowed} allowed\n{}",
        found.join("\n")
    );
}

/// The words of a page, or of the comments of a source file: in lower case, one space apart,
/// without punctuation.
fn prose(text: &str, is_page: bool) -> String {
    let lines = text
        .lines()
        .map(str::trim_start)
        .filter(|line| is_page || line.starts_with("//"));
    let letters = lines.flat_map(|line| line.chars().chain([' '])).map(|c| {
        let is_letter = c.is_alphanumeric() || matches!(c, '\'' | '_' | '-');
        if is_letter {
            c.to_ascii_lowercase()
        } else {
            ' '
        }
    });
    let letters: String = letters.collect();
    letters.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn phrases_are_found_across_lines() {
    let source = "// the limit, unless\n// told otherwise\nlet nobody = 1;";
    assert_eq!(prose(source, false), "the limit unless told otherwise");
}
