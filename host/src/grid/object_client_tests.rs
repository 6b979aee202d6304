//! Failures of reads on other hosts.

use super::*;

#[test]
fn problem_of_another_partition_is_not_reported_as_the_turns_own() {
    for &code in Code::ALL {
        let failure = read_failure(Problem {
            leader: 7,
            ..Problem::new(code, "x")
        });
        let of_the_cluster = matches!(code, Code::NotLeader | Code::NoQuorum | Code::Unavailable);
        assert!(
            !of_the_cluster || (failure.kind() == Code::CallTimeout && failure.leader == 0),
            "{code:?}"
        );
    }
    assert_eq!(
        read_failure(Problem::new(Code::Internal, "x")).kind(),
        Code::Internal
    );
}
