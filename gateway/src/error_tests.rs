//! The status, headers and problem document of each error.

#![allow(clippy::unwrap_used)]
use super::*;
use http_body_util::BodyExt as _;

async fn document(error: ApiError) -> (StatusCode, axum::http::HeaderMap, serde_json::Value) {
    let (parts, body) = error.into_problem_response().into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    (
        parts.status,
        parts.headers,
        serde_json::from_slice(&body).unwrap(),
    )
}

#[tokio::test]
async fn every_code_has_its_status_and_all_members() {
    for &code in Code::ALL {
        let error = ApiError::new(code, "why").on("invoke", "A/b.c");
        let (status, headers, document) = document(error).await;
        let shown = public(code);
        assert_eq!(status.as_u16(), shown.http_status(), "{code:?}");
        assert_eq!(headers[CONTENT_TYPE], "application/problem+json");
        assert_eq!(document["status"], shown.http_status());
        assert_eq!(document["code"], shown.as_str());
        assert_eq!(
            (&document["operation"], &document["subject"]),
            (&"invoke".into(), &"A/b.c".into())
        );
        for member in ["title", "detail", "hint"] {
            assert!(
                document[member]
                    .as_str()
                    .is_some_and(|text| !text.is_empty()),
                "{code:?} {member}"
            );
        }
        assert_eq!(
            headers.contains_key(RETRY_AFTER),
            code == Code::Overloaded,
            "{code:?}"
        );
    }
}

/// The command line tests its texts with this snapshot, too.
#[test]
fn problem_documents() {
    let documents = Code::ALL.iter().map(|&code| {
        let error = ApiError::new(code, "the detail").on("invoke", "Counter/alice.increment");
        let document = serde_json::to_string_pretty(&error.members()).unwrap();
        format!(
            "{}: HTTP {}\n{document}",
            code.as_str(),
            error.status_code().as_u16()
        )
    });
    insta::assert_snapshot!(documents.collect::<Vec<_>>().join("\n\n"));
}

#[tokio::test]
async fn each_code_has_its_documented_status() {
    let documented = [
        ("invalid", 400),
        ("unauthenticated", 401),
        ("denied", 403),
        ("not-found", 404),
        ("conflict", 409),
        ("reentrant-call", 409),
        ("version-mismatch", 412),
        ("payload-too-large", 413),
        ("object-too-large", 413),
        ("function-error", 422),
        ("idempotency-mismatch", 422),
        ("invalid-component", 422),
        ("overloaded", 429),
        ("trap", 500),
        ("cpu-limit", 500),
        ("memory-limit", 500),
        ("write-limit", 500),
        ("no-quorum", 503),
        ("unavailable", 503),
        ("deadline", 504),
        ("wall-limit", 504),
        ("call-timeout", 504),
        ("call-depth", 500),
        ("nondeterministic-replay", 500),
        ("disk-full", 507),
        ("suspended", 503),
        ("no-worker", 503),
        ("worker-lost", 502),
        ("key-expired", 422),
    ];
    for (text, status) in documented {
        let code = Code::ALL.iter().find(|code| code.as_str() == text).unwrap();
        assert_eq!(
            document(ApiError::new(*code, "x")).await.0.as_u16(),
            status,
            "{text}"
        );
    }
}

#[tokio::test]
async fn function_error_is_json_if_it_parses_and_a_string_otherwise() {
    for (given, shown) in [
        (
            r#"{"insufficient": 5}"#,
            serde_json::json!({"insufficient": 5}),
        ),
        ("null", serde_json::Value::Null),
        ("not json", serde_json::json!("not json")),
    ] {
        let problem = Problem {
            error: given.into(),
            ..Problem::new(Code::FunctionError, "refused")
        };
        assert_eq!(document(problem.into()).await.2["error"], shown);
    }
    assert!(
        document(ApiError::invalid("x"))
            .await
            .2
            .get("error")
            .is_none()
    );
}

#[tokio::test]
async fn outcome_backtrace_and_retry_after_are_rendered() {
    let problem = Problem {
        backtrace: "0: counter!increment".into(),
        ..Problem::new(Code::Unavailable, "lost")
            .with_execution(Execution::Unknown)
            .retry_after_ms(1_500)
    };
    let (_, headers, document) = document(problem.into()).await;
    assert_eq!(document["outcome"], "unknown");
    assert_eq!(document["backtrace"], "0: counter!increment");
    assert_eq!(headers[RETRY_AFTER], "2");
}

#[tokio::test]
async fn method_not_allowed_lists_the_allowed_methods() {
    let error = ApiError::method_not_allowed(&axum::http::Method::TRACE, "GET, HEAD".into());
    let (status, headers, document) = document(error).await;
    assert_eq!(
        (status.as_u16(), &headers[ALLOW]),
        (405, &HeaderValue::from_static("GET, HEAD"))
    );
    assert_eq!(document["status"], 405);
}
