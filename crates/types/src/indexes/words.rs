//! The words of texts, as searches compare them: without case and accents.
//!
//! Replicas compute the rows of indexes from these words, and find an object's old rows by
//! computing them again. So **a text must have the same words in every release**, although the
//! tables of the libraries and of Rust grow with each version of Unicode:
//!
//! - Only characters of Unicode 16.0 can be in a word. Later ones separate words, as they do for a
//!   library that does not know them yet.
//! - Unicode's stability policy fixes the decomposition and the case pairs of assigned characters.
//! - It does not fix their categories. So a test has a checksum of what becomes of each character.
//!   If an update changes that, name the character in [`WORD`] to keep its old meaning.
//!
//! Other rules, such as those of a later Unicode, need a new kind of index and a `Feature`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::mem::take;
use std::ops::Bound::{Included, Unbounded};
use std::sync::LazyLock;

use regex::Regex;
use unicode_normalization::UnicodeNormalization as _;

use crate::limits::{INDEX_BEGINNINGS_MAX, INDEXED_VALUE_BYTES_MAX, WORD_CHARS_MAX};
use crate::scalar::Scalar;

/// A run of letters, digits and marks. Chinese and Japanese have no spaces, so each ideograph and
/// each hiragana is a word, as in Unicode Standard Annex #29. The annex is not used otherwise: it
/// would not find `example` in `ann.lee@mail.example`, and its rules change.
static WORD: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x)
        [[\p{Han}\p{Hiragana}] && [\p{L}\p{N}] && \p{Age=16.0}] [\u3099\u309a]?
        | [[\p{L}\p{N}\p{M}] -- [\p{Han}\p{Hiragana}\u02bb\u02bc] && \p{Age=16.0}]+";
    Regex::new(pattern).unwrap_or_else(|error| unreachable!("{error}"))
});

/// What people often leave out between two words: apostrophes, hyphens, and invisible characters.
pub(super) const JOINERS: [&str; 9] = [
    "'", "\u{2019}", "\u{2bb}", "\u{2bc}", "-", "\u{2010}", "\u{ad}", "\u{200c}", "\u{200d}",
];

/// The folded words of a text, each with up to [`WORD_CHARS_MAX`] characters.
fn of_text(text: &str) -> impl Iterator<Item = String> {
    let words = WORD.find_iter(text).map(|word| fold(word.as_str()));
    words.filter(|word| !word.is_empty())
}

/// Adds the words of a stored text. Those with one of the [`JOINERS`] between them also count as
/// one, so that both `brien` and `obrien` find `O'Brien`.
fn add_stored(words: &mut BTreeSet<String>, text: &str) {
    let mut joined = String::new();
    let mut end = 0;
    for found in WORD.find_iter(text) {
        let word = fold(found.as_str());
        if !JOINERS.contains(&&text[end..found.start()]) {
            words.insert(take(&mut joined));
        }
        joined = joined
            .chars()
            .chain(word.chars())
            .take(WORD_CHARS_MAX)
            .collect();
        words.insert(word);
        end = found.end();
    }
    words.insert(joined);
    words.remove("");
}

/// The distinct words of a text, or of all texts in a list. Other values have none.
pub fn of_value(value: &Scalar<'_>) -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    for value in value.elements().chain([value.clone()]) {
        if let Scalar::Text(text) = value {
            add_stored(&mut words, &text);
        }
    }
    words
}

/// What an index has of a field's content, at a JSON pointer: each distinct beginning of a word,
/// from one character to the whole word. `None` if the field is too long for an index.
pub fn indexed(content: &[u8], pointer: &str) -> Option<BTreeSet<String>> {
    if content.len() > INDEXED_VALUE_BYTES_MAX {
        return None;
    }
    let mut beginnings = BTreeSet::new();
    for mut word in of_value(&Scalar::of_field(content, pointer)) {
        // With a known beginning, all shorter ones are known too.
        while !word.is_empty() && beginnings.insert(word.clone()) {
            word.pop();
        }
        if beginnings.len() > INDEX_BEGINNINGS_MAX {
            return None;
        }
    }
    Some(beginnings)
}

/// The words that a search for `text` needs, longest first. One that begins another one is implied.
pub fn of_search(text: &str) -> Vec<String> {
    let mut words: Vec<String> = of_text(text).collect();
    words.sort_unstable_by(|left, right| right.cmp(left));
    words.dedup_by(|word, longer| longer.starts_with(word.as_str()));
    words.sort_by_key(|word| Reverse(word.len()));
    words
}

/// Whether each of the `wanted` words begins one of these `words`.
pub fn has_all(words: &BTreeSet<String>, wanted: impl IntoIterator<Item: AsRef<str>>) -> bool {
    wanted.into_iter().all(|beginning| {
        let beginning = beginning.as_ref();
        let next = words
            .range::<str, _>((Included(beginning), Unbounded))
            .next();
        next.is_some_and(|word| word.starts_with(beginning))
    })
}

