//! The OpenAPI document of the gateway describes every response.

use oprc_tests::openapi::Document;
use oprc_tests::{Class, Http, Kind, Reply, Server, embedded, guests, multipart, unique};
use oprc_types::id::Digest;
use serde_json::{Value, json};

embedded!(replies_are_as_documented, refusals_are_as_documented);

/// A partition that is alone in its log, which therefore cannot be split.
const OWN_LOG: &str = "grid = { partitions = 1, replicas = 1 }";

async fn replies_are_as_documented(kind: Kind) {
    // The test reads the first entries of a log, which a shared server may have purged.
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let http = server.http();
    let document = Document::read(&http, "/openapi.json").await;
    let class = Class::deploy(
        &server,
        "Documented",
        guests::counter(),
        "readonly = [\"value\"]",
    )
    .await;
    let at = |rest: &str| format!("{}{rest}", class.path());
    let post = |rest: &str| http.post(at(rest));
    let by_five = json!({ "by": 5 });
    let submitted = post("/objects/o/invoke/increment")
        .json(&by_five)
        .header("prefer", "respond-async")
        .send()
        .await;
    let location = submitted.header("location").unwrap().to_owned();
    let addressed = json!({ "class": class.name, "object": "o", "method": "value" });
    let web = Class::deploy(&server, "Documented", guests::web(), OWN_LOG).await;
    let by_web = |method: &str| {
        http.call(method, format!("{}/http/plain", web.path()))
            .octets("x")
            .send()
    };
    let configuration = configuration_timers_and_calls(&class).await;
    let suspensions = suspensions_and_pruning(&class).await;
    let keys = keys_and_audit_log(&http).await;
    let mut replies = vec![
        by_web("GET").await.expect(200),
        by_web("PUT").await.expect(200),
        by_web("POST").await.expect(200),
        by_web("PATCH").await.expect(200),
        by_web("DELETE").await.expect(200),
        http.get(format!("{}/http/trap", web.path()))
            .send()
            .await
            .expect(500),
        http.get(at("/http/x")).send().await.expect(404),
        post("/mcp").json(&json!({})).send().await.expect(404),
        submitted,
        http.get(format!("{location}?wait=30s"))
            .send()
            .await
            .expect(200),
        http.post(format!("{location}/cancel"))
            .send()
            .await
            .expect(200),
        post("/objects/o/invoke/increment")
            .json(&by_five)
            .send()
            .await
            .expect(200),
        post("/objects/o/invoke/value?consistency=stale")
            .send()
            .await
            .expect(200),
        http.get(at("/objects/o/invoke/value?consistency=stale"))
            .send()
            .await
            .expect(200),
        post("/functions/increment").json(&by_five).send().await,
        http.post("/api/v1/invoke")
            .json(&addressed)
            .send()
            .await
            .expect(200),
    ];
    replies.extend(objects_and_fields(&class).await);
    replies.extend(class_management(&class).await);
    replies.extend(cluster_management(&web).await);
    replies.extend(grid_management(&http).await);
    replies.extend([
        class.roll_back(Some(1)).await.expect(201),
        http.get("/api/v1/ws").send().await.expect(400),
        http.get("/healthz").send().await.expect(200),
        http.get("/readyz").send().await.expect(200),
        http.get("/metrics").send().await.expect(200),
        http.get("/odgm.wit").send().await.expect(200),
        http.get("/openapi.json").send().await.expect(200),
        http.delete(at("?purge=true")).send().await.expect(204),
    ]);
    replies.extend(configuration.into_iter().chain(suspensions).chain(keys));
    for reply in &replies {
        document.expect(reply);
    }
    // streams do not end, so the tests of events check their responses
    assert_eq!(
        document.unseen(),
        ["watchClass", "watchObject"],
        "every other operation was tried"
    );
}

/// `own_log` is a class whose partition has a log of its own.
async fn cluster_management(own_log: &Class) -> Vec<Reply> {
    let http = &own_log.http;
    let node =
        http.get("/api/v1/cluster").send().await.expect(200).json()["hosts"][0]["id"].clone();
    let hosts = format!("/api/v1/cluster/hosts/{}", node.as_str().unwrap());
    let counter = Digest::of(&guests::counter());
    let archive = "/api/v1/cluster/archive";
    vec![
        http.get("/api/v1/cluster").send().await.expect(200),
        http.post("/api/v1/cluster/verify").send().await.expect(202),
        http.post("/api/v1/cluster/backup-times")
            .json(&json!({ "is_archive": false }))
            .send()
            .await
            .expect(204),
        http.post("/api/v1/cluster/finalize")
            .send()
            .await
            .expect(200),
        http.post(format!(
            "/api/v1/cluster/split?partition={}/0",
            own_log.name
        ))
        .send()
        .await
        .expect(409),
        http.post("/api/v1/cluster/backup").send().await.expect(201),
        http.get(format!("/api/v1/cluster/backup?component={counter}"))
            .send()
            .await
            .expect(200),
        http.post(archive).send().await.expect(200),
        http.put(archive)
            .json(&json!({ "groups": [] }))
            .send()
            .await
            .expect(204),
        http.get(format!(
            "{archive}?host={}&group=0&first=0&last=1",
            node.as_str().unwrap()
        ))
        .send()
        .await
        .expect(200),
        http.post(format!("{hosts}/drain")).send().await,
        http.post(format!("{hosts}/undrain"))
            .send()
            .await
            .expect(200),
        http.post(format!("{hosts}/remove"))
            .send()
            .await
            .expect(409),
    ]
}

