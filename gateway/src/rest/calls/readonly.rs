//! `GET .../invoke/{method}`: calls a read-only method with its arguments in the query, so that
//! links and HTTP caches work.

use std::collections::HashMap;

use axum::http::header::ETAG;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use oprc_types::catalog::{CallTarget, Param};
use oprc_types::id::{ClassName, Digest, MethodName, ObjectId};
use oprc_types::json::write_string;
use oprc_types::wire::{Invoked, PayloadForm, Tag};
use oprc_types::wit_types::NamedItems;
use serde::de::IgnoredAny;

use super::guest_headers::guest_headers;
use super::invoke::{GuestHeaders, respond};
use super::request::{InvocationRequest, MethodAddress};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::operation::QueryParameter;
use crate::http::{
    ConsistencyParam, IdempotencyKey, JSON, OCTETS, Octets, Path, Query, ReadCondition,
    ReadConditions, accepted_form, etag, query,
};
use crate::logs;
use crate::metrics::Protocol;

/// Call a read-only method, with a result that can be cached
///
/// Only for read-only methods. Each parameter of the method is a query parameter; one of a list
/// type occurs once for each item, and records are JSON. Components with the generic handler get no
/// arguments.
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/invoke/{method}", operation_id = "readMethod",
    params(ConsistencyParam, ReadConditions, GuestHeaders,
        ("arguments" = Option<HashMap<String, String>>, Query, style = Form, explode, description = "The arguments by parameter name.")),
    responses(
        (status = 200, description = "The result.", content((Value = JSON), (Octets = OCTETS)), headers(
            ("ETag"), ("Oprc-Invocation-Id"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 204, description = "The method has no result.", headers(
            ("ETag"), ("Oprc-Invocation-Id"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 304, description = "The client has this result.", headers(
            ("ETag"), ("Oprc-Invocation-Id"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms")))))]
pub(crate) async fn call(
    context: Context,
    Path((class, object, method)): Path<(ClassName, ObjectId, MethodName)>,
    Query(consistency): Query<ConsistencyParam>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response> {
    let (_, deployed) = context.find_class(&class).await?;
    let serving = deployed.serving(CallTarget::Object(&object));
    let described = serving.method_like(method.as_str());
    let payload = arguments(described.map_or(&[], |method| &method.params), &uri)?;
    let name = described.map_or(method.as_str(), |method| &method.name);
    if !serving.settings.readonly.iter().any(|it| it == name) {
        let error = ApiError::method_not_allowed(&Method::GET, "POST".to_owned());
        return Err(error.hint("use POST; only read-only methods support GET"));
    }
    let request = InvocationRequest {
        address: MethodAddress {
            class: &class,
            object: Some(&object),
            method: &method,
        },
        payload,
        form: PayloadForm::Json,
        accept: accepted_form(&headers),
        id: IdempotencyKey::generate(),
        context: &context,
        headers: guest_headers(&headers)?,
        protocol: Protocol::Rest,
    };
    let invoked = match request.run(consistency.get()).await {
        Ok(invoked) => invoked,
        Err(error) => return Err(logs::add_output(&context, &class, Some(&object), error).await),
    };
    let tag = content_tag(invoked.payload.as_deref().unwrap_or_default());
    let is_current = etag::for_read(&headers, tag)? == ReadCondition::NotModified;
    let payload = invoked.payload.clone().filter(|_| !is_current);
    let mut response = respond(Invoked { payload, ..invoked }, request.id)?;
    if is_current {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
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

/// Converts the query to a JSON object of arguments. Parameters that the query lacks are absent,
/// except for lists, which are empty.
///
/// # Errors
/// `invalid` for an unknown parameter, and if one occurs several times and is not a list.
fn arguments(params: &[Param], uri: &Uri) -> Result<Bytes> {
    let mut pairs = query::pairs(uri)?;
    let known = |name: &str, is_list| QueryParameter {
        name: name.to_owned(),
        is_list,
        is_text: true,
    };
    let of_method = params
        .iter()
        .map(|param| known(&param.name, list_item(param).is_some()));
    let known: Vec<_> = of_method.chain([known("consistency", false)]).collect();
    if query::check(&pairs, &known).is_err() {
        // The names may have another spelling.
        let names: NamedItems<_> = known.iter().map(|known| known.name.clone()).collect();
        for (name, _) in &mut pairs {
            if let Some(param) = names.position_like(name).and_then(|at| params.get(at)) {
                name.clone_from(&param.name);
            }
        }
        query::check(&pairs, &known)?;
    }
    let mut values: HashMap<&str, Vec<&str>> = HashMap::new();
    for (name, value) in &pairs {
        values.entry(name).or_default().push(value);
    }

    let mut out = vec![b'{'];
    for param in params {
        let items = values.remove(param.name.as_str()).unwrap_or_default();
        if items.is_empty() && (param.ty.starts_with("option<") || list_item(param).is_none()) {
            continue;
        }
        if out.len() > 1 {
            out.push(b',');
        }
        write_string(&mut out, &param.name);
        out.push(b':');
        match list_item(param) {
            Some(item_type) => write_list(&mut out, item_type, &items),
            None => write_value(&mut out, required_type(param), items[0]),
        }
    }
    out.push(b'}');
    Ok(out.into())
}

/// The text of a parameter's type without `option<`. Only its beginning matters, and parsing a
/// large type would take milliseconds.
fn required_type(param: &Param) -> &str {
    param.ty.strip_prefix("option<").unwrap_or(&param.ty)
}

/// The type of the items, if the parameter is repeated in the query.
fn list_item(param: &Param) -> Option<&str> {
    let ty = required_type(param);
    match keyword(ty) {
        "list" => ty.strip_prefix("list<"),
        "flags" => Some(ty),
        _ => None,
    }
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

/// Writes the value that a text stands for: the text itself, or the JSON in it, as the type
/// requires.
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

    fn uri(query: &str) -> Uri {
        format!("/?{query}").parse().unwrap()
    }

    #[test]
    fn types_decide_which_json_a_text_stands_for() {
        for (ty, query, expected) in [
            (
                "u64",
                "v=18446744073709551615",
                r#"{"v":18446744073709551615}"#,
            ),
            ("u64", "v=x", r#"{"v":"x"}"#),
            ("u8", "V_=1", r#"{"v":1}"#),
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
            let query = uri(query);
            assert_eq!(arguments(&params, &query).unwrap(), expected, "{ty}");
        }
        let params = ["a", "b"].map(|name| Param {
            name: name.into(),
            ty: "u8".into(),
        });
        assert_eq!(
            arguments(&params, &uri("b=2&a=1")).unwrap(),
            r#"{"a":1,"b":2}"#
        );
        assert!(arguments(&params, &uri("a=1&a=2")).is_err());
    }

    #[test]
    fn tag_depends_on_the_content() {
        assert_eq!(content_tag(b"1"), content_tag(b"1"));
        assert_ne!(content_tag(b"1"), content_tag(b"2"));
    }

    mod fuzz_tests {
        use std::collections::BTreeMap;

        use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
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
                let query = values.iter().map(|value| format!("a={}", utf8_percent_encode(value, NON_ALPHANUMERIC))).collect::<Vec<_>>().join("&");
                if let Ok(json) = arguments(&params, &uri(&query)) {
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
