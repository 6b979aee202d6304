//! Bugs that a test can turn on, to show that its checker finds them.

use std::sync::LazyLock;

/// A step that a host leaves out or takes too late.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlantedBug {
    /// `no-intents`: a validation ignores the writes that are not applied yet.
    NoIntents,
    /// `validate-first`: a transaction validates its reads before it publishes its writes.
    ValidateFirst,
    /// `no-wait-for-applier`: a validation does not see the entry that was applied last.
    NoWaitForApplier,
    /// `memo-no-incarnation`: a memoized result outlives the deletion of its object.
    MemoNoIncarnation,
    /// `memo-no-caller`: all callers that `authorize` admits share a memoized result.
    MemoNoCaller,
}

/// Whether the environment variable `OPRC_TEST_BUG` names this bug. Always `false` in builds
/// without debug assertions.
#[inline]
pub fn is_planted(bug: PlantedBug) -> bool {
    static PLANTED: LazyLock<Option<PlantedBug>> =
        LazyLock::new(|| match std::env::var("OPRC_TEST_BUG").ok()?.as_str() {
            "no-intents" => Some(PlantedBug::NoIntents),
            "validate-first" => Some(PlantedBug::ValidateFirst),
            "no-wait-for-applier" => Some(PlantedBug::NoWaitForApplier),
            "memo-no-incarnation" => Some(PlantedBug::MemoNoIncarnation),
            "memo-no-caller" => Some(PlantedBug::MemoNoCaller),
            _ => None,
        });
    cfg!(debug_assertions) && *PLANTED == Some(bug)
}
