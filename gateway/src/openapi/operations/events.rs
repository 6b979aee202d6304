//! Event streams.

use oprc_types::error::Code;
use serde_json::json;

use super::objects::conditions;
use crate::http::router::Verb::Get;
use crate::openapi::operation::{Operation, schema};
use crate::openapi::responses::{ANY_REQUEST, FORWARDED, TIMEOUT, no_content};

pub(super) fn operations() -> Vec<Operation> {
    let watch = |path, id, summary| {
        Operation::new(Get, path, id, summary)
            .tag("events")
            .parameters(&["keys", "since", "values", "Last-Event-ID"])
            .parameters(TIMEOUT)
            .response(
                200,
                "The stream. It continues until the client closes it.",
                json!({ "text/event-stream": { "schema": schema("EventStream") } }),
                &["Cache-Control"],
            )
            .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]])
    };
    vec![
        watch(
            "/api/v1/classes/{class}/objects/{id}/events",
            "watchObject",
            "Stream the commits of an object",
        ),
        watch(
            "/api/v1/classes/{class}/events",
            "watchClass",
            "Stream the commits of all objects of a class",
        )
        .parameters(&["object-prefix"]),
        live_query(),
        web_socket(),
        object_socket(),
    ]
}

fn live_query() -> Operation {
    let mut conditions = conditions();
    conditions["schema"]["minItems"] = 1.into();
    conditions["required"] = true.into();
    let path = "/api/v1/classes/{class}/live-query";
    Operation::new(
        Get,
        path,
        "watchQuery",
        "Stream the objects that a query finds, and how the result changes",
    )
    .tag("events")
    .own_parameter(conditions)
    .parameters(TIMEOUT)
    .response(
        200,
        "The stream. It continues until the client closes it.",
        json!({ "text/event-stream": { "schema": schema("LiveQueryStream") } }),
        &["Cache-Control"],
    )
    .errors(&[
        ANY_REQUEST,
        FORWARDED,
        &[Code::NotFound, Code::PayloadTooLarge],
    ])
}

fn web_socket() -> Operation {
    Operation::new(Get, "/api/v1/ws", "openWebSocket", "Open a WebSocket for many subscriptions and calls")
        .tag("events")
        .description(
            "The client sends messages with `id` and one of `subscribe`, `unsubscribe` and `call`; see \
             `docs/guide/websockets.md`. Browsers can send the token as the subprotocol `oprc.bearer.TOKEN`.",
        )
        .response(101, "The connection is a WebSocket.", no_content(), &[])
        .errors(&[ANY_REQUEST, &[Code::Denied]])
}

fn object_socket() -> Operation {
    let path = "/api/v1/classes/{class}/objects/{id}/socket";
    Operation::new(Get, path, "openObjectSocket", "Open a WebSocket that methods of the object serve")
        .tag("events")
        .description(
            "The class declares the methods in its manifest; see `docs/guide/object-websockets.md`. Needs the scopes `call` \
             and `read`. Browsers can send the token as the subprotocol `oprc.bearer.TOKEN`.",
        )
        .parameters(TIMEOUT)
        .response(101, "The connection is a WebSocket.", no_content(), &[])
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]])
}
