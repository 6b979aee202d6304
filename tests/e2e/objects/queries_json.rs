//! REST, gRPC and guests take the same JSON query, and return the same result.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use oprc_tests::grpc::{Grpc, pb, problem_of};
use oprc_tests::{Class, Reply, Server, both, embedded, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, QUERY_BYTES_MAX};
use serde_json::{Value, json};

use super::expiry_of_values::{finalize, server_before_finalize};
use super::queries::{built, index};

both!(values_are_returned_exactly, operators_have_one_result);
embedded!(
    query_returns_all_matches_or_as_many_as_its_limit,
    result_that_is_too_large_names_the_limit,
    malformed_request_is_invalid
);

/// A class whose function `query` passes a request to `objects.run-query`.
async fn deploy(server: &Server) -> Class {
    let class = Class::deploy(server, "Item", guests::waiter(), &index("by-n", &["n"])).await;
    built(&class).await;
    class
}

async fn over_rest(class: &Class, request: &str) -> Reply {
    let call = class.http.post(format!("{}/query", class.path()));
    call.json_text(request).send().await
}

async fn over_grpc(server: &Server, class: &Class, request: &str) -> tonic::Result<String> {
    let request = pb::QueryRequest {
        class_name: class.name.clone(),
        json: request.to_owned(),
        ..pb::QueryRequest::default()
    };
    let response = Grpc::to(server).await.objects.query(request).await?;
    Ok(response.into_inner().json)
}

async fn in_guest(class: &Class, request: &str) -> Reply {
    let arguments = json!([class.name, request]);
    class.function("query").json(&arguments).send().await
}

/// Returns the text of the result, which must be the same over all three interfaces.
async fn result_text(server: &Server, class: &Class, request: &str) -> String {
    let rest = over_rest(class, request).await.expect(200);
    let text = String::from_utf8(rest.body.to_vec()).unwrap();
    let grpc = over_grpc(server, class, request).await.unwrap();
    assert!(grpc == text, "gRPC differs for {request}");
    let guest = in_guest(class, request).await.expect(200).json();
    assert!(guest == text, "the guest differs for {request}");
    text
}

async fn result(server: &Server, class: &Class, request: &Value) -> Value {
    serde_json::from_str(&result_text(server, class, &request.to_string()).await).unwrap()
}

fn ids(result: &Value) -> Vec<&str> {
    let items = result["items"].as_array().unwrap();
    items.iter().map(|it| it["id"].as_str().unwrap()).collect()
}

async fn put_bytes(class: &Class, id: &str, key: &str, value: &[u8]) {
    let request = class.object(id).field("PUT", key).octets(value.to_vec());
    request.send().await.ok();
}

async fn query_returns_all_matches_or_as_many_as_its_limit(server: Server) {
    let class = deploy(&server).await;
    let put = |n: &usize| class.object(format!("o{n}")).put(&json!({ "n": n })).send();
    let numbers: Vec<usize> = (0..1_510).collect();
    for some in numbers.chunks(100) {
        for reply in join_all(some.iter().map(put)).await {
            reply.expect(201);
        }
    }
    let expected: Vec<_> = (10..1_510).rev().map(|n| format!("o{n}")).collect();

    let mut request = json!({ "where": { "n": { "gte": 10 } }, "order": ["-n"] });
    let all = result(&server, &class, &request).await;
    assert_eq!(ids(&all), expected);
    assert_eq!(all["next"], Value::Null);
    let count = json!({ "where": request["where"], "count": true });
    let counted = result(&server, &class, &count).await;
    assert_eq!(counted, json!({ "count": 1_500 }));

    request["limit"] = json!(1_200);
    let first = result(&server, &class, &request).await;
    assert_eq!(ids(&first), expected[..1_200]);
    request["after"] = first["next"].clone();
    let second = result(&server, &class, &request).await;
    assert_eq!(ids(&second), expected[1_200..]);
    assert_eq!(second["next"], Value::Null);

    // The cursor of a listing continues the same query.
    let path = format!("{}/objects?order=-n&limit=2", class.path());
    let listed = class.http.get(path).send().await.expect(200).json();
    let next = json!({ "order": ["-n"], "limit": 2, "after": listed["next"] });
    let continued = over_rest(&class, &next.to_string()).await.expect(200);
    assert_eq!(ids(&continued.json()), expected[2..4]);

    request["order"] = json!(["n"]);
    let problem = over_rest(&class, &request.to_string()).await;
    let detail = problem.problem(Code::Invalid)["detail"].to_string();
    assert!(detail.contains("another order"), "{detail}");
}

