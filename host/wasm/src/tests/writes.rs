//! Reads and writes of a guest through its imports, and misuse of them.

use bytes::Bytes;
use oprc_types::error::Code;
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, PAGE_ITEMS_MAX, WALL_MS};
use oprc_types::wire::Header;

use super::{CallContext, MapObject, call_error, call_json, json, types};

#[tokio::test]
async fn writes_are_in_the_returned_access() {
    let (_fixture, component) = types().await;
    let (result, fields) = component
        .call_on(json("increment", "[1]"), MapObject::default())
        .await;
    assert_eq!(result.unwrap().payload.unwrap(), "42");
    assert_eq!(fields.map["count"], "42");
    let (result, fields) = component
        .call_on(json("put", "[\"k\",\"v\"]"), fields)
        .await;
    assert_eq!(result.unwrap().payload, None);
    let (result, fields) = component.call_on(json("get", "[\"k\"]"), fields).await;
    assert_eq!(result.unwrap().payload.unwrap(), "\"v\"");
    let (result, fields) = component.call_on(json("discard", "[\"k\"]"), fields).await;
    assert_eq!(result.unwrap().payload.unwrap(), "true");
    let (result, fields) = component.call_on(json("wipe", ""), fields).await;
    assert!(result.is_ok() && fields.map.is_empty());
    let (result, fields) = component.call_on(json("increment", "[-3]"), fields).await;
    assert_eq!(result.unwrap().payload.unwrap(), "-3");
    assert_eq!(fields.map["count"], "-3");
}

#[tokio::test]
async fn each_call_gets_a_fresh_instance() {
    let (_fixture, component) = types().await;
    for _ in 0..3 {
        // the object is new each time, so another result would come from the memory of an earlier
        // instance
        assert_eq!(call_json(&component, "increment", "[1]").await, "42");
    }
}

#[tokio::test]
async fn increment_of_another_value_is_rejected() {
    let (_fixture, component) = types().await;
    for (content, by, expected) in [
        (
            "x",
            "1",
            "field \"count\" holds \"x\", which is not a decimal s64",
        ),
        (
            "+1",
            "1",
            "field \"count\" holds \"+1\", which is not a decimal s64",
        ),
        (
            "",
            "1",
            "field \"count\" holds \"\", which is not a decimal s64",
        ),
        (
            "9223372036854775807",
            "1",
            "holds 9223372036854775807; adding 1 leaves the range of s64",
        ),
        (
            "-9223372036854775808",
            "-1",
            "holds -9223372036854775808; adding -1 leaves the range of s64",
        ),
    ] {
        let mut fields = MapObject::default();
        fields
            .map
            .insert("count".into(), Bytes::copy_from_slice(content.as_bytes()));
        let (result, fields) = component
            .call_on(json("increment", &format!("[{by}]")), fields)
            .await;
        let problem = result.unwrap_err();
        assert_eq!(problem.kind(), Code::Invalid);
        assert!(problem.detail.contains(expected), "{problem}");
        assert_eq!(fields.map["count"], content);
    }
}

#[tokio::test]
async fn next_page_continues_after_the_last_key() {
    let (_fixture, component) = types().await;
    let map = (0..5).map(|n| (format!("k{n}"), Bytes::new())).collect();
    let fields = MapObject {
        map,
        ..MapObject::default()
    };
    let (result, fields) = component
        .call_on(json("page", "[\"k\",\"\",3]"), fields)
        .await;
    assert_eq!(
        result.unwrap().payload.unwrap(),
        "[[\"k0\",\"k1\",\"k2\"],true]"
    );
    let (result, _) = component
        .call_on(json("page", "[\"k\",\"k2\",3]"), fields)
        .await;
    assert_eq!(result.unwrap().payload.unwrap(), "[[\"k3\",\"k4\"],false]");
}

#[tokio::test]
async fn keys_past_the_page_limit_is_rejected() {
    let (_fixture, component) = types().await;
    assert_eq!(
        call_json(&component, "many", &format!("[{PAGE_ITEMS_MAX}]")).await,
        PAGE_ITEMS_MAX.to_string()
    );
    let problem = call_error(
        &component,
        json("many", &format!("[{}]", PAGE_ITEMS_MAX + 1)),
        Code::Invalid,
    )
    .await;
    assert_eq!(
        problem.detail,
        "the method misused fields.missing: 1001 keys; allowed are 1000"
    );
}

