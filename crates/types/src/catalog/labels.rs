//! The labels of a host, and the selector of a grid.

use std::fmt;
use std::str::FromStr;

use crate::id::{IdError, Label};

/// A set of labels. A key may have several values, so that a host can be in several pools.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Labels {
    /// Each one is a [`Label`]. Sorted, and without duplicates.
    #[prost(string, repeated, tag = "1")]
    labels: Vec<String>,
}

impl Labels {
    /// The labels as `KEY=VALUE`, sorted.
    pub fn as_slice(&self) -> &[String] {
        &self.labels
    }

    /// Whether there is no label.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    /// Whether the set has this label, given as `KEY=VALUE`.
    pub fn contains(&self, label: &str) -> bool {
        self.labels.iter().any(|own| own == label)
    }
}

impl FromIterator<Label> for Labels {
    fn from_iter<I: IntoIterator<Item = Label>>(labels: I) -> Self {
        let mut labels: Vec<_> = labels.into_iter().map(|label| label.to_string()).collect();
        labels.sort();
        labels.dedup();
        Self { labels }
    }
}

/// Parses labels that commas separate. An empty text has none.
impl FromStr for Labels {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.split_terminator(',').map(Label::parse).collect()
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.labels.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_a_sorted_set_of_keys_with_values() {
        let parse = |text: &str| text.parse::<Labels>().map(|labels| labels.to_string());
        assert_eq!(parse("b=1,a.io/x=2,b=1").unwrap(), "a.io/x=2,b=1");
        assert_eq!(parse("").unwrap(), "");

        let longest = format!("a={}", "b".repeat(63));
        assert!(parse(&longest).is_ok());
        for invalid in [
            "a",
            "a=",
            "=b",
            "a=b=c",
            "a=b c",
            ",",
            &format!("{longest}b"),
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
