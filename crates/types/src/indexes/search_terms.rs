//! Full-text search in indexes that have rules (`Feature::IndexRules`): what a search means, and
//! the terms by which an index finds the candidates. [`words`](super::words) serves older indexes.
//!
//! | token | a search finds it by | its terms in the index |
//! | --- | --- | --- |
//! | a word of a script with spaces | a prefix | each prefix, and each trigram |
//! | a run of a script without spaces | a substring | each character, and each bigram |
//! | a symbol or an emoji | the whole symbol | the symbol |
//!
//! A query intersects the rows of terms, so it can only use terms that *every* match has. The
//! search `e-mail` finds both `email` and `e mail`, whose only common prefix is `e`. The trigrams
//! `mai` and `ail` keep such a search from reading most objects of the class.
//!
//! Replicas compute the rows of indexes from these terms, and find an object's old rows by
//! computing the terms again. So **a string must have the same terms in every release**, although
//! the tables of the libraries and of Rust grow with each version of Unicode:
//!
//! - Only characters of Unicode 16.0 can be in a token. Later characters separate tokens.
//! - Unicode's stability policy fixes the normal forms and the case pairs of assigned characters.
//! - The policy does not fix categories, scripts or the property `Emoji`, so a test has a checksum
//!   of the terms of each character. If an update changes the checksum, name the affected
//!   characters in the patterns of `tokens.rs` to keep their old meaning.
//!
//! For the same reason there is no dictionary: ICU's word boundaries change with its releases.

#[cfg(test)]
mod tests;
mod tokens;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use self::tokens::{INNER_PUNCTUATION, Kind, SIGNS, Token, ZERO_WIDTH_JOINER, tokens};
use super::words::has_all;
use crate::limits::WORD_CHARS_MAX;
use crate::scalar::Scalar;

/// Distinct terms of one value in an index. 64 KiB of Chinese have up to 21,845 bigrams, and some
/// thousand distinct characters.
pub const TERMS_MAX: usize = 32_000;

/// Terms that one search looks up. [`Search::matches`] checks the rest of a longer search.
const SEARCH_TERMS_MAX: usize = 32;

/// Begins the term of an n-gram. A word never begins with ASCII punctuation, so the kinds of terms
/// cannot collide.
const GRAM_TAG: char = '*';
/// Begins the term of a symbol.
const SYMBOL_TAG: char = '!';
/// A term that no string has.
const ABSENT_TERM: &str = "?";

/// Returns the terms that an index has for a string or a list of strings; other values have no
/// terms. Returns `None` if there are more than [`TERMS_MAX`].
pub fn indexed(value: &Scalar<'_>) -> Option<BTreeSet<String>> {
    let content = Content::of(value);
    let words = content.words.iter();
    let of_words = words.flat_map(|word| prefixes(word).map(str::to_owned).chain(grams(word, 3)));
    let runs = content.runs.iter();
    let of_runs = runs.flat_map(|run| grams(run, 1).chain(grams(run, 2)));
    let of_symbols = content.symbols.iter().map(|symbol| symbol_term(symbol));

    let mut terms = BTreeSet::new();
    for term in of_words.chain(of_runs).chain(of_symbols) {
        terms.insert(term);
        if terms.len() > TERMS_MAX {
            return None;
        }
    }
    Some(terms)
}

/// The prefixes of `word` that are terms, shortest first.
fn prefixes(word: &str) -> impl Iterator<Item = &str> {
    let characters = word.char_indices().take(WORD_CHARS_MAX);
    characters.map(|(at, last)| &word[..at + last.len_utf8()])
}

/// The terms of all substrings of `text` that have `length` characters.
fn grams(text: &str, length: usize) -> impl Iterator<Item = String> {
    let starts = text.char_indices().map(|(at, _)| at);
    let ends = starts.clone().chain([text.len()]).skip(length);
    starts
        .zip(ends)
        .map(|(start, end)| format!("{GRAM_TAG}{}", &text[start..end]))
}

