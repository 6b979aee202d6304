//! Decides whether a failed call has changed nothing, so that the next pass may call its object
//! again under a new key.

use crate::problem::Problem;

/// The codes with which a turn ends for good and writes nothing to its object.
const CODES_WITHOUT_WRITES: [&str; 16] = [
    "function-error",
    "trap",
    "cpu-limit",
    "memory-limit",
    "write-limit",
    "wall-limit",
    "call-depth",
    "missing-index",
    "unique-violation",
    "reentrant-call",
    "payload-too-large",
    "invalid",
    "unauthenticated",
    "denied",
    "not-found",
    "suspended",
];
/// The nested calls and HTTP requests of a failed method stay committed, and only these phrases in
/// the detail of the problem show them.
const PHRASES_OF_EFFECTS: [&str; 2] = ["it committed nothing itself, but", "may have taken effect"];

/// Marks a failure as unknown, unless it is certain that the call has changed nothing.
pub(super) fn with_known_effects(mut problem: Problem) -> Problem {
    if has_changed_nothing(&problem) {
        return problem;
    }
    problem.set_member("outcome", "unknown");
    if problem.member("code") == "key-expired" {
        let detail = "the outcome of an interrupted call is no longer stored";
        problem.set_member("detail", detail);
    }
    if matches!(problem.member("code"), "key-expired" | "call-timeout") {
        let hint = "check the object, and call it yourself if necessary";
        problem.set_member("hint", hint);
    }
    problem
}

fn has_changed_nothing(problem: &Problem) -> bool {
    let (code, detail) = (problem.member("code"), problem.member("detail"));
    // The `not-run` of an expired key covers only the last attempt.
    if code == "key-expired" || PHRASES_OF_EFFECTS.iter().any(|it| detail.contains(it)) {
        return false;
    }
    match problem.member("outcome") {
        "not-run" => true,
        "" => CODES_WITHOUT_WRITES.contains(&code),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::error::Code;

    use super::*;

    #[test]
    fn failure_is_unknown_unless_it_has_certainly_changed_nothing() {
        let nested = "x; it committed nothing itself, but Log/a.write took effect";
        for (code, outcome, detail, is_unknown) in [
            ("function-error", "", "x", false),
            ("wall-limit", "", "x", false),
            ("no-worker", "not-run", "x", false),
            ("trap", "", nested, true),
            ("trap", "", "its calls may have taken effect", true),
            ("trap", "unknown", "x", true),
            ("key-expired", "not-run", "x", true),
            ("call-timeout", "", "x", true),
            ("worker-lost", "", "x", true),
            ("internal", "", "x", true),
            ("conflict", "", "x", true),
            ("future-code", "", "x", true),
        ] {
            let mut problem: Problem = oprc_types::error::Problem::new(Code::Trap, detail).into();
            problem.set_member("code", code);
            problem.set_member("outcome", outcome);
            let marked = with_known_effects(problem).member("outcome") == "unknown";
            assert_eq!(marked, is_unknown, "{code}, {outcome}, {detail}");
        }
    }
}
