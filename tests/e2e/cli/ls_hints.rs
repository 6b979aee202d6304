//! `oprc ls` shows the right form of flags that are written in the syntax of SQL.

use oprc_tests::{Class, Server, embedded, guests};
use serde_json::json;

embedded!(suggested_flags_find_the_objects);

async fn suggested_flags_find_the_objects(server: Server) {
    let class = Class::deploy(&server, "Hints", guests::prober(), "").await;
    for (id, a, b) in [("x", 1, 1), ("y", 2, 1), ("z", 3, 2)] {
        let fields = json!({ "a": a, "b": b });
        class.object(id).put(&fields).send().await.ok();
    }
    let item = |id: &str| json!({ "id": id, "version": 1 });
    let with_fields = json!({ "id": "x", "version": 1, "fields": { "a": 1, "b": 1 } });
    for (flag, value, suggested, first) in [
        ("--field", "a,b", "--field a --field b", with_fields),
        ("--order", "a desc", "--order -a", item("z")),
        (
            "--where",
            "a=2 AND b=1",
            "--where a=2 --where b=1",
            item("y"),
        ),
    ] {
        let hint = server.cli(&["ls", &class.name, flag, value]).await.err;
        assert!(hint.replace('\'', "").contains(suggested), "{hint}");

        let mut args = vec!["ls", &class.name, "--output", "json"];
        args.extend(suggested.split(' '));
        assert_eq!(server.cli(&args).await.json()["items"][0], first);
    }
    let either = server
        .cli(&["ls", &class.name, "--where", "a=1 or b=2"])
        .await;
    assert!(either.fails(2).contains("--filter"));
}
