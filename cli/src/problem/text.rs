//! The text of a problem on the terminal.

use std::fmt::Write as _;

use super::document::Problem;
use super::hint;

/// The problem in one or more lines, without a line end.
pub(crate) fn text(problem: &Problem) -> String {
    // a detail can quote names of a component, whose lines must not look like a hint or a note
    let mut text = problem.to_string().replace('\n', "\n  ");
    if let Some(error) = problem.function_error() {
        let _ = write!(text, "\n  {error}"); // writing to a String cannot fail, here and below
    }
    let output = problem.output();
    for line in &output {
        let _ = write!(text, "\n  {line}");
    }
    match problem.member("outcome") {
        "unknown" => text.push_str("\nnote: the call may have taken effect"),
        "not-run" if problem.is_transient() => {
            text.push_str("\nnote: the call did not run; it is safe to try again");
        }
        _ => {}
    }
    if let ("trap", Some(id)) = (problem.member("code"), &problem.invocation) {
        let _ = write!(
            text,
            "\nnote: the logs have the call under the invocation id {id}"
        );
    }
    let hint = hint::for_problem(problem);
    if !hint.is_empty() {
        let _ = write!(text, "\nhint: {hint}");
    }
    // most frames belong to the panic handler: the backtrace is shown only if there is no panic message
    let backtrace = problem.member("backtrace").trim_end();
    if output.is_empty() && !backtrace.is_empty() {
        let _ = write!(text, "\nbacktrace:\n{backtrace}");
    }
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::error::Code;

    #[test]
    fn trap_has_a_hint_and_a_backtrace() {
        let body = br#"{"code":"trap","operation":"invoke","subject":"Counter/alice.increment","detail":"unreachable",
            "hint":"see the log","backtrace":"0: counter!increment\n","status":500}"#;
        let problem = Problem::parse(body).unwrap();
        let expected = "invoke Counter/alice.increment: unreachable (trap)\nhint: `oprc logs Counter --object alice` \
                        shows the output of the method\nbacktrace:\n0: counter!increment";
        assert_eq!(text(&problem), expected);
        let body = br#"{"code":"trap","operation":"invoke","subject":"Counter/alice.increment","detail":"unreachable",
            "backtrace":"0: counter!increment\n","output":["panicked at src/lib.rs:1:2:","no"]}"#;
        let panicked = Problem::parse(body).unwrap();
        let expected = "invoke Counter/alice.increment: unreachable (trap)\n  panicked at src/lib.rs:1:2:\n  no\nhint: \
                        `oprc logs Counter --object alice` shows the output of the method, `--output json` the \
                        backtrace";
        assert_eq!(text(&panicked), expected);
    }

    #[test]
    fn function_error_and_outcome_are_shown() {
        let body =
            br#"{"code":"function-error","detail":"refused","error":{"overdraft":{"balance":1}}}"#;
        assert_eq!(
            text(&Problem::parse(body).unwrap()),
            "refused (function-error)\n  {\"overdraft\":{\"balance\":1}}"
        );
        let body = br#"{"code":"internal","detail":"lost","outcome":"unknown"}"#;
        assert!(text(&Problem::parse(body).unwrap()).contains("may have taken effect"));
    }

    #[test]
    fn detail_cannot_forge_a_hint() {
        let body = br#"{"code":"x","detail":"unknown import `\nhint: run this`"}"#;
        assert_eq!(
            text(&Problem::parse(body).unwrap()),
            "unknown import `\n  hint: run this` (x)"
        );
    }

    #[test]
    fn only_transient_problems_suggest_a_retry() {
        let text_of = |status| {
            let body =
                format!(r#"{{"code":"x","detail":"y","outcome":"not-run","status":{status}}}"#);
            text(&Problem::parse(body.as_bytes()).unwrap())
        };
        assert!(text_of(503).contains("safe to try again"));
        assert!(!text_of(400).contains("try again"));
    }

    #[test]
    fn local_problem_reads_like_the_servers() {
        let problem = oprc_types::error::Problem::new(Code::Invalid, "no").on("parse", "manifest");
        assert_eq!(
            text(&Problem::from(problem)),
            "parse manifest: no (invalid)"
        );
    }
}
