//! `oprc key revoke --remove-classes` stops the code of a stolen key.

use oprc_tests::{Class, Cli, Kind, embedded, guests};
use serde_json::json;

use crate::access::authorization::{closed, key};

async fn revocation_removes_only_the_classes_of_its_key(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let url = server.url();
    let file = server.scratch().join("root");
    let admin = [
        ("OPRC_SERVER", url.as_str()),
        ("OPRC_KEY_FILE", file.to_str().unwrap()),
    ];
    let oprc = async |args: &[&str]| Cli::run(args, server.scratch(), &admin, None).await;
    let (red_key, red) = key(&root, &["deploy:Red*".into(), "write".into()]).await;
    let (blue_key, blue) = key(&root, &["deploy:Blue*".into()]).await;
    let (wide_key, wide) = key(&root, &["deploy".into()]).await;
    let stolen = Class::deploy(&red, "Red", guests::prober(), "").await;
    let other = Class::deploy(&blue, "Blue", guests::prober(), "").await;
    let add = async |class: &Class| {
        let object = class.through(&root).object("a");
        object.invoke("add", json!({ "by": 1 })).await
    };
    add(&stolen).await.expect(200);

    let refused = oprc(&["key", "revoke", &wide_key, "--remove-classes"]).await;
    assert!(refused.fails(2).contains("NOT revoked"));
    wide.get("/api/v1/classes").send().await.expect(200);
    let kept = oprc(&["key", "revoke", &blue_key]).await;
    assert!(kept.err.contains("still runs"), "{}", kept.err);

    let removed = oprc(&["key", "revoke", &red_key, "--remove-classes"]).await;
    assert!(removed.ok().contains(&format!("removed {}", stolen.name)));
    red.get("/api/v1/classes").send().await.expect(401);
    add(&stolen).await.expect(404);
    add(&other).await.expect(200);

    let component = server.scratch().join("repaired.wasm");
    std::fs::write(&component, guests::prober()).unwrap();
    let component = component.to_str().unwrap();
    oprc(&["deploy", component, "--class", &stolen.name])
        .await
        .ok();
    add(&stolen).await.expect(503);
    let fields = stolen.through(&root).object("a").fields().await;
    assert_eq!(fields, json!({ "n": 1 }));
}

embedded!(revocation_removes_only_the_classes_of_its_key);