#[tokio::test]
async fn invalid_arguments_of_imports_end_the_turn() {
    let (_fixture, component) = types().await;
    let long = format!("[\"{}\",\"v\"]", "k".repeat(257));
    let after_long = format!("[\"\",\"{}\",1]", "k".repeat(257));
    for (method, body, expected) in [
        (
            "get",
            "[\"\"]",
            "the method misused fields.get: \"\" is not a valid field key",
        ),
        (
            "put",
            "[\"a\\nb\",\"v\"]",
            "the method misused fields.set: \"a\\nb\" is not a valid field key",
        ),
        (
            "put",
            long.as_str(),
            "is not a valid field key: allowed is 1 to 256 bytes",
        ),
        (
            "page",
            "[\"\",\"\",0]",
            "fields.list: a limit of 0; allowed is 1 to 1000",
        ),
        (
            "page",
            "[\"\",\"\",1001]",
            "fields.list: a limit of 1001; allowed is 1 to 1000",
        ),
        (
            "page",
            after_long.as_str(),
            "fields.list: a prefix or name of 257 bytes; allowed are 256",
        ),
        (
            "other",
            "[\"1\",\"a\",\"k\"]",
            "objects.get: \"1\" is not a valid class name",
        ),
    ] {
        let problem = call_error(&component, json(method, body), Code::Invalid).await;
        assert!(problem.detail.contains(expected), "{problem}");
    }
    assert_eq!(
        call_json(&component, "other", "[\"A\",\"a\",\"k\"]").await,
        "\"a/k\""
    );
}

/// An id can come from a client, so the guest can handle an invalid one.
#[tokio::test]
async fn impossible_object_id_does_not_end_the_turn() {
    let (_fixture, component) = types().await;
    let arguments = r#"["A","..","k"]"#;
    assert_eq!(call_json(&component, "other", arguments).await, "null");
    assert_eq!(
        call_json(&component, "problem-of-call", arguments).await,
        "\"invalid\""
    );
}

#[tokio::test]
async fn oversized_value_is_rejected() {
    let (_fixture, component) = types().await;
    let (result, fields) = component
        .call_on(
            json("put-big", &format!("[{FIELD_VALUE_BYTES_MAX}]")),
            MapObject::default(),
        )
        .await;
    assert!(result.is_ok());
    assert_eq!(fields.map["big"].len(), FIELD_VALUE_BYTES_MAX);
    let call = json("put-big", &format!("[{}]", FIELD_VALUE_BYTES_MAX + 1));
    let problem = call_error(&component, call, Code::PayloadTooLarge).await;
    assert_eq!(
        problem.detail,
        "the method set field \"big\" to 1048577 bytes; a value has at most 1048576"
    );
}

#[tokio::test]
async fn fields_of_a_function_are_rejected() {
    let (_fixture, component) = types().await;
    let unbound = || MapObject {
        object: None,
        ..MapObject::default()
    };
    for (method, body) in [
        ("get", "[\"k\"]"),
        ("put", "[\"k\",\"v\"]"),
        ("increment", "[1]"),
        ("wipe", ""),
    ] {
        let problem = component
            .call_on(json(method, body), unbound())
            .await
            .0
            .unwrap_err();
        assert_eq!(problem.kind(), Code::Invalid);
        assert!(
            problem
                .detail
                .ends_with("no object is bound: it was called as a function"),
            "{problem}"
        );
        assert_eq!(problem.subject, format!("Bench.{method}"));
    }
    let output = component
        .call_on(json("who", ""), unbound())
        .await
        .0
        .unwrap();
    assert_eq!(
        output.payload.unwrap(),
        "\"nobody v0 who invocation-1 None []\""
    );
}

#[tokio::test]
async fn error_of_the_access_ends_the_turn() {
    let (_fixture, component) = types().await;
    let readonly = MapObject {
        readonly: true,
        ..MapObject::default()
    };
    let (result, fields) = component
        .call_on(json("put", "[\"k\",\"v\"]"), readonly)
        .await;
    assert_eq!(result.unwrap_err().detail, "a write in a read-only method");
    assert!(!fields.map.contains_key("k"));
}

#[tokio::test]
async fn context_describes_the_call() {
    let (_fixture, component) = types().await;
    let header = Header {
        name: "x-a".into(),
        value: "1".into(),
    };
    let call = CallContext {
        caller: "ann".into(),
        headers: vec![header],
        ..json("who", "")
    };
    let output = component
        .call_on(call, MapObject::default())
        .await
        .0
        .unwrap();
    let expected =
        "\"Bench/object v7 who invocation-1 Some(\\\"ann\\\") [(\\\"x-a\\\", \\\"1\\\")]\"";
    assert_eq!(output.payload.unwrap(), expected);
    let left: u64 = call_json(&component, "time-left", "")
        .await
        .parse()
        .unwrap();
    assert!((1..=WALL_MS.cap).contains(&left), "{left}");
}

#[tokio::test]
async fn trap_or_error_after_a_write_is_reported() {
    let (_fixture, component) = types().await;
    let problem = call_error(&component, json("put-then-trap", "[\"k\"]"), Code::Trap).await;
    assert!(problem.detail.contains("after the write"), "{problem}");
    let problem = call_error(
        &component,
        json("put-then-err", "[\"k\"]"),
        Code::FunctionError,
    )
    .await;
    assert_eq!(problem.error, "\"refused\"");
}
