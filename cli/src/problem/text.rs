//! The text of a problem on the terminal.

use std::fmt::Write as _;

use super::document::Problem;
use super::hint;
use crate::quoting::lines_below;

/// The problem in one or more lines, without a line end.
pub(crate) fn text(problem: &Problem) -> String {
    // a detail can quote names of a component, whose lines must not look like a hint or a note
    let mut text = problem.to_string().replace('\n', "\n  ");
    if let Some(error) = problem.function_error() {
        let _ = write!(text, "\n  {error}"); // writing to a String cannot fail, here and below
    }
    text.push_str(&lines_below(problem.member("backtrace")));
    let output = problem.output().join("\n");
    if !output.is_empty() {
        let _ = write!(text, "\noutput:{}", lines_below(&output));
    }
    match problem.member("outcome") {
        "not-run" if problem.is_transient() => {
            text.push_str("\nnote: the call did not run; it is safe to try again");
        }
        "" | "not-run" => {}
        _ => text.push_str("\nnote: the call may have taken effect"),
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
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::error::Code;

    #[test]
    fn trap_has_its_message_then_its_stack_and_output() {
        let body = br#"{"code":"trap","operation":"invoke","subject":"Counter/alice.add","detail":"TypeError: no (a.ts:3 in f)",
            "hint":"see the log","backtrace":"at f (a.ts:3)\nat add (a.ts:9)\n","output":["adding"]}"#;
        let expected = "invoke Counter/alice.add: TypeError: no (a.ts:3 in f) (trap)\n  at f (a.ts:3)\n  at add (a.ts:9)\n\
                        output:\n  adding\nhint: `oprc logs Counter --object alice` shows the output of the method";
        assert_eq!(text(&Problem::parse(body).unwrap()), expected);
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
