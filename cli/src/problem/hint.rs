//! Hints in terms of the command line. The server's own hints name paths, headers and members of
//! the REST interface.

use super::document::Problem;
use crate::quoting::shell_word;

/// What helps to solve the problem; empty if the problem says all.
pub(super) fn for_problem(problem: &Problem) -> String {
    let server_hint = problem.member("hint");
    let hint = match problem.member("code") {
        "function-error" => "", // the text shows the method's error
        "trap" => return trap(problem),
        "not-found"
            if server_hint.is_empty()
                || names_rest(server_hint)
                || problem.similar_class.is_some() =>
        {
            return not_found(problem);
        }
        "invalid" if server_hint.starts_with("call it without an object") => {
            "call it without an object: `oprc invoke CLASS FUNCTION`"
        }
        "invalid" if server_hint.starts_with("call it on an object") => {
            "call it on an object: `oprc invoke CLASS/ID METHOD`"
        }
        "object-too-large" => {
            "`oprc get CLASS/ID` shows its fields page by page, and with --all at once"
        }
        "unauthenticated" if names_rest(server_hint) => {
            "pass an API key with --key-file or OPRC_KEY; an administrator creates one with `oprc key create`"
        }
        _ if server_hint.contains("`deterministic`") => server_hint, // a retry is not safe
        "idempotency-mismatch" => "use another --idempotency-key for another call",
        "call-timeout" => "try again with the same --idempotency-key",
        "overloaded" if server_hint.contains("raise `") => server_hint, // names a limit of the manifest
        "overloaded" => "try again in a moment, with fewer concurrent calls",
        "deadline" => "allow more time with --timeout; read the state before you try again",
        "unavailable" if server_hint.contains(" --") => server_hint, // names a flag of a server
        "unavailable" | "no-quorum" if !server_hint.contains("`oprc cluster recover`") => {
            "`oprc status` shows the state of the hosts"
        }
        _ => server_hint,
    };
    hint.to_owned()
}

fn names_rest(hint: &str) -> bool {
    ["GET ", "PUT ", "/api/", "Authorization", "credentials"]
        .iter()
        .any(|mark| hint.contains(mark))
}

fn trap(problem: &Problem) -> String {
    let subject = problem.subject();
    let object = subject
        .object
        .map(|object| format!(" --object {}", shell_word(object)))
        .unwrap_or_default();
    format!(
        "`oprc logs {}{object}` shows the output of the method",
        subject.class
    )
}

fn not_found(problem: &Problem) -> String {
    if let Some(class) = &problem.similar_class {
        return format!("did you mean {class}? `oprc class ls` lists the deployed classes");
    }
    let subject = problem.subject();
    if subject.object.is_none() || problem.member("detail").ends_with("is not deployed") {
        return "`oprc class ls` lists the deployed classes".to_owned();
    }
    if problem
        .member("detail")
        .starts_with("the object has no field")
    {
        return "without a field, `oprc get` lists the fields; each entry of a map or list is a field".to_owned();
    }
    format!("`oprc ls {}` lists the objects of the class", subject.class)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn hint(code: &str, subject: &str, hint: &str) -> String {
        let document =
            serde_json::json!({ "code": code, "subject": subject, "hint": hint }).to_string();
        for_problem(&Problem::parse(document.as_bytes()).unwrap())
    }

    #[test]
    fn rest_hints_are_replaced_and_others_stay() {
        let rest = "deploy it with PUT /api/v1/classes/A, or see GET /api/v1/classes";
        assert!(hint("not-found", "A", rest).contains("`oprc class ls`"));
        assert!(hint("not-found", "A/b", "GET the listing above it").contains("`oprc ls A`"));
        assert_eq!(
            hint("not-found", "A/b.c", "its methods: d, e"),
            "its methods: d, e"
        );
        assert_eq!(
            hint("invalid", "A/b.c", "the parameters are (by: u64)"),
            "the parameters are (by: u64)"
        );
        assert_eq!(
            hint(
                "function-error",
                "A/b.c",
                "member error holds what the method answered"
            ),
            ""
        );
    }

    #[test]
    fn function_that_repeats_its_calls_gets_no_advice_to_retry() {
        let warning = "list it in `deterministic`";
        assert_eq!(hint("call-timeout", "A.f", warning), warning);
    }

    #[test]
    fn hint_about_a_recovery_stays() {
        let recover = "see `oprc cluster recover`";
        assert_eq!(hint("no-quorum", "ab", recover), recover);
        assert!(hint("no-quorum", "ab", "retry").contains("`oprc status`"));
    }

    #[test]
    fn commands_quote_object_ids() {
        let trap = |subject| hint("trap", subject, "");
        assert!(
            trap("User/auth0|5f7c.name").starts_with("`oprc logs User --object 'auth0|5f7c'` ")
        );
        assert!(
            trap("User/o'brien@a.example.name")
                .starts_with(r"`oprc logs User --object 'o'\''brien@a.example'` ")
        );
        assert!(trap("User/a.b.name").starts_with("`oprc logs User --object a.b` "));
    }

    #[test]
    fn object_of_a_missing_class_leads_to_the_list_of_classes() {
        let document =
            br#"{"code":"not-found","subject":"A/b","detail":"class A is not deployed"}"#;
        let problem = Problem::parse(document).unwrap();
        assert!(for_problem(&problem).starts_with("`oprc class ls`"));
    }

    #[test]
    fn similar_class_is_suggested() {
        let mut problem = Problem::parse(br#"{"code":"not-found","subject":"Stok/a.b"}"#).unwrap();
        problem.similar_class = Some("Stock".into());
        assert!(for_problem(&problem).starts_with("did you mean Stock?"));
    }
}
