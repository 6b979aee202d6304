//! The descriptions of the parameters in paths and of response headers, which operations share.

use oprc_types::id::{FIELD_KEY_PATTERN, METHOD_NAME_PATTERN, NAME_PATTERN, OBJECT_ID_PATTERN};
use serde_json::{Value, json};

/// The parameter with this name in a path.
pub(super) fn in_path(name: &str) -> Value {
    let (pattern, description) = match name {
        "class" => (NAME_PATTERN, "The class's name."),
        "id" => (OBJECT_ID_PATTERN, "The object's id."),
        "method" => (METHOD_NAME_PATTERN, "The method's name."),
        "function" => (METHOD_NAME_PATTERN, "The function's name."),
        "key" => (
            FIELD_KEY_PATTERN,
            "The field's key, up to 256 bytes of UTF-8. Write a slash as %2F.",
        ),
        "work" => (
            ".+",
            "The id of the item, as in the listing. Write a slash as %2F.",
        ),
        "name" => (NAME_PATTERN, "The key's name."),
        "grid" => (NAME_PATTERN, "The grid's name."),
        "invocation" => (
            "^[A-Za-z0-9_-]+$",
            "The id of an asynchronous call, from `Location` or member `id` of its response.",
        ),
        "deployment" => (
            "^[0-9a-f]{32}$",
            "The id of a deployment, from `Location` or member `id` of its response.",
        ),
        "host" => (
            "^[0-9A-Fa-f]{1,16}$",
            "The host's id, from `GET /api/v1/cluster`.",
        ),
        _ => (".*", "The rest of the path; it may contain slashes."),
    };
    let schema = json!({ "type": "string", "pattern": pattern });
    json!({ "name": name, "in": "path", "required": true, "description": description, "schema": schema })
}

/// The response header with this name.
pub(super) fn response_header(name: &str) -> Value {
    let description = match name {
        "Allow" => "The methods that the resource supports.",
        "WWW-Authenticate" => "The request needs a bearer token.",
        "Cache-Control" => "Forbids caches to store the response, or to reuse it unchecked.",
        "Content-Security-Policy" => "Puts the page into a sandbox.",
        "ETag" => "The version of the object, or the content of a result.",
        "Idempotency-Replayed" => {
            "This is the stored outcome of an earlier call with the same idempotency key."
        }
        "Location" => "The URL of the new resource.",
        "Oprc-Class-Version" => {
            "The version of the class that ran; that of the canary, if it serves the object."
        }
        "Oprc-Invocation-Id" => "Identifies the call, also in logs.",
        "Oprc-Piece-End" => "The `after` of the next piece. Absent if there is no further content.",
        "Oprc-Stale-Ms" => {
            "For `consistency=stale`, the maximum age of the data. Absent if unknown."
        }
        "Oprc-Version" => "The object's version after the call; 0 if the object does not exist.",
        "Preference-Applied" => "Confirms the preference (RFC 7240).",
        "Retry-After" => "Seconds until the client should try again.",
        _ => name,
    };
    json!({ "description": description, "schema": { "type": "string" } })
}
