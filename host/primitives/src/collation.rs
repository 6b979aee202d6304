//! Compares texts in the order of a language, with the data of CLDR.

use std::borrow::Cow;
use std::cmp::Ordering;

use icu_collator::CollatorBorrowed;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, Strength};
use icu_locale_core::Locale;
use icu_normalizer::properties::CanonicalCombiningClassMapBorrowed;

use crate::error::{Error, Result, check_limit, invalid_data};

const LOCALE_BYTES_MAX: usize = 256;
/// Combining marks in a row that are ordered together. No language needs more.
const MARKS_MAX: usize = 30;
/// Ends a sequence of marks, and has no weight of its own.
const GRAPHEME_JOINER: char = '\u{34f}';

/// The order of one locale.
pub struct Collator {
    locale: String,
    order: CollatorBorrowed<'static>,
}

impl Collator {
    /// `locale` is a tag of BCP 47, with the options of UTS #35 in its extension `u`.
    pub fn new(locale: String) -> Result<Self> {
        check_limit("the length of the locale", locale.len(), LOCALE_BYTES_MAX)?;
        let parsed = Locale::try_from_str(&locale)
            .map_err(|error| invalid_data(format!("the locale {locale} is invalid: {error}")))?;

        let order = CollatorBorrowed::try_new((&parsed).into(), options(&parsed)?)
            .map_err(|error| Error::Unsupported(format!("the locale {locale}: {error}")))?;
        Ok(Self { locale, order })
    }

    /// The argument of [`Self::new`].
    pub fn locale(&self) -> &str {
        &self.locale
    }

    /// Returns the position of `left` relative to `right`.
    pub fn compare(&self, left: &str, right: &str) -> Ordering {
        self.order.compare(&stream_safe(left), &stream_safe(right))
    }
}

/// Splits long sequences of combining marks, as in section 13 of UAX #15. This keeps the time of a
/// comparison linear.
fn stream_safe(text: &str) -> Cow<'_, str> {
    let mut split = String::new();
    let mut copied = 0;
    let mut marks = 0;
    for (position, character) in text.char_indices() {
        marks = if is_mark(character) { marks + 1 } else { 0 };
        if marks > MARKS_MAX {
            split.push_str(&text[copied..position]);
            split.push(GRAPHEME_JOINER);
            copied = position;
            marks = 1;
        }
    }

    if split.is_empty() {
        return Cow::Borrowed(text);
    }
    Cow::Owned(split + &text[copied..])
}

/// Three Tibetan vowels have no combining class, but consist of marks.
fn is_mark(character: char) -> bool {
    CanonicalCombiningClassMapBorrowed::new().get_u8(character) != 0
        || matches!(character, '\u{f73}' | '\u{f75}' | '\u{f81}')
}

/// Returns the options that the library does not read from a locale itself.
fn options(locale: &Locale) -> Result<CollatorOptions> {
    let mut options = CollatorOptions::default();
    for (key, value) in locale.extensions.unicode.keywords.iter() {
        match (key.as_str(), value.to_string().as_str()) {
            ("ka", "noignore") => {
                options.alternate_handling = Some(AlternateHandling::NonIgnorable);
            }
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            // the parser drops the value `true`
            ("kc", "") => options.case_level = Some(CaseLevel::On),
            ("kc", "false") => options.case_level = Some(CaseLevel::Off),
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("ks", "identic") => options.strength = Some(Strength::Identical),
            ("ka" | "kb" | "kc" | "kr" | "ks" | "kv", _) => {
                let message = format!("the collation option {key}-{value} is not available");
                return Err(Error::Unsupported(message));
            }
            _ => {}
        }
    }
    Ok(options)
}