async fn values_are_returned_exactly(server: Server) {
    let class = deploy(&server).await;
    let large = json!("x".repeat(200_000)).to_string();
    let binary: Vec<u8> = (0..=u8::MAX).cycle().take(100_000).collect();
    // The two numbers have the same nearest `f64`.
    put_bytes(&class, "even", "n", b"9007199254740992").await;
    for (key, value) in [
        ("n", &b"9007199254740993"[..]),
        ("price", b"1.10"),
        ("large", large.as_bytes()),
        ("binary", &binary),
        ("padded", b" 1"),
    ] {
        put_bytes(&class, "odd", key, value).await;
    }

    let request = r#"{"where": {"n": 9007199254740993},
        "fields": ["n", "price", "large", "binary", "padded", "absent"]}"#;
    let fields = format!(r#"{{"large":{large},"n":9007199254740993,"price":1.10}}"#);
    let bytes = json!({ "binary": STANDARD.encode(binary), "padded": "IDE=" });
    let item = format!(r#"{{"id":"odd","version":5,"fields":{fields},"bytes":{bytes}}}"#);
    let text = result_text(&server, &class, request).await;
    let expected = format!(r#"{{"items":[{item}],"next":null}}"#);
    assert!(text == expected, "{text:.200}");

    // Only a guest must allow a scan.
    let scan = r#"{"where": {"price": 1.1}, "count": true}"#;
    let counted = over_rest(&class, scan).await.expect(200).json();
    assert_eq!(counted, json!({ "count": 1 }));
    let refusal = in_guest(&class, scan).await.problem(Code::MissingIndex);
    assert!(refusal.to_string().contains("no index"), "{refusal}");
    let allowed = json!({ "where": { "price": 1.1 }, "scan": true });
    assert_eq!(ids(&result(&server, &class, &allowed).await), ["odd"]);
}

async fn operators_have_one_result(server: Server) {
    let class = deploy(&server).await;
    let others = Class::deploy(&server, "Other", guests::kv(), "").await;
    others
        .object("7")
        .put(&json!({ "name": "Ann" }))
        .send()
        .await
        .ok();
    for (id, n, owner) in [
        ("a", 1, json!(7)),
        ("b", 2, json!(["8", "7"])),
        ("c", 4, json!("8")),
    ] {
        let fields = json!({ "n": n, "owner": owner });
        class.object(id).put(&fields).send().await.expect(201);
    }
    let some = json!({ "n": { "in": [4, 1, 9] } });
    let filter = json!({ "$or": [{ "n": 1 }, { "$not": { "owner": { "in": [7, "8"] } } }] });
    for (request, expected) in [
        (json!({ "where": some, "order": ["-n"] }), &["c", "a"][..]),
        (
            json!({ "ids": ["c", "missing", "", "a", "c"] }),
            &["c", "a"],
        ),
        (json!({ "order": ["n"], "filter": filter }), &["a", "b"]),
        (json!({ "order": ["n"], "offset": 1 }), &["b", "c"]),
    ] {
        assert_eq!(
            ids(&result(&server, &class, &request).await),
            expected,
            "{request}"
        );
    }

    let aggregate = json!({ "sum": ["n"], "avg": ["n"], "min": ["n"], "max": ["n"] });
    let request = json!({ "where": some, "aggregate": aggregate });
    let group = json!({ "key": {}, "count": 2, "sum": { "n": 5 }, "avg": { "n": 2.5 },
        "min": { "n": 1 }, "max": { "n": 4 } });
    assert_eq!(
        result(&server, &class, &request).await,
        json!({ "groups": [group] })
    );

    let include = json!({ "owner": { "class": others.name, "fields": ["name"] } });
    let page = result(
        &server,
        &class,
        &json!({ "order": ["n"], "include": include }),
    )
    .await;
    let ann = json!({ "id": "7", "version": 1, "fields": { "name": "Ann" } });
    for (number, owner) in [ann.clone(), json!([ann]), Value::Null].iter().enumerate() {
        let item = &page["items"][number];
        assert_eq!(item["included"], json!({ "owner": owner }), "{page}");
        assert_eq!(item["fields"], json!({}), "{page}");
    }
}

async fn result_that_is_too_large_names_the_limit(server: Server) {
    let class = deploy(&server).await;
    let value = vec![b'1'; FIELD_VALUE_BYTES_MAX];
    for n in 0..=QUERY_BYTES_MAX / FIELD_VALUE_BYTES_MAX {
        put_bytes(&class, &format!("o{n}"), "large", &value).await;
    }
    let request = r#"{"fields": ["large"]}"#;
    for reply in [
        over_rest(&class, request).await,
        in_guest(&class, request).await,
    ] {
        let problem = reply.problem(Code::Invalid);
        assert!(problem.to_string().contains("`limit`"), "{problem}");
    }

    let two = over_rest(&class, r#"{"fields": ["large"], "limit": 2}"#).await;
    assert!(two.expect(200).body.len() > 2 * FIELD_VALUE_BYTES_MAX);
}

async fn malformed_request_is_invalid(server: Server) {
    let class = deploy(&server).await;
    for (request, expected) in [
        (r#"{"limt": 5}"#, "unknown member \"limt\""),
        (r#"{"where": {"n": 1, "n": 2}}"#, "\"n\" twice"),
        (r#"{"where": {"n": {"like": 1}}}"#, "operator \"like\""),
        (r#"{"limit": 10001}"#, "`limit`"),
        (r#"{"after": "?"}"#, "`after`"),
        (r#"{"offset": 1000001}"#, "`offset`"),
        (r#"{"count": true, "offset": 1}"#, "`offset`"),
        (r#"{"aggregate": {}, "limit": 1}"#, "`limit`"),
        (r#"{"filter": {"n": {"like": 1}}}"#, "operator \"like\""),
    ] {
        let problem = over_rest(&class, request).await.problem(Code::Invalid);
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains(expected), "{detail}");
        let status = over_grpc(&server, &class, request).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert_eq!(problem_of(&status).detail, detail);
        // The guest gets the problem, and returns it as its own error.
        let failure = in_guest(&class, request).await.problem(Code::FunctionError);
        assert_eq!(failure["error"], format!("invalid: {detail}"));
    }
}

#[test]
fn json_query_needs_cluster_version_33() {
    run(async {
        let server = server_before_finalize().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Early", guests::counter(), "").await;
        let include = json!({ "include": { "n": { "class": class.name } } }).to_string();
        let requests = [
            "{}",
            r#"{"where": {"n": {"in": [1]}}}"#,
            r#"{"where": {"tags": {"has_any": [1]}}}"#,
            r#"{"ids": ["a"]}"#,
            r#"{"filter": {"n": 1}}"#,
            r#"{"offset": 1}"#,
            r#"{"aggregate": {}}"#,
            &include,
        ];
        for request in requests {
            over_rest(&class, request).await.problem(Code::Conflict);
            let status = over_grpc(&server, &class, request).await.unwrap_err();
            assert_eq!(problem_of(&status).code, Code::Conflict.as_str());
        }
        let refusal = class.redeploy(guests::waiter(), "").await;
        let detail = refusal.problem(Code::Conflict)["detail"].to_string();
        assert!(detail.contains("imports `run-query`"), "{detail}");

        finalize(&server).await;
        class.redeploy(guests::waiter(), "").await.expect(201);
        for request in requests {
            over_rest(&class, request).await.expect(200);
        }
    });
}
