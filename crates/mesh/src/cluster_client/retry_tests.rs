//! Which failed attempts are retried, and after which pause.

#![allow(clippy::unwrap_used)]
use super::*;

const SOON: Duration = Duration::from_secs(5);

const IDEMPOTENCIES: [Idempotency; 3] = [
    Idempotency::None,
    Idempotency::Safe,
    Idempotency::Idempotent,
];

fn attempt(idempotency: Idempotency, earlier_failures: u32) -> FailedAttempt {
    FailedAttempt {
        idempotency,
        may_have_run: false,
        single_host: false,
        found_follower: false,
        earlier_failures,
        since_first_failure: Duration::ZERO,
        time_left: SOON,
    }
}

fn failed(code: Code, effect: Execution) -> AttemptError {
    AttemptError::Failed(NodeId(1), Problem::new(code, "x").with_execution(effect))
}

fn execution(decision: RetryDecision) -> Option<Execution> {
    match decision {
        RetryDecision::Retry { .. } => None,
        RetryDecision::Fail(problem) => Some(problem.execution()),
    }
}

/// The deadline may pass between a lost attempt and the next one.
#[test]
fn call_that_ends_after_a_lost_attempt_may_have_run() {
    let late = || Problem::new(Code::Deadline, "late").with_execution(Execution::NotRun);
    let mut retries = RetryState::new(Instant::now() + Duration::from_mins(1));
    assert_eq!(retries.final_problem(late()).execution(), Execution::NotRun);
    let lost = Problem::new(Code::Unavailable, "lost").with_execution(Execution::Unknown);
    retries.record_failure(
        AttemptError::Failed(NodeId(1), lost),
        Idempotency::Idempotent,
    );
    assert_eq!(
        retries.final_problem(late()).execution(),
        Execution::Unknown
    );
}

/// The whole table: what is retried, and the execution that the other errors report.
#[test]
fn operation_that_may_have_run_is_retried_only_if_idempotent() {
    use Execution::{NotRun, Unknown, Unspecified};
    for &code in Code::ALL {
        for effect in [Unspecified, NotRun, Unknown] {
            for idempotency in IDEMPOTENCIES {
                let actual = execution(decide(attempt(idempotency, 0), failed(code, effect)));
                let expected = match (code, effect, idempotency) {
                    (Code::NotLeader | Code::StaleClass, ..)
                    | (
                        Code::Unavailable | Code::NoQuorum,
                        _,
                        Idempotency::Safe | Idempotency::Idempotent,
                    )
                    | (Code::Unavailable | Code::NoQuorum, NotRun, _) => None,
                    (Code::Deadline, _, Idempotency::Safe) => Some(NotRun),
                    (Code::Unavailable | Code::NoQuorum, ..)
                    | (
                        Code::Deadline | Code::Internal,
                        Unspecified,
                        Idempotency::None | Idempotency::Idempotent,
                    ) => Some(Unknown),
                    _ => Some(effect),
                };
                assert_eq!(actual, expected, "{code:?} {effect:?} {idempotency:?}");
            }
        }
    }
}

#[test]
fn first_redirects_are_followed_without_a_pause() {
    let moved = |leader| {
        let problem = Problem {
            leader,
            ..Problem::new(Code::NotLeader, "moved")
        };
        AttemptError::Failed(NodeId(1), problem)
    };
    for failures in 0..IMMEDIATE_REDIRECTS_MAX {
        assert_eq!(
            decide(attempt(Idempotency::None, failures), moved(2)),
            RetryDecision::Retry {
                pause: Duration::ZERO,
                redirect: Some(NodeId(2))
            }
        );
    }
    assert!(
        matches!(decide(attempt(Idempotency::None, IMMEDIATE_REDIRECTS_MAX), moved(2)), RetryDecision::Retry { pause, redirect: None } if !pause.is_zero())
    );
    // a follower that names no leader or itself does not redirect
    for leader in [0, 1] {
        assert!(
            matches!(decide(attempt(Idempotency::None, 0), moved(leader)), RetryDecision::Retry { pause, redirect: None } if !pause.is_zero())
        );
    }
}

#[test]
fn operation_of_a_single_host_is_not_retried() {
    let fixed = FailedAttempt {
        single_host: true,
        ..attempt(Idempotency::None, 0)
    };
    for code in [Code::NotLeader, Code::StaleClass, Code::Unavailable] {
        assert_eq!(
            execution(decide(fixed, failed(code, Execution::NotRun))),
            Some(Execution::NotRun),
            "{code:?}"
        );
    }
}

