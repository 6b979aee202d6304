//! `GET .../invoke/{method}`: calls a read-only method with its arguments in the query, so that links and HTTP caches work.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::ETAG;
use oprc_types::canary::CallTarget;
use oprc_types::catalog::Param;
use oprc_types::id::Digest;
use oprc_types::json::write_string;
use oprc_types::wire::{Invoked, PayloadForm, Tag};
use serde::de::IgnoredAny;

use crate::handlers::invocation_request::{InvocationRequest, MethodAddress};
use crate::handlers::invoke::{guest_headers, respond};
use crate::handlers::logs;
use crate::http::api_error::ApiError;
use crate::http::request::body::reserve_expanded;
use crate::http::request::etag::{self, ReadCondition};
use crate::http::request::idempotency_key::IdempotencyKey;
use crate::http::request::media_type::accepted_form;
use crate::http::request::query_params::{CONSISTENCY, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::ApiResponse;
use crate::metrics::Protocol;

/// Calls the method. The response has an `ETag` of its content.
pub(crate) async fn call(
    context: &RequestContext<'_>,
    address: MethodAddress<'_>,
) -> Result<ApiResponse, ApiError> {
    let (_, class) = context
        .state
        .find_class(address.class, context.deadline.at)
        .await?;
    let class = address
        .object
        .map_or(&*class, |object| class.serving(CallTarget::Object(object)));
    let name = address.method.as_str();
    let method = class.methods.iter().find(|method| method.name == name);
    let params = method
        .map(|method| method.params.as_slice())
        .unwrap_or_default();
    let known: Vec<_> = params
        .iter()
        .map(|param| param.name.as_str())
        .chain([CONSISTENCY])
        .collect();
    let query = Query::parse(context.query(), &known)?;
    let consistency = query.consistency()?;
    if !class
        .settings
        .readonly
        .iter()
        .any(|readonly| readonly == name)
    {
        return Err(
            ApiError::method_not_allowed(&context.parts.method, "POST".to_owned())
                .hint("use POST; only methods that the manifest lists in `readonly` support GET"),
        );
    }
    let payload = arguments(params, &query)?;
    // each absent list adds its name
    let _memory = reserve_expanded(
        &context.state.admission,
        context.caller.name(),
        payload.len(),
    )?;
    let request = InvocationRequest {
        address,
        payload,
        form: PayloadForm::Json,
        accept: accepted_form(context.headers()),
        id: IdempotencyKey::generate(),
        caller: context.caller,
        headers: guest_headers(context.headers())?,
        protocol: Protocol::Rest,
    };
    let invoked = match request
        .run(context.state, context.deadline, consistency)
        .await
    {
        Ok(invoked) => invoked,
        Err(error) => return Err(Box::pin(logs::add_output(context, address, error)).await),
    };
    let result = invoked.payload.clone().unwrap_or_default();
    let tag = context
        .encode(result.len(), move || Ok(content_tag(&result)))
        .await?;
    let is_current = etag::for_read(context.headers(), tag)? == ReadCondition::NotModified;
    let mut response = if is_current {
        let mut response = respond(
            Invoked {
                payload: None,
                ..invoked
            },
            request.id,
        )?;
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        response
    } else {
        respond(invoked, request.id)?
    };
    response.headers_mut().insert(ETAG, etag::render(tag)?);
    Ok(response)
}

/// The tag of a result. It has the form of an object's tag, so that conditions apply to both alike.
fn content_tag(payload: &[u8]) -> Tag {
    let digest = Digest::of(payload);
    let number = |from: usize| {
        digest.as_bytes()[from..from + 8]
            .iter()
            .fold(0, |number, byte| (number << 8) | u64::from(*byte))
    };
    Tag {
        incarnation: number(0),
        version: number(8),
    }
}

/// Converts the query to a JSON object of arguments. Parameters that the query lacks are absent, except for lists, which are
/// empty.
///
/// # Errors
/// `invalid` if a parameter occurs several times and is not a list.
fn arguments(params: &[Param], query: &Query<'_>) -> Result<Bytes, ApiError> {
    let mut out = vec![b'{'];
    for param in params {
        // only the beginning of a type matters, and parsing all of a large one would take milliseconds
        let inner = param.ty.strip_prefix("option<");
        let is_option = inner.is_some();
        let ty = inner.unwrap_or(&param.ty);
        let list_item = match keyword(ty) {
            "list" => ty.strip_prefix("list<"),
            "flags" => Some(ty),
            _ => None,
        };
        let items: Vec<_> = match list_item {
            Some(_) => query.all(&param.name).collect(),
            None => query.one(&param.name)?.into_iter().collect(),
        };
        if items.is_empty() && (is_option || list_item.is_none()) {
            continue;
        }
        if out.len() > 1 {
            out.push(b',');
        }
        write_string(&mut out, &param.name);
        out.push(b':');
        match list_item {
            Some(item_type) => write_list(&mut out, item_type, &items),
            None => items
                .iter()
                .for_each(|text| write_value(&mut out, ty, text)),
        }
    }
    out.push(b'}');
    Ok(out.into())
}

/// The word that the text of a WIT type begins with; `bytes` for `list<u8>`.
fn keyword(ty: &str) -> &str {
    if ty.starts_with("list<u8>") {
        return "bytes";
    }
    ty.split(['<', '>', ' ']).next().unwrap_or(ty)
}

fn write_list(out: &mut Vec<u8>, item_type: &str, items: &[&str]) {
    out.push(b'[');
    for (index, text) in items.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write_value(out, item_type, text);
    }
    out.push(b']');
}

