//! Splits a string into the tokens that searches compare, and folds their spelling.
//!
//! The parent module explains why the result must never change.

use std::sync::LazyLock;

use regex::Regex;
use unicode_normalization::UnicodeNormalization as _;

use crate::indexes::words::{JOINERS, is_dropped, plain_spelling};

pub(super) const ZERO_WIDTH_JOINER: char = '\u{200d}';

/// The signs that can end a word, as in `c++` and `c#`.
pub(super) const SIGNS: [char; 2] = ['+', '#'];

/// Punctuation inside a word of a script without spaces, as in the Thai abbreviation `ธ.ค.`.
pub(super) const INNER_PUNCTUATION: [&str; 2] = [".", "_"];

/// The characters of scripts that have no spaces between words. The listed code points are the
/// Japanese length, repetition and voicing marks, which Unicode assigns to no single script.
const UNSPACED: &str = r"[
    [\p{Han} \p{Hiragana} \p{Katakana} \p{Bopomofo} \p{Yi} \p{Thai} \p{Lao} \p{Khmer} \p{Myanmar}
     \p{Tai_Le} \p{New_Tai_Lue} \p{Tai_Tham} \p{Tai_Viet} \p{Javanese} \p{Balinese}
     \u3006 \u3031-\u3035 \u30fc \uff70 \uff9e \uff9f]
    && [\p{L} \p{N} \p{M} \p{So}] && \p{Age=16.0}]";

/// Emoji, currency signs and other symbols. The symbols of ASCII other than `$`, and their wide
/// forms, serve as punctuation. Trademark signs and replacement characters come along with pasted
/// text, and a search must not require them.
const SYMBOL: &str = r"[
    [\p{Sc} [[\p{So} \p{Sm} \p{Emoji}]
             -- [\x00-\x7f \uff01-\uff5e \u00a9 \u00ae \u2120 \u2122 \ufffc \ufffd]]]
    && \p{Age=16.0}]";

/// How a search compares a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Letters and digits of a script with spaces, and any final [`SIGNS`]. Found by a prefix.
    Word,
    /// Characters of a script without spaces. Found by any substring.
    Run,
    /// One symbol, flag or emoji sequence. Found as a whole.
    Symbol,
}

impl Kind {
    /// In the order of precedence, because a few letters are also emoji.
    const ALL: [Self; 3] = [Self::Run, Self::Word, Self::Symbol];

    fn pattern(self) -> String {
        match self {
            Self::Run => {
                format!(r"{UNSPACED} [{UNSPACED} [\p{{Inherited}} && \p{{M}} && \p{{Age=16.0}}]]*")
            }
            Self::Word => format!(
                r"[[\p{{L}} \p{{N}} \p{{M}}] -- [{UNSPACED} \u02bb \u02bc] && \p{{Age=16.0}}]+
                [+\#\uff0b\uff03\u266f]{{0,3}}"
            ),
            // The flags of countries, the flags of regions, keycaps, and sequences of emoji with
            // variation selectors and skin tones (Unicode Technical Standard #51, section 1.4).
            Self::Symbol => {
                let emoji = format!(r"{SYMBOL} [\ufe0e\ufe0f\x{{1f3fb}}-\x{{1f3ff}}]*");
                format!(
                    r"[\x{{1f1e6}}-\x{{1f1ff}}]{{2}}
                    | \x{{1f3f4}} [\x{{e0020}}-\x{{e007f}}]{{1,8}}
                    | [\#*] \ufe0f? \u20e3
                    | {emoji} (?: \u200d {emoji} ){{0,4}}"
                )
            }
        }
    }

    /// Returns the kind of a match of [`TOKEN`].
    fn of(token: &str) -> Self {
        static RUN: LazyLock<Regex> = LazyLock::new(|| compile(&format!("^{UNSPACED}")));
        static WORD: LazyLock<Regex> = LazyLock::new(|| compile(r"^[\p{L}\p{N}\p{M}]"));
        if RUN.is_match(token) {
            Self::Run
        } else if WORD.is_match(token) {
            Self::Word
        } else {
            Self::Symbol
        }
    }
}

static TOKEN: LazyLock<Regex> = LazyLock::new(|| compile(&Kind::ALL.map(Kind::pattern).join("|")));

fn compile(pattern: &str) -> Regex {
    Regex::new(&format!("(?x){pattern}")).unwrap_or_else(|error| unreachable!("{error}"))
}

#[derive(Debug)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    /// The folded spelling. It is empty for a word that consists of accents.
    pub text: String,
    /// The characters between the previous token and this token.
    pub gap: &'a str,
}

impl Token<'_> {
    /// Whether people also write this token and the `next` token without the gap between them.
    pub(super) fn joins(&self, next: &Self) -> bool {
        // U+2011 is the non-breaking hyphen.
        let is_joiner = JOINERS.contains(&next.gap) || next.gap == "\u{2011}";
        match (self.kind, next.kind) {
            (Kind::Word, Kind::Word) => is_joiner && !self.text.ends_with(SIGNS),
            // Invisible word boundaries, and the dots between the parts of a foreign name.
            (Kind::Run, Kind::Run) => {
                is_joiner
                    || INNER_PUNCTUATION.contains(&next.gap)
                    || ["\u{200b}", "\u{2060}", "\u{b7}", "\u{30fb}", "\u{ff65}"]
                        .contains(&next.gap)
            }
            _ => false,
        }
    }
}