#[test]
fn pauses_grow_to_the_maximum_and_end_before_the_deadline() {
    let mut last = Duration::ZERO;
    for failures in [0, 1, 5, 31, 32, 63, 64, u32::MAX] {
        let RetryDecision::Retry {
            pause,
            redirect: None,
        } = decide(attempt(Idempotency::None, failures), AttemptError::NoHost)
        else {
            panic!("{failures}")
        };
        assert!(
            pause >= last && pause <= BACKOFF.max(),
            "{failures}: {pause:?}"
        );
        last = pause;
    }
    let late = FailedAttempt {
        time_left: BACKOFF.max(),
        ..attempt(Idempotency::Safe, 9)
    };
    assert_eq!(
        execution(decide(late, AttemptError::NoHost)),
        Some(Execution::NotRun)
    );
    assert_eq!(
        execution(decide(
            late,
            failed(Code::NotLeader, Execution::Unspecified)
        )),
        Some(Execution::NotRun)
    );
    // the host's own retry time applies
    let problem = Problem::new(Code::Unavailable, "x")
        .with_execution(Execution::NotRun)
        .retry_after_ms(700);
    assert_eq!(
        decide(
            attempt(Idempotency::None, 0),
            AttemptError::Failed(NodeId(1), problem)
        ),
        RetryDecision::Retry {
            pause: Duration::from_millis(700),
            redirect: None
        }
    );
}

#[test]
fn host_that_wants_no_retry_before_the_deadline_gets_none() {
    let problem = Problem::new(Code::Unavailable, "the object is held").retry_after_ms(120_000);
    let error = AttemptError::Failed(NodeId(1), problem.with_execution(Execution::NotRun));
    let redirected = FailedAttempt {
        found_follower: true,
        ..attempt(Idempotency::Idempotent, 1)
    };
    let RetryDecision::Fail(problem) = decide(redirected, error) else {
        panic!("it is retried")
    };
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::Unavailable, Execution::NotRun)
    );
}

#[test]
fn search_for_a_leader_ends() {
    let searched = |ms| FailedAttempt {
        since_first_failure: Duration::from_millis(ms),
        ..attempt(Idempotency::None, 9)
    };
    let codes = [Code::NotLeader, Code::NoQuorum, Code::Unavailable];
    for code in codes {
        let again = decide(searched(SEARCH_MS_MAX - 1), failed(code, Execution::NotRun));
        assert!(matches!(again, RetryDecision::Retry { .. }), "{code:?}");
        let answer = decide(searched(SEARCH_MS_MAX), failed(code, Execution::NotRun));
        assert_eq!(execution(answer), Some(Execution::NotRun), "{code:?}");
    }
    // the leader is gone and the others follow: that is a lost quorum, whatever the last attempt
    // failed with
    let without_leader = FailedAttempt {
        found_follower: true,
        ..searched(SEARCH_MS_MAX)
    };
    for error in [
        failed(Code::Unavailable, Execution::NotRun),
        AttemptError::NoHost,
    ] {
        let RetryDecision::Fail(problem) = decide(without_leader, error) else {
            panic!("it is retried")
        };
        assert_eq!(
            (problem.kind(), problem.execution()),
            (Code::NoQuorum, Execution::NotRun)
        );
    }
    // the host will learn of the deployment
    let stale = decide(
        searched(SEARCH_MS_MAX),
        failed(Code::StaleClass, Execution::Unspecified),
    );
    assert!(matches!(stale, RetryDecision::Retry { .. }));
}

/// The last attempt did not run; an earlier one may have.
#[test]
fn unknown_outcome_is_reported_until_the_operation_answers() {
    let start = Instant::now();
    for (idempotency, first, expected) in [
        (
            Idempotency::Idempotent,
            Execution::Unknown,
            Execution::Unknown,
        ),
        (
            Idempotency::Idempotent,
            Execution::NotRun,
            Execution::NotRun,
        ),
        (Idempotency::Safe, Execution::Unknown, Execution::NotRun),
    ] {
        let mut retries = RetryState::new(start + Duration::from_mins(1));
        let again = retries.record_failure_at(start, failed(Code::Unavailable, first), idempotency);
        assert!(matches!(again, RetryDecision::Retry { .. }));
        let last = start + Duration::from_millis(SEARCH_MS_MAX);
        for code in [
            Code::NotLeader,
            Code::NoQuorum,
            Code::Unavailable,
            Code::DiskFull,
        ] {
            let answer =
                retries.record_failure_at(last, failed(code, Execution::NotRun), idempotency);
            assert_eq!(
                execution(answer),
                Some(expected),
                "{idempotency:?} {code:?}"
            );
        }
        // an error of the function itself is the outcome of the first attempt that ran
        let answer = retries.record_failure_at(
            last,
            failed(Code::FunctionError, Execution::Unspecified),
            idempotency,
        );
        assert_eq!(execution(answer), Some(Execution::Unspecified));
    }
}

