//! Listings of fields have each field once and in order, also with large values and during writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use oprc_tests::{Class, Server, both, embedded, encode, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::objects::listing::all;

both!(large_fields);
embedded!(fields, fields_during_writes);

async fn fields(server: Server) {
    let class = Class::deploy(&server, "Fields", guests::prober(), "").await;
    let object = class.object("o");
    let mut expected = BTreeMap::new();
    for batch in 0..3 {
        let fields: BTreeMap<String, Value> = (0..700)
            .map(|n| {
                (
                    format!("{}/é{:04}", ["a", "b", "日"][batch], n),
                    json!([batch, n]),
                )
            })
            .collect();
        object.patch(&json!(fields)).send().await.ok();
        expected.extend(fields);
    }
    // another object whose id has this id as a prefix, and the same keys in other objects
    class
        .object("o2")
        .put(&json!({ "a/x": 1 }))
        .send()
        .await
        .ok();
    let path = format!("{}/fields", object.path());
    let pair = |item: &Value| {
        (
            item["key"].as_str().unwrap().to_owned(),
            item["value"].clone(),
        )
    };
    for limit in [1000, 700, 699, 41] {
        let listed: Vec<_> = all(&class.http, &path, "", limit)
            .await
            .iter()
            .map(pair)
            .collect();
        assert!(
            listed.iter().cloned().eq(expected.clone()),
            "in byte order, each once, with pages of {limit}"
        );
    }
    for (prefix, count) in [
        ("a/", 700),
        ("日", 700),
        ("b/é000", 10),
        ("b/é0001", 1),
        ("x", 0),
        ("a/é", 700),
    ] {
        let listed = all(
            &class.http,
            &path,
            &format!("prefix={}", encode(prefix)),
            300,
        )
        .await;
        assert_eq!(listed.len(), count, "{prefix}");
        assert!(
            listed
                .iter()
                .all(|item| item["key"].as_str().unwrap().starts_with(prefix))
        );
    }
    let page = class
        .http
        .get(format!("{path}?limit=1"))
        .send()
        .await
        .expect(200);
    assert_eq!(
        page.etag(),
        object.field("GET", "a/é0000").send().await.etag(),
        "a page has the object's version"
    );
    class
        .http
        .get(format!("{}/fields", class.object("absent").path()))
        .send()
        .await
        .problem(Code::NotFound);
}

/// A page of large values ends early, but has at least one item.
async fn large_fields(server: Server) {
    let object = Class::deploy(&server, "Fields", guests::prober(), "")
        .await
        .object("o");
    for n in 0..6 {
        object
            .field("PUT", &format!("k{n}"))
            .octets(vec![b'x'; 400_000])
            .send()
            .await
            .ok();
    }
    object
        .field("PUT", "k6")
        .octets(vec![b'x'; 1024 * 1024])
        .send()
        .await
        .ok();
    let path = format!("{}/fields", object.path());
    let first = object
        .class
        .http
        .get(format!("{path}?limit=1000"))
        .send()
        .await
        .expect(200)
        .json();
    let count = first["items"].as_array().unwrap().len();
    assert!(
        (1..=3).contains(&count),
        "{count} values of 400 kB on a page"
    );
    let listed = all(&object.class.http, &path, "", 1000).await;
    let keys: Vec<_> = listed
        .iter()
        .map(|item| item["key"].as_str().unwrap())
        .collect();
    assert_eq!(keys, ["k0", "k1", "k2", "k3", "k4", "k5", "k6"]);
    // a guest's scan also returns the large value
    let steps = json!([[{ "scan": ["k6", "", 10] }]]);
    let limits = "[class.limits]\npayload_kib = 4096";
    object.class.redeploy(guests::prober(), limits).await.ok();
    let seen = object.invoke("run", steps).await.expect(200).json();
    assert_eq!(seen[0].as_str().unwrap().len(), 1024 * 1024 + 3);
}

async fn fields_during_writes(server: Server) {
    let object = Class::deploy(&server, "Fields", guests::prober(), "")
        .await
        .object("o");
    let stable: Value = (0..300).map(|n| (format!("s{n:03}"), json!(n))).collect();
    object.put(&stable).send().await.ok();
    let over = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn({
        let object = object.clone();
        let over = Arc::clone(&over);
        async move {
            let mut n = 0;
            while !over.load(Ordering::SeqCst) {
                let key = format!("s{:03}x", n % 300);
                object.field("PUT", &key).octets("1").send().await.ok();
                object.field("DELETE", &key).send().await.ok();
                n += 7;
            }
        }
    });
    let path = format!("{}/fields", object.path());
    for limit in [5, 70, 299].into_iter().cycle().take(9) {
        let listed = all(&object.class.http, &path, "", limit).await;
        let keys: Vec<_> = listed
            .iter()
            .map(|item| item["key"].as_str().unwrap())
            .collect();
        assert!(keys.is_sorted_by(|a, b| a < b), "in order, none twice");
        assert_eq!(
            keys.iter().filter(|key| !key.contains('x')).count(),
            300,
            "none is missing"
        );
    }
    over.store(true, Ordering::SeqCst);
    writer.await.unwrap();
}
