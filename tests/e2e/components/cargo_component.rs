//! The counter also works if it is built with `cargo component`.

use oprc_tests::{Class, Kind, Server, guests, run};
use serde_json::json;

#[test]
#[ignore = "needs cargo-component"]
fn the_counter_built_by_cargo_component() {
    let component = guests::counter_by_cargo_component();
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = Class::deploy(&server, "Component", component, "readonly = [\"value\"]").await;
        let alice = class.object("alice");
        assert_eq!(
            alice
                .invoke("increment", json!({ "by": 5 }))
                .await
                .expect(200)
                .json(),
            5
        );
        assert_eq!(alice.invoke("value", json!({})).await.expect(200).json(), 5);
        // the state belongs to the class, whichever toolchain built its code
        class
            .redeploy(guests::counter(), "readonly = [\"value\"]")
            .await
            .expect(201);
        assert_eq!(
            alice
                .invoke("increment", json!({ "by": 1 }))
                .await
                .expect(200)
                .json(),
            6
        );
    });
}
