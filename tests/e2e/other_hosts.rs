//! Components that are built with the published SDKs of Spin and wasmCloud run unchanged.

use oprc_tests::{Call, Class, Kind, guests, run_on};
use oprc_types::error::Code;

const MANIFEST: &str = "[class.config]\ngreeting = \"hello\"";

fn get(class: &Class, path: &str) -> Call {
    class.http.get(format!("{}/http{path}", class.path()))
}

#[test]
fn spin_component_has_its_route_and_variables_but_no_services() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Spin", guests::spin_handler(), MANIFEST).await;
        let forged = get(&class, "/url?a=1")
            .header("spin-path-info", "/store")
            .header("spin-full-url", "http://forged.example/");
        assert_eq!(
            forged.send().await.expect(200).body,
            format!("http://{}/url?a=1", class.http.address())
        );
        let known = get(&class, "/variables/greeting").send().await;
        assert_eq!(known.expect(200).body, "hello");
        let unknown = get(&class, "/variables/other").send().await;
        assert_eq!(unknown.expect(404).body, "other");
        let problem = get(&class, "/store").send().await.problem(Code::Trap);
        let detail = problem["detail"].as_str().unwrap();
        assert!(
            detail.ends_with("called `fermyon:spin/key-value@2.0.0`, which only Spin provides"),
            "{detail}"
        );
    });
}

#[test]
fn wasmcloud_component_has_its_configuration_and_its_log() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Cloud", guests::wasmcloud_handler(), MANIFEST).await;
        for (path, body, stream, line) in [
            ("/greeting", "hello", "stdout", "info: found greeting"),
            ("/other", "", "stderr", "warn config: other is missing"),
        ] {
            assert_eq!(get(&class, path).send().await.expect(200).body, body);
            server.logged(&[&class.name, stream, line]).await;
        }
    });
}
