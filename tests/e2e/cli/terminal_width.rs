//! Tables fit the terminal, if it has a width.

use oprc_tests::{Class, Server, embedded, guests, in_terminal};
use serde_json::json;

embedded!(
    #[ignore = "needs the program `script`"]
    table_is_wrapped_only_on_a_terminal_with_a_width
);

const NOTE: &str = "a note that is wider than a narrow terminal";

async fn table_is_wrapped_only_on_a_terminal_with_a_width(server: Server) {
    let class = Class::deploy(&server, "Notes", guests::prober(), "").await;
    let object = class.object("o");
    let fields = json!({ "note": { "$text": NOTE } });
    object.put(&fields).send().await.expect(201);

    let url = server.url();
    let address = format!("{}/o", class.name);
    for (columns, is_whole) in [("0", true), ("30", false), ("200", true)] {
        let env = [("OPRC_SERVER", url.as_str()), ("TEST_COLUMNS", columns)];
        let shown = in_terminal(&["get", &address], server.scratch(), &env).await;
        assert_eq!(shown.contains(NOTE), is_whole, "{columns} columns: {shown}");
    }
}