/// Writes the value that a text stands for: the text itself, or the JSON in it, as the type requires.
fn write_value(out: &mut Vec<u8>, ty: &str, text: &str) {
    let can_be_json = match keyword(ty) {
        "string" | "char" | "bytes" | "enum" | "flags" => false,
        // a case without a value is a text
        "variant" => text.starts_with('{'),
        _ => true,
    };
    if can_be_json && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        out.extend_from_slice(text.as_bytes());
    } else {
        write_string(out, text);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn types_decide_which_json_a_text_stands_for() {
        for (ty, query, expected) in [
            (
                "u64",
                "v=18446744073709551615",
                r#"{"v":18446744073709551615}"#,
            ),
            ("u64", "v=x", r#"{"v":"x"}"#),
            ("bool", "v=true", r#"{"v":true}"#),
            ("string", "v=true", r#"{"v":"true"}"#),
            ("string", "v=a+%22b%22", r#"{"v":"a \"b\""}"#),
            ("option<string>", "", "{}"),
            ("option<u8>", "v=5", r#"{"v":5}"#),
            ("list<u8>", "v=AP8%3D", r#"{"v":"AP8="}"#),
            ("list<u16>", "v=1&v=2", r#"{"v":[1,2]}"#),
            ("list<string>", "", r#"{"v":[]}"#),
            ("option<list<string>>", "", "{}"),
            ("option<list<string>>", "v=1", r#"{"v":["1"]}"#),
            ("list<list<u8>>", "v=1234", r#"{"v":["1234"]}"#),
            ("flags { r, w }", "v=r", r#"{"v":["r"]}"#),
            ("enum { a, null }", "v=null", r#"{"v":"null"}"#),
            ("variant { a, b(u8) }", "v=a", r#"{"v":"a"}"#),
            (
                "variant { a, b(u8) }",
                "v=%7B%22b%22:1%7D",
                r#"{"v":{"b":1}}"#,
            ),
            ("record { x: u8 }", "v=%7B%22x%22:1%7D", r#"{"v":{"x":1}}"#),
            ("u8", "", "{}"),
        ] {
            let params = [Param {
                name: "v".into(),
                ty: ty.into(),
            }];
            let query = Query::parse(Some(query), &["v"]).unwrap();
            assert_eq!(arguments(&params, &query).unwrap(), expected, "{ty}");
        }
        let params = ["a", "b"].map(|name| Param {
            name: name.into(),
            ty: "u8".into(),
        });
        let parse = |query| Query::parse(Some(query), &["a", "b"]).unwrap();
        assert_eq!(
            arguments(&params, &parse("b=2&a=1")).unwrap(),
            r#"{"a":1,"b":2}"#
        );
        assert!(arguments(&params, &parse("a=1&a=2")).is_err());
    }

    #[test]
    fn tag_depends_on_the_content() {
        assert_eq!(content_tag(b"1"), content_tag(b"1"));
        assert_ne!(content_tag(b"1"), content_tag(b"2"));
    }

    mod fuzz_tests {
        use std::collections::BTreeMap;

        use proptest::prelude::*;
        use serde_json::value::RawValue;

        use super::*;

        fn wit_type() -> impl Strategy<Value = &'static str> {
            let types = [
                "u8",
                "string",
                "option<string>",
                "list<u8>",
                "list<u16>",
                "option<list<string>>",
                "flags { r, w }",
                "variant { a, b(u8) }",
                "record { x: u8 }",
                "unknown<",
            ];
            prop::sample::select(types.to_vec())
        }

        /// Values that try to end the JSON around them.
        fn value() -> impl Strategy<Value = String> {
            let elements = [
                "1", "1e999", "null", ",", ":", "{", "}", "[", "]", "\"", "\"b\":", "\\",
                "\\ud800", "+", "%00", "é",
            ];
            prop::collection::vec(prop::sample::select(elements.to_vec()), 0..6)
                .prop_map(|all| all.concat())
        }

        proptest! {
            #[test]
            fn value_in_a_query_is_one_value_of_its_parameter(
                ty in wit_type(),
                values in prop::collection::vec(value(), 1..3),
            ) {
                let params = [Param { name: "a".into(), ty: ty.into() }, Param { name: "b".into(), ty: "u8".into() }];
                let query = values.iter().map(|value| format!("a={value}")).collect::<Vec<_>>().join("&");
                let parsed = Query::parse(Some(&query), &["a", "b"]).and_then(|query| arguments(&params, &query));
                if let Ok(json) = parsed {
                    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(&json).unwrap();
                    prop_assert_eq!(members.keys().collect::<Vec<_>>(), ["a"]);
                    if ty == "list<u16>" {
                        let items: Vec<&RawValue> = serde_json::from_str(members["a"].get()).unwrap();
                        prop_assert_eq!(items.len(), values.len());
                    }
                }
            }
        }
    }
}
