//! Requests to a class's own HTTP handler.

use oprc_types::error::Code;
use serde_json::json;

use crate::http::router::Verb::{Delete, Get, Patch, Post, Put};
use crate::openapi::operation::Operation;
use crate::openapi::responses::{
    ANY_REQUEST, CALL, ERROR_HEADERS, FORWARDED, TIMEOUT, any_payload,
};

const DESCRIPTION: &str = "Accepts any method and any path below `http`, including none. The handler receives \
    the rest of the path and the query. It determines status, headers and body of the response. Errors of the \
    platform are problem documents. Only classes that export `wasi:http/incoming-handler` have this resource.";

pub(super) fn operations() -> Vec<Operation> {
    let serve = |verb, id| {
        let path = "/api/v1/classes/{class}/http/{path}";
        Operation::new(verb, path, id, "Send a request to a class's HTTP handler")
            .tag("calls")
            .description(DESCRIPTION)
            .parameters(TIMEOUT)
            .response(
                200,
                "The response of the handler.",
                any_payload(),
                &["Oprc-Invocation-Id", "Content-Security-Policy"],
            )
            .errors(&[ANY_REQUEST, FORWARDED, CALL])
            .error_with_status(431, Code::Invalid)
            .error_with_status(502, Code::Denied)
            .error_headers(ERROR_HEADERS)
    };
    let with_body = |operation: Operation| operation.body(false, &json!({ "*/*": {} }));
    vec![
        serve(Get, "serveGet"),
        with_body(serve(Put, "servePut")),
        with_body(serve(Post, "servePost")),
        with_body(serve(Patch, "servePatch")),
        serve(Delete, "serveDelete"),
    ]
}