async fn grid_management(http: &Http) -> Vec<Reply> {
    let grid = format!("/api/v1/cluster/grids/{}", unique("documented"));
    let settings = json!({ "partitions": 1, "replicas": 1, "classes": ["*"] });
    let update = |body: Value| http.patch(&grid).json(&body).send();
    vec![
        http.put(&grid).json(&settings).send().await.expect(200),
        http.get("/api/v1/cluster/grids").send().await.expect(200),
        update(json!({ "classes": [] })).await.expect(200),
        update(json!({ "classes": ["*A"] })).await.expect(400),
        update(json!({ "partitions": 2 })).await.expect(400),
        http.delete(&grid).send().await.expect(204),
        http.delete(&grid).send().await.expect(404),
    ]
}

async fn objects_and_fields(class: &Class) -> Vec<Reply> {
    let http = &class.http;
    let at = |rest: &str| format!("{}{rest}", class.path());
    let query = |body: Value| http.post(at("/query")).json(&body).send();
    let object = class.object("o");
    vec![
        object
            .put(&json!({ "a": 1, "b": { "$text": "x" }, "c": { "$base64": "/w==" } }))
            .send()
            .await
            .expect(200),
        class.object("p").put(&json!({})).send().await.expect(201),
        http.post(at("/writes"))
            .header("if-none-match", "*")
            .json(&json!({ "objects": { "p": { "fields": {} } } }))
            .send()
            .await
            .expect(200),
        object
            .patch(&json!({ "d": null, "a": { "$delete": true } }))
            .send()
            .await
            .expect(200),
        object.get().await.expect(200),
        (http.post(at("/walk")).json(&json!({})).send().await).expect(200),
        (http.post(at("/export")).json(&json!({})).send().await).expect(200),
        http.get(at("/objects/o?consistency=stale"))
            .send()
            .await
            .expect(200),
        http.get(at("/objects/o/fields?limit=1"))
            .send()
            .await
            .expect(200),
        http.get(at("/objects/o/socket")).send().await.expect(400),
        object
            .field("PUT", "k")
            .octets("v")
            .send()
            .await
            .expect(204),
        class
            .object("q")
            .field("PUT", "k")
            .octets("v")
            .send()
            .await
            .expect(201),
        object.field("GET", "k").send().await.expect(200),
        object
            .field("GET", "k")
            .header("if-none-match", "*")
            .send()
            .await
            .expect(304),
        object.field("DELETE", "k").send().await.expect(204),
        class.object("p").delete().send().await.expect(204),
        http.get(at("/objects?limit=1")).send().await.expect(200),
        http.get(at("/object-count?where=a%3D1"))
            .send()
            .await
            .expect(200),
        http.get(at("/object-count?where=a"))
            .send()
            .await
            .expect(400),
        query(json!({ "fields": ["a"] })).await.expect(200),
        query(json!({ "count": true })).await.expect(200),
        http.get(at("/statistics")).send().await.expect(200),
        http.get("/api/v1/activity").send().await.expect(200),
    ]
}

async fn class_management(class: &Class) -> Vec<Reply> {
    let http = &class.http;
    let at = |rest: &str| format!("{}{rest}", class.path());
    let post = |rest: &str| http.post(at(rest));
    let upload = class.upload(guests::counter(), Some("[class]\nreadonly = [\"value\"]"));
    let accepted = upload.header("prefer", "respond-async").send().await;
    let location = accepted.header("location").unwrap().to_owned();
    let deploy_project = |options: &str| {
        let path = format!("/api/v1/deployments?class={}&{options}", class.name);
        multipart(http.post(path), &[("component", &guests::counter())])
    };
    let change_project = |action: &str| {
        http.post(format!("/api/v1/deployments/{action}"))
            .json(&json!({ "classes": [class.name] }))
    };
    vec![
        accepted.expect(202),
        http.get(location).send().await.expect(200),
        http.get("/api/v1/classes?limit=1").send().await.expect(200),
        http.get(at("")).send().await.expect(200),
        class
            .redeploy(guests::counter(), "readonly = [\"value\"]")
            .await
            .expect(200),
        class.redeploy(guests::counter(), "").await.expect(201),
        class.canary(guests::account(), "", 10).await.expect(201),
        http.get(at("")).send().await.expect(200),
        http.get(at("/versions")).send().await.expect(200),
        class.promote().await.expect(201),
        deploy_project("dry_run=true").send().await.expect(200),
        deploy_project(&format!("canary=10&force=true&lose_state={}.*", class.name))
            .send()
            .await
            .expect(201),
        change_project("promote").send().await.expect(201),
        change_project("rollback").send().await.expect(201),
        http.get(at("/openapi.json")).send().await.expect(200),
        http.get(at("/logs?tail=5")).send().await.expect(200),
        http.get(at("/work")).send().await.expect(200),
        http.get(at("/work/w")).send().await.expect(404),
        post("/work/w/cancel").send().await.expect(404),
        post("/work/retry").send().await.expect(200),
        post("/work/purge?queued=true").send().await.expect(200),
    ]
}