fn fold(word: &str) -> String {
    let mut folded = String::with_capacity(word.len());
    let letters = word.nfkd().flat_map(char::to_lowercase);
    for letter in letters.filter(|it| !is_dropped(*it)).take(WORD_CHARS_MAX) {
        match plain_spelling(letter) {
            Some(plain) => folded.push_str(plain),
            None => folded.push(letter),
        }
    }
    folded.chars().take(WORD_CHARS_MAX).collect()
}

/// Whether people leave out this mark when they type: accents, the vowel signs of Hebrew and
/// Arabic, and variation selectors. The marks of other scripts distinguish words. The same for the
/// spaces and punctuation that some characters decompose to, such as `⑴`.
pub(super) fn is_dropped(mark: char) -> bool {
    let is_separator = mark.is_ascii() && !mark.is_ascii_alphanumeric();
    is_separator
        || matches!(mark,
        '\u{300}'..='\u{36f}'
        | '\u{591}'..='\u{5c7}'
        | '\u{64b}'..='\u{65f}'
        | '\u{670}'
        | '\u{fe00}'..='\u{fe0f}'
        | '\u{e0100}'..='\u{e01ef}')
}

/// How people type a common lower-case letter that Unicode does not decompose.
pub(super) fn plain_spelling(letter: char) -> Option<&'static str> {
    Some(match letter {
        'ß' => "ss",
        'æ' => "ae",
        'œ' => "oe",
        'þ' => "th",
        'ð' | 'đ' => "d",
        'ħ' => "h",
        'ı' => "i",
        'ł' => "l",
        'ø' => "o",
        'ς' => "σ",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::Xxh3;

    use super::*;

    fn finds(search: &str, text: &str) -> bool {
        has_all(&of_value(&Scalar::Text(text.into())), of_search(search))
    }

    #[test]
    fn search_finds_beginnings_in_any_order_case_and_spelling() {
        for (search, text) in [
            ("ben le", "Lee, Benjamín"),
            ("BENJAMÍN", "benjamin"),
            ("benjami\u{301}n", "Benjamín"),
            ("lodz", "Łódź"),
            ("strasse", "STRAẞE"),
            ("soren", "Søren"),
            ("istanbul", "İstanbul"),
            ("οδος", "ΟΔΟΣ"),
            ("елка", "Ёлка"),
            ("שלום", "שָׁלוֹם"),
            ("file 12", "ﬁle１２３ 123"),
            ("example lee", "ann.lee@mail.example"),
            ("brien obrien o'bri", "O’Brien"),
            ("o'neil hawaii", "Oʼneil Hawaiʻi"),
            ("annemarie marie", "Anne-Marie"),
            ("bobby", "Bob\u{ad}by"),
            ("京", "東京タワー"),
            ("タワ", "東京ﾀﾜｰ"),
            ("か\u{3099}", "ながい"),
            ("", "any"),
            ("?!", ""),
        ] {
            assert!(finds(search, text), "{search} in {text}");
        }
        for (search, text) in [
            ("jamin", "Benjamin"),
            ("annlee", "Ann - Lee"),
            ("ben lee x", "Lee, Benjamín"),
            ("benjamins", "Benjamin"),
            ("कि", "का"),
            ("a", ""),
        ] {
            assert!(!finds(search, text), "{search} in {text}");
        }
    }

    #[test]
    fn search_needs_only_its_longest_words() {
        assert_eq!(of_search("le Lee b ben, lee bo"), ["lee", "ben", "bo"]);
    }

    #[test]
    fn list_has_the_words_of_its_texts() {
        let beginnings = indexed(br#"["Ab ac", 5, ["x"], "b"]"#, "").unwrap();
        assert!(beginnings.iter().eq(["a", "ab", "ac", "b"]));
    }

    #[test]
    fn long_words_are_compared_by_their_beginnings() {
        let long = "ß".repeat(WORD_CHARS_MAX);
        assert_eq!(of_search(&long), ["s".repeat(WORD_CHARS_MAX)]);
    }

    /// See the module's comment before you change the checksum.
    #[test]
    fn words_of_characters_never_change() {
        let mut checksum = Xxh3::new();
        for character in char::MIN..=char::MAX {
            for word in of_text(&format!("{character}{character}")) {
                checksum.update(&u32::from(character).to_be_bytes());
                checksum.update(word.as_bytes());
            }
        }
        assert_eq!(checksum.digest(), 0xf7c5_645e_d3ab_08d8);
    }

    /// Unicode 17.0 has assigned these letters, and the normaliser knows that version.
    #[test]
    fn characters_of_a_later_unicode_separate_words() {
        assert!(unicode_normalization::UNICODE_VERSION >= (17, 0, 0));
        assert_eq!(of_search("b\u{a7ce}a\u{a7f1}"), ["b", "a"]);
    }
}
