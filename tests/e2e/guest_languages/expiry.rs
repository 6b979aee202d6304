//! An expiry belongs to its value, in the three SDKs. `tests/sdks/rust/show.rs` describes the
//! methods.

use oprc_tests::{Class, Kind, Server};
use serde_json::json;

use super::projects::{Components, Language, in_each_language};
use crate::objects::expiry_of_values::{expiring_keys, expiry_times, in_hours, write_expiring};

in_each_language!(change_keeps_an_expiry_and_replacement_ends_it);

async fn change_keeps_an_expiry_and_replacement_ends_it(
    language: Language,
    components: &Components,
) {
    let server = Server::shared(Kind::Embedded).await;
    let class = Class::deploy(&server, "Show", components.show.clone(), "").await;
    let show = class.object("friday");
    let call = async |method: &str| {
        show.invoke(method, json!(["a"])).await.expect(204);
        expiring_keys(&show).await
    };

    // The second call replaces stored values.
    let all = [
        "attempts", "code", "groups/a", "queue", "seats/a", "visits/a",
    ];
    assert_eq!(call("hold").await, all);
    assert_eq!(call("hold").await, all);

    let times = expiry_times(&show).await;
    call("visit").await;
    assert_eq!(expiry_times(&show).await, times);
    assert_eq!(show.fields().await["visits/a"], 2);

    assert_eq!(call("sell").await, ["attempts", "queue"]);
    assert_eq!(call("hold").await, all);
    assert_eq!(call("reset").await, ["attempts", "code", "queue"]);

    // In Rust, a misspelt field does not compile.
    if !matches!(language, Language::Rust) {
        let failure = show.invoke("misspell", json!([])).await.expect(500).json();
        assert!(failure.to_string().contains("cannot expire seat/A1"));
    }
}

in_each_language!(upgrade_never_loses_the_expiry_of_a_renamed_zero);

async fn upgrade_never_loses_the_expiry_of_a_renamed_zero(
    language: Language,
    components: &Components,
) {
    let server = Server::shared(Kind::Embedded).await;
    let class = Class::deploy(&server, "Order", components.order_1.clone(), "").await;
    let order = class.object("a");
    order.invoke("add", json!([0])).await.expect(204);
    let at_ms = in_hours(1);
    write_expiring(&order, "total", json!(0), at_ms).await;

    // Only the hook in Rust calls `rename`. The others could as well write a constant.
    let deployed = class
        .redeploy_carefully(components.order_2.clone(), "")
        .await;
    let key = if matches!(language, Language::Rust) {
        deployed.ok();
        "amount"
    } else {
        let problem = deployed.expect(409).json().to_string();
        assert!(problem.contains("the expiring field total"), "{problem}");
        "total"
    };
    order.invoke("add", json!([1])).await.expect(204);
    assert_eq!(json!(expiry_times(&order).await), json!({ key: at_ms }));
}

in_each_language!(upgrade_keeps_the_expiry_of_renamed_and_converted_fields);

async fn upgrade_keeps_the_expiry_of_renamed_and_converted_fields(
    _: Language,
    components: &Components,
) {
    let server = Server::shared(Kind::Embedded).await;
    let class = Class::deploy(&server, "Order", components.order_1.clone(), "").await;
    let order = class.object("a");
    order.invoke("add", json!([900])).await.expect(204);
    let [total_ms, count_ms, note_ms] = [1, 2, 3].map(in_hours);
    write_expiring(&order, "total", json!(900), total_ms).await;
    write_expiring(&order, "count", json!("1"), count_ms).await;
    write_expiring(&order, "notes/a", json!("note"), note_ms).await;

    class.redeploy(components.order_2.clone(), "").await.ok();
    order.invoke("add", json!([1])).await.expect(204);
    assert_eq!(
        json!(expiry_times(&order).await),
        json!({ "amount": total_ms, "count": count_ms, "notes/a": note_ms })
    );
}
