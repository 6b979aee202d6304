//! The OpenAPI document of a class allows the arguments that its methods accept by name.

use oprc_tests::openapi::Document;
use oprc_tests::values::Values;
use oprc_tests::{Class, Server, embedded, guests, seed};
use oprc_types::error::Code;
use serde_json::json;

embedded!(
    examples_work,
    #[ignore = "merge: takes seconds of processor time"]
    methods_accept_exactly_the_values_of_their_schemas,
    own_errors_are_documented,
    document_of_a_generic_handler_covers_any_method,
    document_follows_the_newest_revision
);

/// The number of valid values that are tried for each method.
const GOOD: usize = 12;
const BAD: usize = 12;

/// Every example is a valid call.
async fn examples_work(server: Server) {
    for (component, manifest) in [
        (guests::counter(), "readonly = [\"value\"]"),
        (guests::account(), ""),
        (guests::types(), ""),
    ] {
        let class = Class::deploy(&server, "Examples", component, manifest).await;
        let http = server.http();
        let document = Document::read(&http, &format!("{}/openapi.json", class.path())).await;
        for (path, item) in document.value["paths"].as_object().unwrap() {
            let example = &item["post"]["requestBody"]["content"]["application/json"]["example"];
            let call = http.post(path.replace("{id}", "o"));
            let call = if example.is_null() {
                call
            } else {
                call.json(example)
            };
            let reply = call.send().await;
            document.expect(&reply);
            // 400 means invalid arguments, or a function that needs an object; other statuses come
            // from the method
            let needs_object = || {
                reply.json()["detail"]
                    .as_str()
                    .unwrap()
                    .contains("no object is bound")
            };
            assert!(
                reply.status != 400 || path.contains("/functions/") && needs_object(),
                "{example} {reply:?}"
            );
            if item.get("get").is_some() {
                document.expect(&http.get(path.replace("{id}", "o")).send().await);
            }
        }
        assert_eq!(document.unseen(), Vec::<String>::new());
    }
}

/// A method accepts random values of its schema, and its results match the schema of the response.
/// It rejects other values as `invalid`.
async fn methods_accept_exactly_the_values_of_their_schemas(server: Server) {
    let class = Class::deploy(&server, "Values", guests::types(), "").await;
    let http = server.http();
    let document = Document::read(&http, &format!("{}/openapi.json", class.path())).await;
    let mut rng = seed::rng("methods_accept_exactly_the_values_of_their_schemas");
    let paths = document.value["paths"].as_object().unwrap();
    let methods = paths.iter().filter_map(|(path, item)| {
        let body = &item["post"]["requestBody"]["content"]["application/json"];
        let (_, method) = path.split_once("/functions/")?;
        Some((method, body["schema"]["$ref"].as_str()?))
    });
    let methods: Vec<_> = methods.collect();
    assert_eq!(methods.len(), 40, "{methods:?}");
    for (method, reference) in methods {
        let values = Values::of(&document.value, &reference[1..]);
        for _ in 0..GOOD {
            let arguments = values.good(&mut rng);
            // results are bounded, and these two return a large result for a large number
            if ["join", "pad"].contains(&method)
                && arguments
                    .to_string()
                    .bytes()
                    .filter(u8::is_ascii_digit)
                    .count()
                    > 3
            {
                continue;
            }
            let reply = class.function(method).json(&arguments).send().await;
            document.expect(&reply);
            assert_ne!(reply.status, 400, "{method} takes {arguments}: {reply:?}");
            // the result is a valid argument; it is sent as text, since not every reader of JSON
            // keeps the last bit of a double
            if method.starts_with("echo-") {
                let text = String::from_utf8(reply.expect(200).body.to_vec()).unwrap();
                // these two wrap their argument
                let nested = ["echo-result", "echo-bare-result"].contains(&method);
                let body = if nested {
                    text.clone()
                } else {
                    format!("[{text}]")
                };
                let again = class
                    .function(method)
                    .json_text(&body)
                    .send()
                    .await
                    .expect(200);
                assert_eq!(again.body, text.as_bytes(), "{method} {arguments}");
            }
        }
        for _ in 0..BAD {
            let arguments = values.bad(&mut rng);
            // the server also takes arguments by position
            if arguments.is_array() {
                continue;
            }
            let reply = class.function(method).json(&arguments).send().await;
            assert_eq!(
                reply.status, 400,
                "{method} does not take {arguments}: {reply:?}"
            );
            reply.problem(Code::Invalid);
            document.expect(&reply);
        }
    }
}

/// The function's own error is in the document of the class, with its type.
async fn own_errors_are_documented(server: Server) {
    let http = server.http();
    let types = Class::deploy(&server, "Errors", guests::types(), "").await;
    let document = Document::read(&http, &format!("{}/openapi.json", types.path())).await;
    for (method, arguments) in [
        ("checked", json!([7, "as asked"])),
        ("checked-point", json!([true])),
        ("checked-bare", json!([true])),
        ("checked-error", json!([true])),
        ("checked-value", json!([true])),
        ("checked-bytes", json!([true])),
    ] {
        document.expect(
            &types
                .function(method)
                .json(&arguments)
                .send()
                .await
                .expect(422),
        );
    }
    let path = format!("{}/functions/checked-point", types.path());
    let problem = &document.value["paths"][path]["post"]["responses"]["422"]["content"];
    let error = &problem["application/problem+json"]["schema"]["then"]["properties"]["error"];
    let reference = error["anyOf"][0]["$ref"].as_str().unwrap();
    let point = document.value.pointer(&reference[1..]).unwrap();
    assert_eq!(point["required"], json!(["x", "y"]), "{point}");
    let raw = types
        .function("checked-bytes")
        .json(&json!([false]))
        .header("accept", "application/octet-stream");
    document.expect(&raw.send().await.expect(200));
    document.expect(
        &types
            .function("echo-bytes")
            .octets(vec![0, 255])
            .send()
            .await
            .expect(200),
    );
}

async fn document_of_a_generic_handler_covers_any_method(server: Server) {
    let http = server.http();
    let class = Class::deploy(&server, "Generic", guests::kv(), "").await;
    let document = Document::read(&http, &format!("{}/openapi.json", class.path())).await;
    for method in ["put", "get", "no-such-method"] {
        let reply = class
            .object("o")
            .method(method)
            .json(&json!({ "key": "k", "value": "v" }))
            .send()
            .await;
        document.expect(&reply);
    }
}

/// The document describes the currently deployed version of the class.
async fn document_follows_the_newest_revision(server: Server) {
    let http = server.http();
    let class = Class::deploy(&server, "Changing", guests::counter(), "").await;
    let path = format!("{}/openapi.json", class.path());
    let first = http.get(path.clone()).send().await.expect(200).json();
    class.redeploy(guests::echo(), "").await.expect(201);
    let second = http.get(path).send().await.expect(200).json();
    assert_eq!(
        (&first["info"]["version"], &second["info"]["version"]),
        (&json!("1"), &json!("2"))
    );
    assert!(
        first["components"]["schemas"]
            .get("IncrementArguments")
            .is_some()
    );
    assert!(
        second["components"]["schemas"]
            .get("IncrementArguments")
            .is_none()
    );
}