async fn keys_and_audit_log(http: &Http) -> [Reply; 6] {
    let key = unique("key");
    [
        http.post("/api/v1/keys")
            .json(&json!({ "name": key, "scopes": ["read"] }))
            .send()
            .await
            .expect(201),
        http.get("/api/v1/keys").send().await.expect(200),
        http.post(format!("/api/v1/keys/{key}/rotate"))
            .json(&json!({ "grace_s": 1 }))
            .send()
            .await
            .expect(200),
        http.post(format!("/api/v1/keys/{key}/confirm"))
            .send()
            .await
            .expect(409),
        http.delete(format!("/api/v1/keys/{key}"))
            .send()
            .await
            .expect(204),
        http.get("/api/v1/audit?limit=5").send().await.expect(200),
    ]
}

async fn suspensions_and_pruning(class: &Class) -> [Reply; 5] {
    let http = &class.http;
    let read_only = format!("{}/read-only", class.path());
    let quarantine = format!("{}/quarantine/increment", class.path());
    [
        http.put(&read_only).send().await.expect(204),
        http.delete(&read_only).send().await.expect(204),
        http.put(&quarantine).send().await.expect(204),
        http.delete(&quarantine).send().await.expect(204),
        http.delete(format!("{}/versions?keep=10", class.path()))
            .send()
            .await
            .expect(204),
    ]
}

async fn configuration_timers_and_calls(class: &Class) -> [Reply; 5] {
    let http = &class.http;
    let at = |rest: &str| format!("{}{rest}", class.path());
    [
        http.get(at("/config")).send().await.expect(200),
        http.call("PATCH", at("/config"))
            .json(&json!({ "UNIT": "kg" }))
            .send()
            .await
            .expect(204),
        http.get(at("/secrets")).send().await.expect(200),
        http.call("PATCH", at("/secrets"))
            .json(&json!({ "UNIT": null }))
            .send()
            .await,
        http.get(at("/work?object=o&kind=call&state=done&limit=1"))
            .send()
            .await
            .expect(200),
    ]
}

async fn refusals_are_as_documented(server: Server) {
    let http = server.http();
    let document = Document::read(&http, "/openapi.json").await;
    let class = Class::deploy(&server, "Documented", guests::account(), "").await;
    let object = class.object("o");
    object.put(&json!({})).send().await.expect(201);
    let keyed = |body: Value| {
        object
            .method("deposit")
            .json(&body)
            .header("idempotency-key", "k")
            .send()
    };
    keyed(json!({ "amount": 1 })).await.expect(200);
    let headers = (0..70).fold(object.method("balance"), |call, at| {
        call.header(&format!("x-{at}"), "")
    });
    let replies = [
        object
            .method("withdraw")
            .json(&json!({ "amount": 9 }))
            .send()
            .await
            .expect(422),
        keyed(json!({ "amount": 2 })).await.expect(422),
        object
            .method("withdraw")
            .json(&json!([true]))
            .send()
            .await
            .expect(400),
        object
            .method("withdraw")
            .body("text/html", "x")
            .send()
            .await
            .expect(415),
        headers.send().await.expect(431),
        object.method("absent").send().await.expect(404),
        http.get(format!("{}/objects/nobody", class.path()))
            .send()
            .await
            .expect(404),
        http.get(format!("{}/objects?limit=0", class.path()))
            .send()
            .await
            .expect(400),
        http.get(format!("{}/openapi.json?x=1", class.path()))
            .send()
            .await
            .expect(400),
        http.get("/api/v1/classes/NoSuchClass/openapi.json")
            .send()
            .await
            .expect(404),
        http.get("/api/v1/classes/NoSuchClass/objects/o/events")
            .send()
            .await
            .expect(404),
        http.post("/api/v1/cluster/hosts/1/drain")
            .send()
            .await
            .expect(404),
        http.get("/api/v1/invocations/x").send().await.expect(400),
        object
            .put(&json!({ "k": { "$other": 1 } }))
            .send()
            .await
            .expect(400),
        object
            .put(&json!({}))
            .header("if-match", "\"1.1\"")
            .send()
            .await
            .expect(412),
        object
            .field("PUT", "k")
            .octets(vec![0; (1 << 20) + 1])
            .send()
            .await
            .expect(413),
        class
            .upload(bytes::Bytes::from_static(b"no component"), None)
            .send()
            .await
            .expect(422),
    ];
    for reply in &replies {
        document.expect(reply);
    }
    let own = Document::read(&http, &format!("{}/openapi.json", class.path())).await;
    for reply in &replies[..5] {
        own.expect(reply);
    }
}
