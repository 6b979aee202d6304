//! Identifiers at and past each limit, and with forbidden characters. Errors say what is allowed.
//! Identifiers are never normalised.

use oprc_tests::{Class, Server, embedded, encode, guests, unique};
use oprc_types::error::Code;
use oprc_types::limits::{CLASS_NAME_BYTES_MAX, FIELD_KEY_BYTES_MAX, OBJECT_ID_BYTES_MAX};
use serde_json::json;

embedded!(
    object_ids,
    field_keys,
    class_names,
    method_names,
    field_keys_of_guests,
    broken_escapes,
    paths_that_proxies_resolve
);

async fn object_ids(server: Server) {
    let class = Class::deploy(&server, "Ids", guests::prober(), "").await;
    let longest = "z".repeat(OBJECT_ID_BYTES_MAX);
    let longest_wide = "é".repeat(OBJECT_ID_BYTES_MAX / 2);
    let good = [
        "a",
        "A",
        "_.",
        ".a",
        "...",
        "a.b:c@d~e+f=g-h",
        "user@example.com",
        "o'brien@example.com",
        "auth0|5f7c",
        "+491701234567",
        "V1StGXR8_Z5j",
        "-V1StGXR8_Z",
        "Jürgen",
        "日本",
        "a b",
        " ",
        "a/b",
        "a\\b",
        "a%2Fb",
        "a?b#c",
        "*",
        "$id",
        "\"",
        "\u{202e}a",
        &longest,
        &longest_wide,
    ];
    for (number, id) in good.iter().enumerate() {
        let object = class.object(encode(id));
        object.put(&json!({ "number": number })).send().await.ok();
        let document = object.get().await.expect(200).json();
        assert_eq!(
            (&document["id"], &document["fields"]["number"]),
            (&json!(id), &json!(number))
        );
        assert_eq!(
            object.invoke("value", json!({})).await.expect(200).json(),
            0
        );
    }
    let listed = server
        .http()
        .get(format!("{}/objects", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    let mut expected = good.map(str::to_owned).to_vec();
    expected.sort();
    let ids: Vec<_> = listed["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["id"].as_str().unwrap())
        .collect();
    assert_eq!(ids, expected, "each id is a separate object, in byte order");

    // letters, digits and `.:@~+=-` need no escapes
    let plain = class
        .object("a.b:c@d~e+f=g-h")
        .get()
        .await
        .expect(200)
        .json();
    assert_eq!(plain["id"], "a.b:c@d~e+f=g-h");

    check_invalid_ids(&class).await;
    let after = server
        .http()
        .get(format!("{}/objects", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    assert_eq!(
        after["items"].as_array().unwrap().len(),
        good.len(),
        "nothing was made of the bad ones"
    );
}

/// Every route of an object rejects an invalid id, and says which ids are allowed.
async fn check_invalid_ids(class: &Class) {
    let too_long = "z".repeat(OBJECT_ID_BYTES_MAX + 1);
    let too_long_wide = "é".repeat(OBJECT_ID_BYTES_MAX / 2 + 1);
    let bad = [
        ".",
        "..",
        "a\0b",
        "a\nb",
        "\t",
        "\u{7f}",
        "\u{85}",
        &too_long,
        &too_long_wide,
    ];
    for id in bad {
        let object = class.object(encode(id));
        for reply in [
            object.get().await,
            object.put(&json!({})).send().await,
            object.patch(&json!({})).send().await,
            object.delete().send().await,
            object.invoke("add", json!({ "by": 1 })).await,
            object.field("GET", "n").send().await,
            object.field("PUT", "n").octets("1").send().await,
        ] {
            let problem = reply.problem(Code::Invalid);
            let detail = problem["detail"].as_str().unwrap();
            assert!(
                detail.contains("object id") && detail.contains("256"),
                "{id:?}: the error says what is allowed: {detail}"
            );
        }
    }
}

async fn field_keys(server: Server) {
    let class = Class::deploy(&server, "Keys", guests::prober(), "").await;
    let object = class.object("o");
    let longest = "k".repeat(FIELD_KEY_BYTES_MAX);
    let longest_wide = "é".repeat(FIELD_KEY_BYTES_MAX / 2);
    let good = [
        "a",
        " ",
        "a b",
        "größe/日本",
        "/",
        "//",
        "a/b/c",
        ".",
        "..",
        "%",
        "%41",
        "A",
        "é",
        "e\u{301}",
        "🦀",
        "$delete",
        "$text",
        "+",
        "?",
        "#",
        "&",
        "=",
        "\"",
        "\\",
        "'",
        "<>",
        "\u{a0}",
        "\u{202e}",
        "\u{feff}",
        "\u{10ffff}",
        &longest,
        &longest_wide,
    ];
    for (number, key) in good.iter().enumerate() {
        object
            .field("PUT", key)
            .octets(number.to_string())
            .send()
            .await
            .ok();
    }
    for (number, key) in good.iter().enumerate() {
        let reply = object.field("GET", key).send().await.expect(200);
        assert_eq!(
            reply.body,
            number.to_string(),
            "{key:?} is a separate key, and is not normalised"
        );
    }
    let fields = object.fields().await;
    let fields = fields.as_object().unwrap();
    assert_eq!(fields.len(), good.len());
    for (number, key) in good.iter().enumerate() {
        assert_eq!(fields[*key], number, "{key:?}");
    }
    let version = object.version().await;

    check_invalid_keys(&object).await;
    assert_eq!(
        object.version().await,
        version,
        "nothing was written with the bad ones"
    );
}

/// Every route of a field rejects an invalid key.
async fn check_invalid_keys(object: &oprc_tests::Object) {
    let too_long = "k".repeat(FIELD_KEY_BYTES_MAX + 1);
    let too_long_wide = "é".repeat(FIELD_KEY_BYTES_MAX / 2 + 1);
    for key in [
        "a\0",
        "\n",
        "a\tb",
        "\r",
        "\u{7f}",
        "\u{80}",
        "\u{85}",
        "\u{9f}",
        &too_long,
        &too_long_wide,
    ] {
        for reply in [
            object.field("PUT", key).octets("x").send().await,
            object.field("GET", key).send().await,
            object.field("DELETE", key).send().await,
            object.put(&json!({ key: 1 })).send().await,
            object.patch(&json!({ "fine": 1, key: 1 })).send().await,
        ] {
            let problem = reply.problem(Code::Invalid);
            assert!(
                problem["detail"].as_str().unwrap().contains("256"),
                "{key:?}: the error says what is allowed: {problem}"
            );
        }
    }
    for reply in [
        object.put(&json!({ "": 1 })).send().await,
        object.patch(&json!({ "": 1 })).send().await,
    ] {
        reply.problem(Code::Invalid);
    }
}

async fn class_names(server: Server) {
    let http = server.http();
    let longest = format!("{:x<64}", unique("L"));
    assert_eq!(longest.len(), CLASS_NAME_BYTES_MAX);
    for name in [longest.as_str(), &unique("a_B-9")] {
        let class = Class {
            http: http.clone(),
            name: name.to_owned(),
        };
        class
            .upload(guests::counter(), None)
            .send()
            .await
            .expect(201);
        class
            .object("o")
            .invoke("increment", json!({ "by": 1 }))
            .await
            .expect(200);
    }
    let too_long = format!("{longest}x");
    for name in [
        "1a",
        "_a",
        "-a",
        "a.b",
        "a b",
        "a%2Fb",
        "%C3%A9",
        "a%00",
        ".",
        "%2E%2E",
        "a+b",
        too_long.as_str(),
    ] {
        let class = Class {
            http: http.clone(),
            name: name.replace(' ', "%20").replace('.', "%2E"),
        };
        for reply in [
            class.upload(guests::counter(), None).send().await,
            http.get(class.path()).send().await,
            http.delete(class.path()).send().await,
            http.get(format!("{}/versions", class.path())).send().await,
            http.get(format!("{}/objects", class.path())).send().await,
            class.object("o").get().await,
            class.object("o").invoke("value", json!({})).await,
        ] {
            let problem = reply.problem(Code::Invalid);
            let detail = problem["detail"].as_str().unwrap();
            assert!(
                detail.contains("class name") && detail.contains("63"),
                "{name:?}: {detail}"
            );
        }
    }
}

async fn method_names(server: Server) {
    let class = Class::deploy(&server, "Methods", guests::prober(), "").await;
    let generic = Class::deploy(&server, "Kv", guests::kv(), "").await;
    for name in [
        "1a",
        "_a",
        ".a",
        "a.b.c",
        "a%20b",
        "%C3%A9",
        "a%0A",
        &"m".repeat(65),
    ] {
        for class in [&class, &generic] {
            let problem = class
                .object("o")
                .invoke(name, json!({}))
                .await
                .problem(Code::Invalid);
            assert!(
                problem["detail"].as_str().unwrap().contains("method name"),
                "{name:?}: {problem}"
            );
            class
                .function(name)
                .json(&json!({}))
                .send()
                .await
                .problem(Code::Invalid);
        }
    }
    for name in [
        "values",
        "valu",
        "cabi_realloc",
        "memory",
        "_start",
        &"m".repeat(64),
    ] {
        if name.starts_with('_') {
            continue;
        }
        let problem = class
            .object("o")
            .invoke(name, json!({}))
            .await
            .problem(Code::NotFound);
        assert!(
            problem["subject"].as_str().unwrap().contains(name),
            "the error names the missing item: {problem}"
        );
    }
    class.object("o").get().await.expect(404);
}

/// An invalid key ends the turn of a guest, which cannot ignore the error.
async fn field_keys_of_guests(server: Server) {
    let class = Class::deploy(&server, "Inside", guests::prober(), "").await;
    let object = class.object("o");
    object.put(&json!({ "kept": 1 })).send().await.ok();
    let longest = "é".repeat(FIELD_KEY_BYTES_MAX / 2);
    object
        .invoke(
            "run",
            json!([[{ "set": [longest, "x"] }, { "delete": longest }]]),
        )
        .await
        .expect(200);
    let version = object.version().await;
    for key in ["", "a\nb", "\u{80}", &"k".repeat(FIELD_KEY_BYTES_MAX + 1)] {
        for step in [
            json!({ "set": [key, "x"] }),
            json!({ "get": key }),
            json!({ "delete": key }),
            json!({ "increment": [key, 1] }),
        ] {
            let problem = object
                .invoke("run", json!([[{ "set": ["dirty", "1"] }, step]]))
                .await
                .problem(Code::Invalid);
            assert!(
                problem["detail"].as_str().unwrap().contains("256"),
                "{step}: the error says what is allowed: {problem}"
            );
        }
    }
    for limit in [0, 1001, u32::MAX] {
        let steps = json!([[{ "set": ["dirty", "1"] }, { "scan": ["", "", limit] }]]);
        object.invoke("run", steps).await.problem(Code::Invalid);
    }
    assert_eq!(object.fields().await, json!({ "kept": 1 }));
    assert_eq!(object.version().await, version);
}

async fn broken_escapes(server: Server) {
    let class = Class::deploy(&server, "Escapes", guests::prober(), "").await;
    let http = server.http();
    class.object("o").put(&json!({ "a": 1 })).send().await.ok();
    for path in [
        "/objects/%FF",
        "/objects/o/fields/%FF",
        "/objects/o/fields/%C3%28",
        "/objects/o/fields/%ED%A0%80",
    ] {
        http.get(format!("{}{path}", class.path()))
            .send()
            .await
            .problem(Code::Invalid);
    }
    // escapes are decoded only once
    class
        .object("o")
        .field("GET", "%61")
        .send()
        .await
        .problem(Code::NotFound);
    http.get(format!("{}/objects/o/fields/%61", class.path()))
        .send()
        .await
        .expect(200);
}

/// A proxy that publishes only the HTTP handler of `Shop` forwards these paths, because it resolves
/// them to that of the handler.
async fn paths_that_proxies_resolve(server: Server) {
    let class = Class::deploy(&server, "Bank", guests::prober(), "").await;
    let id = "../../Shop/http";
    let add = json!({ "by": 1 });
    let alice = class.object("alice");
    let page = format!("{}/http/..%2F..%2FShop%2Fhttp/", class.path());
    for call in [
        class.object(encode(id)).method("add").json(&add),
        alice.field("PUT", "../../../../Shop/http/x").octets("1"),
        class.http.get(page),
    ] {
        let problem = call.send().await.problem(Code::Invalid);
        assert!(problem["detail"].to_string().contains("`..`"), "{problem}");
    }
    alice.get().await.problem(Code::NotFound);

    let call = json!({ "class": class.name, "object": id, "method": "add", "payload": add });
    let reply = class.http.post("/api/v1/invoke").json(&call).send().await;
    assert_eq!(reply.expect(200).json(), 1);
    let escaped = class.object("..%7F%2F..%7F%2FShop%2Fhttp");
    assert_eq!(escaped.get().await.expect(200).json()["id"], id);
    let address = format!("{}/{id}", class.name);
    let value = server.cli(&["invoke", &address, "value"]).await.ok();
    assert_eq!(value.trim(), "1");
}
