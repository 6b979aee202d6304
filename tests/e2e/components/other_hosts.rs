//! Components that are built with the published SDKs of Spin and wasmCloud run unchanged.

use futures::future::join_all;
use oprc_tests::{Call, Class, Kind, guests, run_on};
use oprc_types::error::Code;
use serde_json::json;

const MANIFEST: &str =
    "[class.config]\ngreeting = \"hello\"\n[class.limits]\ncpu_ms = 10000\nwall_ms = 30000";

fn get(class: &Class, path: &str) -> Call {
    class.http.get(format!("{}/http{path}", class.path()))
}

/// One guest reads the value from the body, the other from the query.
async fn check_store(class: &Class) {
    for (key, value, report) in [
        ("a", "", ";false;"),
        ("a", "1", ";true;a"),
        ("b", "2", ";true;a,b"),
        ("a", "", "1;false;b"),
    ] {
        let post = class
            .http
            .post(format!("{}/http/store/{key}?{value}", class.path()));
        let reply = post
            .body("text/plain", value.as_bytes().to_vec())
            .send()
            .await;
        assert_eq!(reply.expect(200).body, report);
    }
    assert_eq!(class.object("default").fields().await, json!({ "b": 2 }));
}

#[test]
#[ignore = "slow"]
fn spin_component_for_wasi_0_3_has_its_store() {
    run_on(Kind::Embedded, |server| async move {
        let component = guests::spin_async_handler();
        check_store(&Class::deploy(&server, "Spin", component, MANIFEST).await).await;
    });
}

#[test]
#[ignore = "slow"]
fn spin_component_has_its_route_variables_and_store_but_no_databases() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Spin", guests::spin_handler(), MANIFEST).await;
        let deployed = class.redeploy(guests::spin_handler(), MANIFEST).await;
        let warning = "only Spin provides the import fermyon:spin/sqlite@2.0.0, so a call of its \
                       functions traps";
        assert_eq!(deployed.json()["warnings"], json!([warning]));

        let forged = get(&class, "/url?a=1")
            .header("spin-path-info", "/database")
            .header("spin-full-url", "http://forged.example/");
        assert_eq!(
            forged.send().await.expect(200).body,
            format!("http://{}/url?a=1", class.http.address())
        );
        let known = get(&class, "/variables/greeting").send().await;
        assert_eq!(known.expect(200).body, "hello");
        let unknown = get(&class, "/variables/other").send().await;
        assert_eq!(unknown.expect(404).body, "other");
        check_store(&class).await;
        let problem = get(&class, "/database").send().await.problem(Code::Trap);
        let detail = problem["detail"].as_str().unwrap();
        assert!(
            detail.ends_with("called `fermyon:spin/sqlite@2.0.0`, which only Spin provides"),
            "{detail}"
        );
    });
}

#[test]
#[ignore = "slow"]
fn wasmcloud_component_has_its_configuration_log_and_bucket() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Cloud", guests::wasmcloud_handler(), MANIFEST).await;
        for (path, body, stream, line) in [
            ("/greeting", "hello", "stdout", "info: found greeting"),
            ("/other", "", "stderr", "warn config: other is missing"),
        ] {
            assert_eq!(get(&class, path).send().await.expect(200).body, body);
            server.logged(&[&class.name, stream, line]).await;
        }
        let count = async |_| {
            let reply = get(&class, "/count").send().await.expect(200);
            serde_json::from_slice::<u64>(&reply.body).unwrap()
        };
        let mut counts = join_all((0..8).map(count)).await;
        counts.sort_unstable();
        assert_eq!(counts, [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(
            class.object("default").fields().await,
            json!({ "count": 8 })
        );
    });
}
