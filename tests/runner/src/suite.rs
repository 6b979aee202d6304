//! The suite of a test, which follows from its attribute `#[ignore = "REASON"]`.

/// When a test runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suite {
    /// Always, also in `cargo test`. The test has no `#[ignore]`.
    Quick,
    /// With `--all`. This is the default for an ignored test, so that none is left out by mistake.
    Long,
    /// With `--all`, if the user may create network namespaces. The reason is `needs root`.
    Root,
    /// Never: a person, a script or another test starts it. The reason begins with `manual: `.
    Manual,
}

impl Suite {
    /// The suite of a test that is ignored for this reason, or is not ignored.
    pub(crate) fn of(ignore_reason: Option<&str>) -> Self {
        match ignore_reason {
            None => Self::Quick,
            Some("needs root") => Self::Root,
            Some(reason) if reason.starts_with("manual: ") => Self::Manual,
            Some(_) => Self::Long,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_test_is_in_the_long_suite_unless_its_reason_says_otherwise() {
        assert_eq!(Suite::of(None), Suite::Quick);
        for reason in ["slow", "needs Node.js", "manual pages are slow", ""] {
            assert_eq!(Suite::of(Some(reason)), Suite::Long, "{reason}");
        }
        assert_eq!(Suite::of(Some("needs root")), Suite::Root);
        assert_eq!(Suite::of(Some("manual: a measurement")), Suite::Manual);
    }
}
