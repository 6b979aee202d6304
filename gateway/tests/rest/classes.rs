//! Classes: listing, description, versions, canaries and removal.

use oprc_types::catalog::CallTarget;
use oprc_types::id::Digest;
use reqwest::Method;
use serde_json::{Value, json as value};

use crate::fake_host::settings;
use crate::test_gateway::{cluster, json, problem, serve, start, text};

#[tokio::test]
async fn classes_are_listed_in_pages_by_name() {
    let server = start().await;
    for name in ["Account", "Kv"] {
        server
            .host
            .put_class(name, Digest::of(name.as_bytes()), settings());
    }
    server.mesh.announce_catalog(server.host.view().into());
    let page = json(server.get("/classes?limit=2"), 200).await;
    let names: Vec<_> = page["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|class| class["class"].clone())
        .collect();
    assert_eq!(names, ["Account", "Counter"]);
    let rest = json(
        server.get(&format!(
            "/classes?limit=2&cursor={}",
            page["next"].as_str().unwrap()
        )),
        200,
    )
    .await;
    assert_eq!(
        (&rest["items"][0]["class"], &rest["next"]),
        (&"Kv".into(), &value!(null))
    );
    assert_eq!(rest["items"][0]["digest"], Digest::of(b"Kv").to_string());
    let counters = json(server.get("/classes?prefix=C"), 200).await;
    assert_eq!(counters["items"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn class_is_described_with_its_methods() {
    let server = start().await;
    let class = json(server.get("/classes/Counter"), 200).await;
    assert_eq!(
        (&class["class"], &class["version"], &class["grid"]),
        (&"Counter".into(), &1.into(), &"default".into())
    );
    assert_eq!(class["limits"]["cpu_ms"], 500);
    let increment = &class["methods"][0]["schema"];
    assert_eq!(increment["params"][0]["name"], "by");
    assert_eq!(increment["result"]["format"], "uint64");
    assert_eq!(
        class["methods"],
        value!([
            {
                "name": "increment",
                "schema": increment,
                "signature": "increment: func(by: u64) -> u64",
                "params": [{"name": "by", "type": "u64"}],
                "result": "u64",
                "readonly": false,
                "atomic": false
            },
            {
                "name": "reset",
                "schema": {"name": "reset", "params": []},
                "signature": "reset: func()",
                "params": [],
                "result": null,
                "readonly": false,
                "atomic": false
            }
        ])
    );
    problem(server.get("/classes/Unknown"), 404, "not-found").await;
}

#[tokio::test]
async fn versions_are_listed_oldest_first() {
    let server = start().await;
    server
        .host
        .put_class("Counter", Digest::of(b"two"), settings());
    let page = json(server.get("/classes/Counter/versions?limit=1"), 200).await;
    assert_eq!(page["items"][0]["version"], 1);
    let next = page["next"].as_str().unwrap();
    let page = json(
        server.get(&format!("/classes/Counter/versions?cursor={next}")),
        200,
    )
    .await;
    assert_eq!(
        (&page["items"][0]["version"], &page["next"]),
        (&2.into(), &value!(null))
    );
    problem(
        server.get("/classes/Counter/versions?prefix=1"),
        400,
        "invalid",
    )
    .await;
}

#[tokio::test]
async fn rollback_deploys_the_given_or_the_previous_version() {
    let server = start().await;
    for name in [b"two".as_slice(), b"three"] {
        server
            .host
            .put_class("Counter", Digest::of(name), settings());
    }
    let digest = |name: &[u8]| Digest::of(name).to_string();
    let roll_back = |body: Value| server.post("/deployments/rollback", body.to_string());
    let to = |version: u64| roll_back(value!({ "classes": ["Counter"], "to": version }));

    let deployed = json(roll_back(value!({ "classes": ["Counter"] })), 201).await;
    assert_eq!(deployed["classes"][0]["version"], 4);
    assert_eq!(deployed["classes"][0]["digest"], digest(b"two"));
    // the next request finds the new version
    assert_eq!(
        json(server.get("/classes/Counter"), 200).await["version"],
        4
    );
    let deployed = json(to(3), 201).await;
    assert_eq!(deployed["classes"][0]["version"], 5);
    assert_eq!(deployed["classes"][0]["digest"], digest(b"three"));
    assert_eq!(json(to(5), 200).await["classes"][0]["version"], 5);

    assert_eq!(problem(to(9), 404, "not-found").await["subject"], "Counter");
    problem(
        roll_back(value!({ "classes": ["Unknown"] })),
        404,
        "not-found",
    )
    .await;
    for body in [
        value!({ "classes": ["Counter"], "version": 3 }),
        value!({ "classes": ["Counter"], "to": 0 }),
        value!({ "classes": ["Counter"], "to": "1" }),
        value!({ "classes": ["Counter", "Other"], "to": 1 }),
        value!({ "classes": [] }),
    ] {
        problem(roll_back(body), 400, "invalid").await;
    }
}

#[tokio::test]
async fn canary_is_deployed_listed_and_promoted() {
    let server = start().await;
    let put = |query: &str, component: &'static [u8]| {
        let request = server.request(Method::PUT, &format!("/classes/Counter{query}"));
        request
            .header("content-type", "application/wasm")
            .body(component)
    };
    for query in [
        "?canary=0",
        "?canary=100",
        "?canary=ten",
        "?canary=1&canary=2",
    ] {
        problem(put(query, b"two"), 400, "invalid").await;
    }
    let promote = |class: &str| {
        let body = value!({ "classes": [class] });
        server.post("/deployments/promote", body.to_string())
    };
    problem(promote("Counter"), 409, "conflict").await;
    let digest = Digest::of(b"two").to_string();
    let response = json(
        server.deploy(
            "/classes/Counter?canary=10",
            b"two",
            "readonly = ['increment']",
        ),
        201,
    )
    .await;
    assert_eq!(
        (
            &response["version"],
            &response["canary"],
            &response["digest"]
        ),
        (&2.into(), &10.into(), &digest.clone().into())
    );
    let class = json(server.get("/classes/Counter"), 200).await;
    assert_eq!(
        (&class["version"], &class["canary"]["share"]),
        (&1.into(), &10.into())
    );
    assert_eq!(
        (&class["canary"]["version"], &class["canary"]["digest"]),
        (&2.into(), &digest.into())
    );
    let listed = json(server.get("/classes?prefix=Counter"), 200).await;
    assert_eq!(listed["items"][0]["canary"], class["canary"]);
    // whether a method is read-only depends on the version that serves the object
    let view = server.host.view();
    for n in 0..40 {
        let id = format!("o{n}");
        let call = server.post(
            &format!("/classes/Counter/objects/{id}/invoke/increment"),
            "{}",
        );
        let _ = call.send().await.unwrap();
        let invoke = server.host.invocations().pop().unwrap();
        let object = id.parse().unwrap();
        let canary = view
            .class("Counter")
            .unwrap()
            .serving(CallTarget::Object(&object))
            .version
            == 2;
        assert_eq!(invoke.readonly, Some(canary), "{id}");
    }
    let promoted = json(promote("Counter"), 201).await["classes"][0].take();
    assert_eq!(
        (&promoted["version"], promoted.get("canary")),
        (&2.into(), None)
    );
    let class = json(server.get("/classes/Counter"), 200).await;
    assert_eq!((&class["version"], class.get("canary")), (&2.into(), None));
    problem(promote("Unknown"), 404, "not-found").await;
}

#[tokio::test]
async fn removed_class_is_gone_after_the_response() {
    let server = start().await;
    problem(
        server.request(Method::DELETE, "/classes/Counter?purge=maybe"),
        400,
        "invalid",
    )
    .await;
    assert_eq!(
        text(
            server.request(Method::DELETE, "/classes/Counter?purge=true"),
            204
        )
        .await,
        ""
    );
    problem(server.get("/classes/Counter"), 404, "not-found").await;
    problem(
        server.request(Method::DELETE, "/classes/Counter"),
        404,
        "not-found",
    )
    .await;
}

#[tokio::test]
async fn unknown_class_is_looked_up_at_a_host() {
    let (mesh, host) = cluster().await;
    let server = serve(oprc_gateway::GatewayConfig::default(), mesh, host).await;
    server
        .host
        .put_class("Late", Digest::of(b"late"), settings());
    assert_eq!(server.mesh.directory().catalog().revision, 0);
    assert_eq!(
        text(server.post("/classes/Late/functions/echo", "5"), 200).await,
        "5"
    );
    server
        .host
        .put_class("Later", Digest::of(b"later"), settings());
    assert_eq!(json(server.get("/classes/Later"), 200).await["version"], 1);
}

#[tokio::test]
async fn statistics_are_read_from_hosts() {
    let server = start().await;
    let statistics = json(server.get("/classes/Counter/statistics"), 200).await;
    assert_eq!(
        (
            &statistics["items"][0]["method"],
            &statistics["items"][0]["calls"]
        ),
        (&"increment".into(), &3.into())
    );
    assert_eq!(statistics["items"][0]["p99_us"], 1_000);
    assert_eq!(statistics["missing"], value!([]));
    server.host.fail_with([oprc_types::error::Problem::new(
        oprc_types::error::Code::Unavailable,
        "gone",
    )]);
    let statistics = json(server.get("/classes/Counter/statistics"), 200).await;
    assert_eq!(
        (
            statistics["items"].as_array().unwrap().len(),
            statistics["missing"].as_array().unwrap().len()
        ),
        (0, 1)
    );
    problem(server.get("/classes/Absent/statistics"), 404, "not-found").await;
}