fn symbol_term(symbol: &str) -> String {
    format!("{SYMBOL_TAG}{symbol}")
}

/// The folded tokens of a stored value.
#[derive(Default)]
struct Content {
    words: BTreeSet<String>,
    runs: Vec<String>,
    symbols: BTreeSet<String>,
}

impl Content {
    fn of(value: &Scalar<'_>) -> Self {
        let mut content = Self::default();
        if let Scalar::Text(text) = value {
            content.add(text);
        }
        for element in value.elements() {
            if let Scalar::Text(text) = element {
                content.add(&text);
            }
        }
        content
    }

    fn add(&mut self, text: &str) {
        for compound in tokens(text).chunk_by(Token::joins) {
            let joined = concatenate(compound);
            match compound[0].kind {
                // `l'e-mail` has the words `l`, `e`, `mail`, `le`, `email` and `lemail`.
                Kind::Word => {
                    let parts = compound.windows(1).chain(compound.windows(2));
                    self.words.extend(parts.map(concatenate));
                    self.words.insert(joined);
                }
                Kind::Run => self.runs.push(joined),
                // The emoji "woman technologist" is also found by "woman" and by "laptop".
                Kind::Symbol => {
                    let parts = joined.split(ZERO_WIDTH_JOINER);
                    self.symbols.extend(parts.map(str::to_owned));
                    self.symbols.insert(joined);
                }
            }
        }
    }

    /// Whether `parts` can be divided into groups of neighbours, so that each group, written as one
    /// word, is a prefix of a stored word.
    fn has_compound(&self, parts: &[String]) -> bool {
        // `is_found[n]` is the result for the first `n` parts.
        let mut is_found = vec![false; parts.len() + 1];
        is_found[0] = true;
        for start in 0..parts.len() {
            if !is_found[start] {
                continue;
            }
            let mut group = String::new();
            for (last, part) in parts.iter().enumerate().skip(start) {
                group.push_str(part);
                if !has_all(&self.words, [&group]) {
                    break;
                }
                is_found[last + 1] = true;
            }
        }
        is_found[parts.len()]
    }
}

fn concatenate(tokens: &[Token<'_>]) -> String {
    tokens.iter().map(|token| token.text.as_str()).collect()
}

/// One thing that a search requires of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Requirement {
    /// The parts of a word such as `wi-fi`, or one plain word. No part is empty.
    Compound(Vec<String>),
    /// A substring of a run.
    Substring(String),
    Symbol(String),
    /// The input has only punctuation, so no value matches.
    Impossible,
}

impl Requirement {
    fn all_of(typed: &str) -> Vec<Self> {
        let mut tokens = tokens(typed);
        // The sign in `ann+lee` or `page#top` separates words, unlike the signs in `c++17`.
        for next in 1..tokens.len() {
            let is_inner = tokens[next].kind == Kind::Word && tokens[next].gap.is_empty();
            let word = &mut tokens[next - 1].text;
            if is_inner && !word.ends_with("++") {
                word.drain(word.trim_end_matches(SIGNS).len()..);
            }
        }
        tokens.retain(|token| !token.text.is_empty());

        let is_digit = |it: char| it.is_ascii_digit();
        let is_compound = |left: &Token<'_>, right: &Token<'_>| {
            let stays_together = match left.kind {
                // The letters of an abbreviation are too common to be searched one by one.
                Kind::Run => INNER_PUNCTUATION.contains(&right.gap),
                // A hyphen between digits is not optional: `1-2` does not mean `12`.
                _ => !(left.text.ends_with(is_digit) && right.text.starts_with(is_digit)),
            };
            stays_together && left.joins(right)
        };
        let compounds = tokens.chunk_by(is_compound);
        let requirements = compounds.map(|parts| match parts[0].kind {
            Kind::Word => Self::Compound(parts.iter().map(|part| part.text.clone()).collect()),
            Kind::Run => Self::Substring(concatenate(parts)),
            Kind::Symbol => Self::Symbol(concatenate(parts)),
        });
        requirements.collect()
    }