#[test]
fn search_time_starts_at_the_first_failure() {
    let start = Instant::now();
    let mut retries = RetryState::new(start + Duration::from_mins(1));
    let first = start + Duration::from_secs(30);
    let again = retries.record_failure_at(
        first,
        failed(Code::NotLeader, Execution::NotRun),
        Idempotency::None,
    );
    assert!(matches!(again, RetryDecision::Retry { .. }));
    let last = first + Duration::from_millis(SEARCH_MS_MAX);
    let RetryDecision::Fail(problem) =
        retries.record_failure_at(last, AttemptError::NoHost, Idempotency::None)
    else {
        panic!("it is retried")
    };
    assert_eq!((problem.kind(), retries.failures), (Code::NoQuorum, 2));
}

/// A follower redirects the call, the leader works on it and is lost, and the election takes a
/// while.
#[test]
fn search_begins_again_after_a_host_has_served_the_call() {
    let start = Instant::now();
    let search = Duration::from_millis(SEARCH_MS_MAX);
    let idempotency = Idempotency::Idempotent;
    let lost = || failed(Code::Unavailable, Execution::Unknown);
    for (attempt_ms, is_retried) in [(SERVED_MS_MIN - 1, false), (SERVED_MS_MIN, true)] {
        let mut retries = RetryState::new(start + Duration::from_mins(1));
        let redirect = failed(Code::NotLeader, Execution::NotRun);
        retries.record_failure_at(start, redirect, idempotency);
        let attempt = Duration::from_millis(attempt_ms);
        retries.record_duration(NodeId(1), attempt);
        retries.record_failure_at(start + attempt, lost(), idempotency);
        let decision = retries.record_failure_at(start + search, AttemptError::NoHost, idempotency);
        assert_eq!(execution(decision).is_none(), is_retried, "{attempt_ms}");
        assert_eq!(retries.found_follower, !is_retried, "{attempt_ms}");
        assert!(retries.may_have_run());
    }
}

#[test]
fn host_that_fails_slowly_does_not_prolong_the_search_twice() {
    let start = Instant::now();
    let search = Duration::from_millis(SEARCH_MS_MAX);
    let mut retries = RetryState::new(start + Duration::from_mins(1));
    let is_retried = [(1, 1), (2, 2), (3, 2)].map(|(round, node)| {
        let problem = Problem::new(Code::NoQuorum, "x");
        retries.record_duration(NodeId(node), search);
        let error = AttemptError::Failed(NodeId(node), problem);
        let now = start + search * round;
        execution(retries.record_failure_at(now, error, Idempotency::Safe)).is_none()
    });
    assert_eq!(is_retried, [true, true, false]);
}

/// Lets a leader hold a call back for `seconds`. Returns the seconds that the caller and the run
/// have left, or `None` if the call has failed.
async fn held_back(mut retries: RetryState, seconds: u64) -> Option<[u64; 2]> {
    for _ in 0..seconds {
        let problem = Problem::handover(Duration::from_secs(1));
        retries.record_handover(&problem, Duration::ZERO);
        let error = AttemptError::Failed(NodeId(1), problem);
        match retries.record_failure(error, Idempotency::Idempotent) {
            RetryDecision::Retry { pause, .. } => tokio::time::advance(pause).await,
            RetryDecision::Fail(_) => return None,
        }
    }
    Some([retries.deadline(), retries.run_deadline()].map(|it| (it - Instant::now()).as_secs()))
}

#[tokio::test(start_paused = true)]
async fn call_that_has_not_run_gets_the_time_of_a_handover_back() {
    let fixed = || RetryState::new(Instant::now() + Duration::from_secs(10));
    let patient = || fixed().patient(true);
    assert_eq!(held_back(fixed(), 8).await, Some([2, 10]));
    assert_eq!(held_back(fixed(), 20).await, None);
    assert_eq!(held_back(patient(), 20).await, Some([10, 10]));
    assert_eq!(held_back(patient(), 80).await, None);

    let mut uncertain = patient();
    let lost = Problem::new(Code::Unavailable, "lost").with_execution(Execution::Unknown);
    uncertain.record_failure(
        AttemptError::Failed(NodeId(1), lost),
        Idempotency::Idempotent,
    );
    assert_eq!(held_back(uncertain, 20).await, None);
}
