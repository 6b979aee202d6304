//! The suite of a test, which follows from its attribute `#[ignore = "REASON"]`, and the shares of
//! the long suite.

use std::fmt;

/// When a test runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suite {
    /// In `cargo test` and `make test`. The test has no `#[ignore]`.
    Quick,
    /// Before each merge. The reason begins with `merge: `.
    Merge,
    /// Before a merge only if its share is chosen. This is the default for an ignored test, so that
    /// none is left out by mistake.
    Long(Share),
    /// Never: a person, a script or another test starts it. The reason begins with `manual: `.
    Manual,
}

impl Suite {
    /// Returns the suite of each test of a binary, given the reasons of all its tests in the order
    /// of their names. A test that is not ignored has no reason.
    ///
    /// The long tests are dealt to the shares in turn. Neighbours cost about the same, so the
    /// shares do too. Each binary begins with a share that depends on its name, because many have
    /// only a few long tests.
    pub(crate) fn of_each<'r>(
        binary: &str,
        ignore_reasons: impl IntoIterator<Item = Option<&'r str>>,
    ) -> Vec<Self> {
        let mut turn: u64 = binary.bytes().map(u64::from).sum();
        let suite_of = |reason: Option<&str>| match reason {
            None => Self::Quick,
            Some(reason) if reason.starts_with("merge: ") => Self::Merge,
            Some(reason) if reason.starts_with("manual: ") => Self::Manual,
            Some(_) => {
                turn += 1;
                Self::Long(Share::in_turn(turn))
            }
        };
        ignore_reasons.into_iter().map(suite_of).collect()
    }
}

/// One of the parts into which the long suite is divided. Its text is its number, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share(u64);

impl Share {
    /// More shares make `.ci/run` shorter, and let a fault go unseen for more merges.
    pub(crate) const COUNT: u64 = 8;

    /// The share with this number. `None` if there is none.
    pub(crate) fn numbered(number: u64) -> Option<Self> {
        (1..=Self::COUNT).contains(&number).then_some(Self(number))
    }

    /// The share that gets item `turn` if items are dealt to all shares in turn.
    pub(crate) const fn in_turn(turn: u64) -> Self {
        Self(turn % Self::COUNT + 1)
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suite(reason: Option<&str>) -> Suite {
        Suite::of_each("odgm", [reason])[0]
    }

    #[test]
    fn ignored_test_is_in_the_long_suite_unless_its_reason_says_otherwise() {
        assert_eq!(suite(None), Suite::Quick);
        for reason in ["slow", "needs root", "manual pages are slow", "merges", ""] {
            assert!(matches!(suite(Some(reason)), Suite::Long(_)), "{reason}");
        }
        assert_eq!(suite(Some("merge: a cluster")), Suite::Merge);
        assert_eq!(suite(Some("manual: a measurement")), Suite::Manual);
    }

    #[test]
    fn shares_have_equal_sizes_whatever_lies_between_the_long_tests() {
        let reasons = [Some("slow"), None, Some("merge: a cluster")].repeat(120);
        let suites = Suite::of_each("odgm", reasons);
        for share in (1..=Share::COUNT).filter_map(Share::numbered) {
            let members = suites.iter().filter(|suite| **suite == Suite::Long(share));
            assert_eq!(members.count() as u64, 120 / Share::COUNT);
        }
    }
}
