//! Patterns of class names in scopes and manifests: `Order`, `Shop*` or `*`.

use std::fmt;

use crate::id::ClassName;

/// A class name, a beginning of class names followed by `*`, or `*` for all classes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClassPattern(String);

impl ClassPattern {
    /// All classes.
    pub fn all() -> Self {
        Self("*".to_owned())
    }

    /// Parses a pattern. `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let name = text.strip_suffix('*').unwrap_or(text);
        let is_valid = text == "*" || ClassName::parse(name).is_ok();
        is_valid.then(|| Self(text.to_owned()))
    }

    /// The text of the pattern.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the pattern matches every class.
    pub fn is_all(&self) -> bool {
        self.0 == "*"
    }

    /// Whether the pattern matches this class.
    pub fn matches(&self, class: &str) -> bool {
        matches(&self.0, class)
    }

    /// Whether the pattern matches each class that `other` matches.
    pub fn covers(&self, other: &Self) -> bool {
        match other.0.strip_suffix('*') {
            None => self.matches(&other.0),
            Some(prefix) => self
                .0
                .strip_suffix('*')
                .is_some_and(|own| prefix.starts_with(own)),
        }
    }
}

impl fmt::Display for ClassPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Whether the text of a [`ClassPattern`] matches a class.
fn matches(pattern: &str, class: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => class.starts_with(prefix),
        None => pattern == class,
    }
}

/// Classes that are named by patterns, as the catalog stores them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClassPatterns {
    /// Each one is a [`ClassPattern`]. Without any, no class matches.
    #[prost(string, repeated, tag = "1")]
    pub patterns: Vec<String>,
}

impl ClassPatterns {
    /// The patterns, sorted and without duplicates.
    pub fn new(patterns: impl IntoIterator<Item = ClassPattern>) -> Self {
        let mut patterns: Vec<_> = patterns.into_iter().map(|pattern| pattern.0).collect();
        patterns.sort();
        patterns.dedup();
        Self { patterns }
    }

    /// Whether one of the patterns matches this class.
    pub fn contain(&self, class: &str) -> bool {
        self.patterns.iter().any(|pattern| matches(pattern, class))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn pattern_covers_what_it_matches() {
        let pattern = |text| ClassPattern::parse(text).unwrap();
        for (covering, covered, expected) in [
            ("*", "*", true),
            ("*", "Shop*", true),
            ("*", "Shop", true),
            ("Shop*", "Shop", true),
            ("Shop*", "ShopOrder", true),
            ("Shop*", "ShopOrder*", true),
            ("Shop*", "Sho*", false),
            ("Shop*", "*", false),
            ("Shop*", "Kv", false),
            ("Shop", "Shop", true),
            ("Shop", "Shop*", false),
            ("Shop", "ShopOrder", false),
        ] {
            assert_eq!(
                pattern(covering).covers(&pattern(covered)),
                expected,
                "{covering} {covered}"
            );
        }
        for invalid in ["", "**", "*Shop", "Sh*op", "Shop**", "a b", "9*"] {
            assert_eq!(ClassPattern::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn no_pattern_matches_nothing() {
        let patterns = |texts: &[&str]| {
            ClassPatterns::new(texts.iter().map(|text| ClassPattern::parse(text).unwrap()))
        };
        assert!(!patterns(&[]).contain("Shop"));
        let shop = patterns(&["Shop*", "Audit", "Shop*"]);
        assert_eq!(shop.patterns, ["Audit", "Shop*"]);
        assert!(shop.contain("ShopOrder") && shop.contain("Audit") && !shop.contain("Audits"));
    }
}
