//! Parses floating-point numbers that anyone can choose.

use std::str::FromStr;

use lexical_parse_float::FromLexical;

/// The standard library parses longer texts. Its slow case matters little at that length, and it
/// has its own results for exponents of six digits. Keys of indexes depend on them.
const SHORT_BYTES_MAX: usize = 4_096;

/// Parses a JSON number as `f32` or `f64`, with the same result as [`str::parse`]: the nearest
/// value, or an infinity.
///
/// The standard library takes 30 µs for a number of 20 digits that is almost halfway between two
/// doubles. This takes under 2 µs.
pub fn parse_float<F: FromLexical + FromStr>(text: &str) -> Option<F> {
    if text.len() <= SHORT_BYTES_MAX {
        F::from_lexical(text.as_bytes()).ok()
    } else {
        text.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn assert_same_as_std(text: &str) {
        let double = text.parse().ok().map(f64::to_bits);
        assert_eq!(parse_float(text).map(f64::to_bits), double, "{text:.80}");
        let single = text.parse().ok().map(f32::to_bits);
        assert_eq!(parse_float(text).map(f32::to_bits), single, "{text:.80}");
    }

    #[test]
    fn hard_cases_are_rounded_like_the_standard_library() {
        for text in [
            "-0",
            "12345000000000000527e289",
            "9007199254740993",
            "2.4703282292062327208e-324",
            "2.4703282292062327209e-324",
            "1.7976931348623158079e308",
            "1.7976931348623158080e308",
            "1e99999999999999999999",
            "1e-99999999999999999999",
            &format!("1{}e-700000", "0".repeat(700_000)),
        ] {
            assert_same_as_std(text);
        }
        // only the last digit decides
        for length in [SHORT_BYTES_MAX, SHORT_BYTES_MAX + 1] {
            let text = format!("9007199254740993.{}1", "0".repeat(length - 18));
            assert_eq!(parse_float(&text), Some(9_007_199_254_740_994_f64));
        }
    }

    proptest! {
        #[test]
        fn every_number_is_rounded_like_the_standard_library(
            text in r"-?(0|[1-9][0-9]{0,30})(\.[0-9]{1,30})?([eE][+-]?[0-3]?[0-9]{1,2})?"
        ) {
            assert_same_as_std(&text);
        }
    }
}