/// Returns the tokens of `text` in their order.
pub(super) fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut end = 0;
    let tokens = TOKEN.find_iter(text).map(|found| {
        let gap = &text[end..found.start()];
        end = found.end();
        let kind = Kind::of(found.as_str());
        let text = match kind {
            Kind::Word => fold_word(found.as_str()),
            Kind::Run => fold_run(found.as_str()),
            Kind::Symbol => fold_symbol(found.as_str()),
        };
        Token { kind, text, gap }
    });
    tokens.collect()
}

/// Removes case, accents and ligatures. Hangul syllables become letters, so that a syllable that
/// is still being typed is a prefix of the complete syllable.
fn fold_word(word: &str) -> String {
    let letters = word.trim_end_matches(['+', '#', '＋', '＃', '♯']);
    let mut folded = String::with_capacity(word.len());
    let lower_case = letters.nfkd().flat_map(char::to_lowercase);
    for letter in lower_case.filter(|it| !is_dropped(*it)) {
        match plain_spelling(letter) {
            Some(plain) => folded.push_str(plain),
            None => folded.push(letter),
        }
    }
    if !folded.is_empty() {
        let signs = word[letters.len()..].chars();
        folded.extend(signs.map(|sign| {
            if matches!(sign, '+' | '＋') {
                '+'
            } else {
                '#'
            }
        }));
    }
    folded
}

/// Composes characters, so that a substring cannot match a part of a character: `か` must not find
/// `が`. NFKC splits the Thai and Lao vowel AM, which is therefore composed again.
fn fold_run(run: &str) -> String {
    let folded: String = run.nfkc().filter(|it| !is_dropped(*it)).collect();
    folded
        .replace("\u{e4d}\u{e32}", "\u{e33}")
        .replace("\u{ecd}\u{eb2}", "\u{eb3}")
}

/// Removes variation selectors and skin tones, and replaces wide currency signs.
fn fold_symbol(symbol: &str) -> String {
    if symbol.starts_with(['＄', '￠', '￡', '￥', '￦']) {
        return symbol.nfkc().take(1).collect();
    }
    let is_variant = |it| matches!(it, '\u{fe0e}' | '\u{fe0f}' | '\u{1f3fb}'..='\u{1f3ff}');
    // A skin tone without an emoji before it is a symbol itself.
    let kept = symbol
        .char_indices()
        .filter(|(at, it)| *at == 0 || !is_variant(*it));
    kept.map(|(_, it)| it).collect()
}
