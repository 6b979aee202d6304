//! Calls of methods and functions.

use oprc_types::error::Code;
use serde_json::Value;

use crate::http::router::Verb::{Get, Post};
use crate::openapi::operation::{Operation, json_content, schema};
use crate::openapi::responses::{
    ANY_REQUEST, FORWARDED, TIMEOUT, any_payload, call, readonly_call, with_result, without_result,
};

const ARGUMENTS: &str = "The body contains the arguments: an object by parameter name, or an array by \
    position. Without arguments the body is optional. If the only parameter is a `list<u8>`, the body may \
    also be raw bytes.";

const CANCEL: &str = "The call fails with `conflict` and takes no effect, and the calls that wait behind it run. A call that \
    has finished does not change.";

pub(super) fn operations() -> Vec<Operation> {
    let invoke = |path, id, summary| {
        Operation::new(Post, path, id, summary)
            .description(ARGUMENTS)
            .body(false, &any_payload())
    };
    let invoke_method = invoke(
        "/api/v1/classes/{class}/objects/{id}/invoke/{method}",
        "invokeMethod",
        "Call a method of an object",
    );
    let invoke_function = invoke(
        "/api/v1/classes/{class}/functions/{function}",
        "invokeFunction",
        "Call a function",
    );
    let invoke_from_body = Operation::new(
        Post,
        "/api/v1/invoke",
        "invoke",
        "Call a method or function that the body names",
    )
    .body(true, &json_content(&schema("InvokeRequest")));
    vec![
        any_call(invoke_method.parameters(&["consistency"])),
        readonly_call(
            Operation::new(
                Get,
                "/api/v1/classes/{class}/objects/{id}/invoke/{method}",
                "readMethod",
                "Call a read-only method",
            )
            .tag("calls"),
        ),
        any_call(invoke_function),
        any_call(invoke_from_body.parameters(&["consistency"])),
        Operation::new(
            Get,
            "/api/v1/invocations/{invocation}",
            "readInvocation",
            "Read the state of an asynchronous call",
        )
        .tag("calls")
        .parameters(&["wait"])
        .parameters(TIMEOUT)
        .response(
            200,
            "The state, with the result or the error of a finished call.",
            json_content(&schema("Invocation")),
            &["Oprc-Invocation-Id"],
        )
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]]),
        Operation::new(
            Post,
            "/api/v1/invocations/{invocation}/cancel",
            "cancelInvocation",
            "Cancel an asynchronous call",
        )
        .description(CANCEL)
        .tag("calls")
        .parameters(TIMEOUT)
        .response(
            200,
            "The state afterwards.",
            json_content(&schema("Invocation")),
            &[],
        )
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]]),
    ]
}

/// A call that may have a result of any type.
fn any_call(operation: Operation) -> Operation {
    let result: Value = any_payload();
    without_result(with_result(call(operation.tag("calls")), result))
}
