//! Divides the tests by what they need of the processors, so that unlike tests run side by side.
//!
//! Most tests often wait, but have deadlines, so they fail on an overloaded machine. Time runs from
//! left to right here, and the lanes above each other share the processors:
//!
//! ```text
//! normal priority   | Cluster | EndToEnd        | Languages |
//!                             | Crates          |
//!                   | Waiting ...
//! low priority      | builds, doc tests, fuzzing | Computing ...
//! ```

use std::time::Duration;

use crate::priority::Priority;

/// Parts of the names of tests that wait for about 15 s or more, and compute next to nothing.
const WAITING: [&str; 14] = [
    "::upgrade_cuts_no_long_call_and_repeats_no_post",
    "::slow_bucket::waits_",
    "mesh/integration ",
    "::schedule_runs_in_time_and_is_listed",
    "::task_streams_for_two_minutes",
    "::accepted_calls_survive_a_host_crash",
    "::component_for_wasi_0_3_runs_with_the_same_rules",
    "::error_codes_match_across_protocols",
    "::every_protocol_has_the_same_outcome",
    "::gateway_can_start_first",
    "::gateway_survives_a_host_restart",
    "::permissions_and_origins_are_checked",
    "::stalled_body_times_out",
    "::streams_end_with_their_token",
];
/// Parts of the names of tests that run in simulated time, or have no time at all.
const COMPUTING: [&str; 3] = [
    "simulator/seeds ",
    "::interleaving_tests::",
    "::simulation_tests::",
];

/// Tests that run at the same stage of a run, one binary after another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Each test has five processes under load, and leases of a second.
    Cluster,
    /// The other tests of real processes.
    EndToEnd,
    /// Unit tests, the tests of single crates, and the fixtures, whose servers mostly wait.
    Crates,
    /// These would leave the processors idle at the end of another lane.
    Waiting,
    /// These have no deadlines, so they can use the time that the other lanes leave.
    Computing,
    /// These build components of up to 64 MiB, and have hosts compile them.
    ///
    /// A host compiles with low priority, so beside other work of normal priority a compilation
    /// takes 10 to 40 times as long. This lane therefore comes last, and has the lowest priority:
    /// then its build tools and the compilers get equal parts. It keeps all processors busy.
    Languages,
}

impl Lane {
    /// The lane of the test with this full name, such as `tests/e2e calls::turns::name`.
    pub(crate) fn of(name: &str) -> Self {
        let has_any = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
        if has_any(&WAITING) {
            Self::Waiting
        } else if has_any(&COMPUTING) {
            Self::Computing
        } else if name.starts_with("tests/e2e guest_languages::") {
            Self::Languages
        } else if name.starts_with("tests/e2e ") {
            Self::EndToEnd
        } else if name.starts_with("tests/cluster ") {
            Self::Cluster
        } else {
            Self::Crates
        }
    }

    pub(crate) fn priority(self) -> Priority {
        match self {
            Self::Computing | Self::Languages => Priority::Lowest,
            _ => Priority::Normal,
        }
    }

    /// A test that takes longer is stopped, with the rest of its binary.
    pub(crate) fn test_time_max(self) -> Duration {
        match self {
            // Most of this time can pass while other lanes have the processors.
            Self::Computing => Duration::from_mins(45),
            _ => Duration::from_mins(15),
        }
    }

    /// How many of its tests run at a time for each processor.
    pub(crate) fn tests_per_core(self) -> usize {
        match self {
            Self::Cluster | Self::Computing => 1,
            // More builds at once would only bring each closer to its time limit.
            Self::Crates | Self::Waiting | Self::Languages => 2,
            Self::EndToEnd => 3,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lane_follows_from_the_binary_unless_the_test_is_listed() {
        for (name, lane) in [
            ("tests/cluster failover::name", Lane::Cluster),
            ("tests/e2e calls::turns::name", Lane::EndToEnd),
            ("tests/e2e guest_languages::name", Lane::Languages),
            ("odgm locks::tests::name", Lane::Crates),
            ("odgm locks::interleaving_tests::name", Lane::Computing),
            ("mesh/integration router::name", Lane::Waiting),
        ] {
            assert_eq!(Lane::of(name), lane, "{name}");
        }
    }
}
