//! `GET .../invoke/{method}`: calls a read-only method with its arguments in the query, so that
//! links and HTTP caches work.

use std::collections::HashMap;

use axum::http::header::{CACHE_CONTROL, ETAG};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use oprc_types::catalog::{self, CallTarget};
use oprc_types::id::{ClassName, Digest, MethodName, ObjectId};
use oprc_types::json::write_string;
use oprc_types::schema::{Definitions, JsonType, MethodSchema, ParamSchema, Schema};
use oprc_types::wire::{Invoked, PayloadForm, Tag};
use oprc_types::wit_types::NamedItems;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::invoke::{GuestHeaders, respond};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::operation::QueryParameter;
use crate::http::{
    ConsistencyParam, IdempotencyKey, JSON, OCTETS, Octets, Path, Query, ReadCondition,
    ReadConditions, accepted_form, etag, query,
};
use crate::logs;
use crate::metrics::Protocol;
use crate::operations::call::{InvocationRequest, MethodAddress};
use crate::operations::guest_headers::guest_headers;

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
            ("ETag"), ("Cache-Control"), ("Oprc-Invocation-Id"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 204, description = "The method has no result.", headers(
            ("ETag"), ("Cache-Control"), ("Oprc-Invocation-Id"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 304, description = "The client has this result.", headers(
            ("ETag"), ("Cache-Control"), ("Oprc-Invocation-Id"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms")))))]
pub(crate) async fn call(
    context: Context,
    Path((class, object, method)): Path<(ClassName, ObjectId, MethodName)>,
    Query(consistency): Query<ConsistencyParam>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response> {
    let address = MethodAddress {
        class: &class,
        object: Some(&object),
        method: &method,
    };
    // First, because the errors below describe the method.
    address.resolve(&context).await?;

    let (_, deployed) = context.find_class(&class).await?;
    let serving = deployed.serving(CallTarget::Object(&object));
    let described = serving.method_like(method.as_str());
    let schema = described.map(catalog::Method::parsed_schema);
    let payload = arguments(&schema.unwrap_or_default(), &uri)?;
    let name = described.map_or(method.as_str(), |method| &method.name);
    if !serving.settings.readonly.iter().any(|it| it == name) {
        let error = ApiError::method_not_allowed(&Method::GET, "POST".to_owned());
        return Err(error.hint("use POST; only read-only methods support GET"));
    }
    let request = InvocationRequest {
        address,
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
    // The tag depends only on the content, so it stays valid after a restore.
    let history = etag::History::Original;
    let is_current = etag::for_read(&headers, tag, history)? == ReadCondition::NotModified;
    let payload = invoked.payload.clone().filter(|_| !is_current);
    let mut response = respond(Invoked { payload, ..invoked }, request.id)?;
    if is_current {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
    response
        .headers_mut()
        .insert(ETAG, etag::render(tag, history)?);
    if context.caller.is_authenticated() || context.caller.visitor().is_some() {
        // The result can depend on the caller, whose access can end. A revalidation runs the whole
        // call, so a 304 needs the same rights as the result.
        let directives = HeaderValue::from_static("private, no-cache");
        response.headers_mut().insert(CACHE_CONTROL, directives);
    }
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
fn arguments(method: &MethodSchema, uri: &Uri) -> Result<Bytes> {
    let params = &method.params;
    let definitions = &method.definitions;
    let mut pairs = query::pairs(uri)?;
    let known = |name: &str, is_list| QueryParameter {
        name: name.to_owned(),
        is_list,
        is_text: true,
    };
    let of_method = params
        .iter()
        .map(|param| known(&param.name, list_item(param, definitions).is_some()));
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
        if items.is_empty() && (!param.required || list_item(param, definitions).is_none()) {
            continue;
        }
        if out.len() > 1 {
            out.push(b',');
        }
        write_string(&mut out, &param.name);
        out.push(b':');
        match list_item(param, definitions) {
            Some(item) => write_list(&mut out, &item.branches(definitions), &items),
            None => write_value(&mut out, &param.schema.branches(definitions), items[0]),
        }
    }
    out.push(b'}');
    Ok(out.into())
}

/// The type of the items, if the parameter is a list, which is repeated in the query.
fn list_item<'a>(param: &'a ParamSchema, definitions: &'a Definitions) -> Option<&'a Schema> {
    let mut branches = param.schema.branches(definitions);
    branches.retain(|branch| branch.ty != Some(JsonType::Null));
    match branches[..] {
        [list] if list.ty == Some(JsonType::Array) && list.prefix_items.is_empty() => {
            Some(list.item(0))
        }
        _ => None,
    }
}

fn write_list(out: &mut Vec<u8>, branches: &[&Schema], items: &[&str]) {
    out.push(b'[');
    for (index, text) in items.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write_value(out, branches, text);
    }
    out.push(b']');
}

/// Writes the value that a text stands for: the JSON in it, or the text itself if the type has
/// strings and no other branch for that JSON.
fn write_value(out: &mut Vec<u8>, branches: &[&Schema], text: &str) {
    let has = |ty, is_constant: fn(&Value) -> bool| {
        let has_type =
            |branch: &&Schema| branch.ty == Some(ty) || branch.constants().iter().any(is_constant);
        branches.iter().any(has_type)
    };
    let can_be_json = match text.as_bytes().first() {
        _ if !has(JsonType::String, Value::is_string) => true,
        Some(b'{') => has(JsonType::Object, Value::is_object),
        Some(b'[') => has(JsonType::Array, Value::is_array),
        Some(b't' | b'f') => has(JsonType::Boolean, Value::is_boolean),
        Some(b'-' | b'0'..=b'9') => {
            has(JsonType::Integer, Value::is_number) || has(JsonType::Number, Value::is_number)
        }
        _ => false,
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
    use oprc_types::wit_types::WitType;

    use super::*;
    use crate::test_types::{list, named, names, option, record, variant};

    fn taking<const N: usize>(params: [(&str, WitType); N]) -> MethodSchema {
        MethodSchema::from_wit("m", &named(params), None)
    }

    fn uri(query: &str) -> Uri {
        format!("/?{query}").parse().unwrap()
    }

    #[test]
    fn types_decide_which_json_a_text_stands_for() {
        for (ty, query, expected) in [
            (
                WitType::U64,
                "v=18446744073709551615",
                r#"{"v":18446744073709551615}"#,
            ),
            (WitType::U64, "v=x", r#"{"v":"x"}"#),
            (WitType::U8, "V_=1", r#"{"v":1}"#),
            (WitType::Bool, "v=true", r#"{"v":true}"#),
            (WitType::String, "v=true", r#"{"v":"true"}"#),
            (WitType::String, "v=a+%22b%22", r#"{"v":"a \"b\""}"#),
            (option(WitType::String), "", "{}"),
            (option(WitType::U8), "v=5", r#"{"v":5}"#),
            (WitType::Bytes, "v=AP8%3D", r#"{"v":"AP8="}"#),
            (list(WitType::U16), "v=1&v=2", r#"{"v":[1,2]}"#),
            (list(WitType::String), "", r#"{"v":[]}"#),
            (option(list(WitType::String)), "", "{}"),
            (option(list(WitType::String)), "v=1", r#"{"v":["1"]}"#),
            (list(WitType::Bytes), "v=1234", r#"{"v":["1234"]}"#),
            (WitType::Flags(names(["r", "w"])), "v=r", r#"{"v":["r"]}"#),
            (
                WitType::Enum(names(["a", "null"])),
                "v=null",
                r#"{"v":"null"}"#,
            ),
            (
                variant([("a", None), ("b", Some(WitType::U8))]),
                "v=a",
                r#"{"v":"a"}"#,
            ),
            (
                variant([("a", None), ("b", Some(WitType::U8))]),
                "v=%7B%22b%22:1%7D",
                r#"{"v":{"b":1}}"#,
            ),
            (
                record([("x", WitType::U8)]),
                "v=%7B%22x%22:1%7D",
                r#"{"v":{"x":1}}"#,
            ),
            (WitType::U8, "", "{}"),
        ] {
            let params = taking([("v", ty.clone())]);
            let query = uri(query);
            assert_eq!(arguments(&params, &query).unwrap(), expected, "{ty}");
        }
        let params = taking([("a", WitType::U8), ("b", WitType::U8)]);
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

        fn wit_type() -> impl Strategy<Value = WitType> {
            let types = [
                WitType::U8,
                WitType::String,
                option(WitType::String),
                WitType::Bytes,
                list(WitType::U16),
                option(list(WitType::String)),
                WitType::Flags(names(["r", "w"])),
                variant([("a", None), ("b", Some(WitType::U8))]),
                record([("x", WitType::U8)]),
                WitType::Json,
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
                let params = taking([("a", ty.clone()), ("b", WitType::U8)]);
                let query = values.iter().map(|value| format!("a={}", utf8_percent_encode(value, NON_ALPHANUMERIC))).collect::<Vec<_>>().join("&");
                if let Ok(json) = arguments(&params, &uri(&query)) {
                    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(&json).unwrap();
                    prop_assert_eq!(members.keys().collect::<Vec<_>>(), ["a"]);
                    if ty == list(WitType::U16) {
                        let items: Vec<&RawValue> = serde_json::from_str(members["a"].get()).unwrap();
                        prop_assert_eq!(items.len(), values.len());
                    }
                }
            }
        }
    }
}
