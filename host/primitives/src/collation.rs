//! Compares texts in the order of a language, with the data of CLDR.

use std::cmp::Ordering;

use icu_collator::CollatorBorrowed;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, Strength};
use icu_locale_core::Locale;

use crate::error::{Error, Result, check_limit, invalid_data};

const LOCALE_BYTES_MAX: usize = 256;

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
        self.order.compare(left, right)
    }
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
