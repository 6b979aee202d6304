//! An error repeats little of its request.

use reqwest::Method;

use crate::test_gateway::{problem, start};

const OBJECT: &str = "/classes/Counter/objects/alice";

/// The details are shorter than the limit of a problem, so the parser has not built a long text
/// either.
#[tokio::test]
async fn error_repeats_only_the_start_of_a_long_string() {
    let server = start().await;
    let long = "\x7f".repeat(70_000);
    for (path, body, reason) in [
        ("/invoke", r#""LONG""#, "invalid type: string"),
        ("/invoke", r#"{"LONG":1}"#, "only `payload`"),
        (OBJECT, r#""LONG""#, "invalid type: string"),
        (OBJECT, r#"[null,null,"LONG"]"#, "invalid type: sequence"),
        (OBJECT, r#"{"LONG":1}"#, "only `fields`"),
        (OBJECT, r#"{"version":"LONG"}"#, "member `version`"),
        (OBJECT, r#"{"fields":"LONG"}"#, "expected an object"),
        (OBJECT, r#"{"fields":{"LONG":{"$a":1}}}"#, "is reserved"),
        (OBJECT, r#"{"fields":{"a":{"$LONG":1}}}"#, "is reserved"),
        (OBJECT, r#"{"fields":{"a":{"$delete":"LONG"}}}"#, "true"),
        (OBJECT, r#"{"data":["LONG"]}"#, "unknown field `data`"),
    ] {
        let method = if path == OBJECT {
            Method::PATCH
        } else {
            Method::POST
        };
        let request = server
            .request(method, path)
            .header("content-type", "application/json")
            .body(body.replace("LONG", &long));
        let rejected = problem(request, 400, "invalid").await;
        let detail = rejected["detail"].as_str().unwrap();
        assert!(detail.len() < 2_000, "{body}: {} bytes", detail.len());
        assert!(detail.contains(reason), "{body}: {detail}");
    }
}
