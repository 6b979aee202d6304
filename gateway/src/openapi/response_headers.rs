//! The header components of responses.

use serde_json::{Map, Value, json};

/// All headers, by component name. The components `HEADER-if-...` are the optional variants of required
/// headers.
pub(super) fn response_headers() -> Map<String, Value> {
    let number = || json!({ "type": "integer", "minimum": 0 });
    let text = || json!({ "type": "string" });
    let etag = || json!({ "type": "string", "pattern": "^\"[0-9]+\\.[0-9]+\"$" });
    let headers = [
        (
            "Cache-Control",
            required(
                &json!({ "const": "no-store" }),
                "Forbids caches to store the response.",
            ),
        ),
        (
            "Content-Security-Policy",
            optional(&text(), "Puts the page into a sandbox."),
        ),
        ("ETag", required(&etag(), "The version of the object.")),
        (
            "ETag-if-result",
            optional(&etag(), "Identifies the content of the result."),
        ),
        (
            "ETag-if-exists",
            optional(&etag(), "The version of the object, if it exists."),
        ),
        (
            "Idempotency-Replayed",
            optional(
                &json!({ "const": "true" }),
                "This is the stored outcome of an earlier call with the same idempotency key.",
            ),
        ),
        (
            "Location",
            required(
                &json!({ "type": "string", "format": "uri-reference" }),
                "The URL of the new resource.",
            ),
        ),
        (
            "Oprc-Class-Version",
            optional(
                &number(),
                "The version of the class that ran. For an object that the canary serves, this is the \
                 canary's version.",
            ),
        ),
        (
            "Oprc-Invocation-Id",
            required(&text(), "Identifies the call, also in logs."),
        ),
        (
            "Oprc-Invocation-Id-if-known",
            optional(
                &text(),
                "Identifies the call, also in logs. Absent if the call was rejected earlier.",
            ),
        ),
        (
            "Oprc-Piece-End",
            optional(
                &text(),
                "The `after` of the next piece. Absent if there is no further content.",
            ),
        ),
        (
            "Oprc-Stale-Ms",
            optional(
                &number(),
                "For `consistency=stale`, the maximum age of the data. Absent if unknown.",
            ),
        ),
        (
            "Oprc-Version",
            optional(
                &number(),
                "The object's version after the call; 0 if the object does not exist.",
            ),
        ),
        (
            "Preference-Applied",
            required(
                &json!({ "const": "respond-async" }),
                "Confirms the preference (RFC 7240).",
            ),
        ),
        (
            "Retry-After",
            required(&number(), "Seconds until the client should try again."),
        ),
        (
            "Retry-After-if-known",
            optional(&number(), "Seconds until the client should try again."),
        ),
    ];
    headers
        .into_iter()
        .map(|(component, header)| (component.to_owned(), header))
        .collect()
}

fn required(schema: &Value, description: &str) -> Value {
    json!({ "required": true, "schema": schema, "description": description })
}

fn optional(schema: &Value, description: &str) -> Value {
    json!({ "required": false, "schema": schema, "description": description })
}