    /// The terms of each value that meets this requirement.
    fn terms(&self) -> Vec<String> {
        match self {
            Self::Compound(parts) => {
                let prefix = prefixes(&parts[0]).last().unwrap_or_default();
                let rest = parts[1..].iter().map(String::as_str);
                let rest = rest.chain([&parts[0][prefix.len()..]]);
                let trigrams = rest.flat_map(|part| grams(part, 3));
                trigrams.chain([prefix.to_owned()]).collect()
            }
            Self::Substring(text) => grams(text, text.chars().count().min(2)).collect(),
            Self::Symbol(symbol) => vec![symbol_term(symbol)],
            Self::Impossible => vec![ABSENT_TERM.to_owned()],
        }
    }

    /// Whether each value with all [`Self::terms`] meets this requirement.
    fn is_exact(&self) -> bool {
        match self {
            Self::Compound(parts) => parts.len() == 1 && parts[0].chars().count() <= WORD_CHARS_MAX,
            Self::Substring(text) => text.chars().count() <= 2,
            Self::Symbol(_) | Self::Impossible => true,
        }
    }

    fn is_met_by(&self, content: &Content) -> bool {
        match self {
            Self::Compound(parts) => content.has_compound(parts),
            Self::Substring(text) => content.runs.iter().any(|run| run.contains(text)),
            Self::Symbol(symbol) => content.symbols.contains(symbol),
            Self::Impossible => false,
        }
    }
}

/// The parsed input of the condition `search`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Search {
    requirements: Vec<Requirement>,
    terms: Vec<String>,
    is_exact: bool,
}

impl Search {
    /// Parses what a user has typed. Every input is valid.
    pub fn parse(typed: &str) -> Self {
        let mut requirements = Requirement::all_of(typed);
        if requirements.is_empty() && !typed.trim().is_empty() {
            requirements.push(Requirement::Impossible);
        }

        let mut terms: Vec<String> = requirements.iter().flat_map(Requirement::terms).collect();
        // The prefix `ben` implies the prefix `be`.
        terms.sort_unstable_by(|left, right| right.cmp(left));
        terms.dedup_by(|term, longer| {
            let is_tagged = term.starts_with([GRAM_TAG, SYMBOL_TAG]);
            term == longer || (!is_tagged && longer.starts_with(term.as_str()))
        });
        // Longer terms are rarer, and a prefix is rarer than an n-gram of the same length.
        terms.sort_by_key(|term| {
            let is_gram = term.starts_with(GRAM_TAG);
            (Reverse(term.len() - usize::from(is_gram)), is_gram)
        });

        let is_exact =
            terms.len() <= SEARCH_TERMS_MAX && requirements.iter().all(Requirement::is_exact);
        terms.truncate(SEARCH_TERMS_MAX);
        Self {
            requirements,
            terms,
            is_exact,
        }
    }

    /// Returns up to 32 terms that each match has, the most selective first. A term has no space
    /// and no control character.
    ///
    /// The result is empty only if the input is empty or white space, which finds all objects. An
    /// input without any token gives one term that no string has.
    pub fn terms(&self) -> &[String] {
        &self.terms
    }

    /// Whether each value with all [`Self::terms`] is a match. Otherwise the caller must check each
    /// candidate with [`Self::matches`].
    pub fn is_exact(&self) -> bool {
        self.is_exact
    }

    /// Whether this search finds `value`, which may have any size. [`indexed`] has all
    /// [`Self::terms`] for a value that matches.
    pub fn matches(&self, value: &Scalar<'_>) -> bool {
        if self.requirements.is_empty() {
            return true;
        }
        let content = Content::of(value);
        self.requirements.iter().all(|it| it.is_met_by(&content))
    }
}
