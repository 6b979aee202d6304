//! Does what `wit/world.wit` says.

use exports::oprc::odgm::stored_state::{self, Shape};
use oprc::odgm::fields;

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:upgrader/upgrader", generate_all });

const SCHEMA: &str = r#"{"type": "object", "properties": {"amount": {"type": "integer"}}}"#;

struct Upgrader;

impl Guest for Upgrader {
    fn add(by: i64) -> i64 {
        fields::increment("amount", by)
    }
}

impl stored_state::Guest for Upgrader {
    fn describe(_class: String) -> Shape {
        Shape {
            version: 2,
            schema: SCHEMA.to_owned(),
        }
    }

    fn upgrade(_from_version: u32) {
        if let Some(total) = fields::get("total") {
            fields::set("amount", &total);
            fields::delete("total");
        }
    }
}

export!(Upgrader);
