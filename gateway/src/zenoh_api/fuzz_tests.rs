//! Queries of Zenoh clients.

use proptest::prelude::*;

use super::key_expressions::{expect_no_parameters, parse};
use super::query_attachment::QueryAttachment;

/// A value in some of the attachments. No error may repeat it.
const SECRET: &str = "oprc_secret";

fn key() -> impl Strategy<Value = String> {
    let parts = [
        "Counter",
        "objects",
        "alice",
        "fields",
        "invokes",
        "invocations",
        "delete",
        "async",
        "increment",
        "%2F",
        "%00",
        "%",
        "*",
        "**",
        "$*",
        "@a",
        "",
        "é",
    ];
    let begin = prop::sample::select(
        &[
            "oprc/api/Counter/objects/alice/",
            "oprc/api/Counter/",
            "oprc/api/",
            "",
        ][..],
    );
    let rest = prop::collection::vec(prop::sample::select(parts.to_vec()), 0..5);
    (begin, rest).prop_map(|(begin, rest)| begin.to_owned() + &rest.join("/"))
}

fn attachment() -> impl Strategy<Value = String> {
    let names = [
        "key",
        "idempotency-key",
        "timeout-ms",
        "traceparent",
        "consistency",
        "accept",
        "if-match",
        "erase",
        "wait-ms",
        "unknown",
    ];
    let values = [
        "\"oprc_secret\"",
        "[\"oprc_secret\"]",
        "{\"a\":\"oprc_secret\"}",
        "\"oprc_secret\\n\"",
        "\"oprc_secret",
        "\"stale\"",
        "5",
        "-1",
        "null",
        "",
    ];
    let member = (
        prop::sample::select(names.to_vec()),
        prop::sample::select(values.to_vec()),
    );
    let member = member.prop_map(|(name, value)| format!("\"{name}\":{value}"));
    let members = prop::collection::vec(member, 0..4)
        .prop_map(|members| format!("{{{}}}", members.join(",")));
    prop_oneof![8 => members, 1 => "\\PC{0,12}"]
}

proptest! {
    #[test]
    fn accepted_key_is_in_the_key_space_and_has_no_wildcard(key in key()) {
        if parse(&key).is_ok() {
            prop_assert!(key.starts_with("oprc/api/") && !key.contains('*'));
        }
        let _ = expect_no_parameters(&key);
    }

    #[test]
    fn error_of_an_attachment_has_no_secrets(
        text in attachment(),
        encoding in prop::sample::select(&["", "zenoh/string", "application/json", "a\nb", "é"][..]),
    ) {
        if let Err(error) = QueryAttachment::parse(text.as_bytes(), encoding) {
            let problem = error.problem();
            prop_assert!(!problem.detail.contains(SECRET) && !problem.hint.contains(SECRET), "{}", problem);
        }
    }
}
