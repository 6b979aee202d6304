//! A turn that changes many fields of a large object treats each as a turn with one field does.

use oprc_tests::{Class, Object, Server, embedded, guests};
use oprc_types::clock::now_ms;
use serde_json::{Map, Value, json};

embedded!(
    last_of_many_fields_loses_its_time,
    deletions_shrink_the_object_by_their_old_values
);

/// The entries `rows/000` to `rows/199`.
fn rows(value: &Value) -> Value {
    let rows = (0..200).map(|n| (format!("rows/{n:03}"), value.clone()));
    rows.collect::<Map<_, _>>().into()
}

async fn expiring_fields(class: &Class, object: &Object) -> usize {
    let call = class
        .http
        .get(format!("{}/fields?limit=1000", object.path()));
    let page = call.send().await.ok().json();
    let items = page["items"].as_array().unwrap().iter();
    items.filter(|item| item["expires_at_ms"].is_u64()).count()
}

async fn last_of_many_fields_loses_its_time(server: Server) {
    let class = Class::deploy(&server, "Timed", guests::counter(), "").await;
    let object = class.object("large");
    let times = json!({ "rows/199": now_ms() + 3_600_000 });
    let document = json!({ "fields": rows(&json!("old")), "expires_at_ms": times });
    class
        .http
        .put(object.path())
        .json(&document)
        .send()
        .await
        .ok();
    assert_eq!(expiring_fields(&class, &object).await, 1);

    object.patch(&rows(&json!("new"))).send().await.ok();
    assert_eq!(expiring_fields(&class, &object).await, 0);
}

async fn deletions_shrink_the_object_by_their_old_values(server: Server) {
    async fn stored_bytes(class: &Class) -> Value {
        let call = class.http.get(format!("{}/statistics", class.path()));
        call.send().await.ok().json()["storage"]["used_bytes"].take()
    }
    let class = Class::deploy(&server, "Shrunk", guests::counter(), "").await;
    let object = class.object("large");
    object.put(&json!({ "n": 1 })).send().await.ok();
    let before = stored_bytes(&class).await;
    assert!(!before.is_null());

    object.patch(&rows(&json!("value"))).send().await.ok();
    assert_ne!(stored_bytes(&class).await, before);
    object
        .patch(&rows(&json!({ "$delete": true })))
        .send()
        .await
        .ok();
    assert_eq!(stored_bytes(&class).await, before);
}
