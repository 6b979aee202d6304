//! Does what `wit/world.wit` says.

use exports::oprc::odgm::stored_state::{self, Shape};
use oprc::odgm::{context, fields, objects};
use serde_json::{Value, json};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:initial-values/initial-values", generate_all });

const SCHEMA: &str = r#"{
    "type": "object",
    "computedFields": ["serial", "label"],
    "properties": {
        "title": {"type": "string", "default": ""},
        "seen": {"type": "boolean", "default": false},
        "level": {"enum": ["high", "low", "medium"], "order": ["low", "medium", "high"],
                  "default": "medium"},
        "price": {"type": "string", "order": "decimal", "default": "10.00"},
        "tags": {"type": "array", "items": {"type": "string"}, "default": ["new"]},
        "serial": {"type": "string"},
        "label": {"type": "string"},
        "meta": {"type": "object", "default": {"id": ""},
                 "properties": {"id": {"type": "string", "computedDefault": true}}}
    }
}"#;

struct InitialValues;

impl Guest for InitialValues {
    fn ids(class: String, request: String) -> Vec<String> {
        let result = objects::run_query(&class, &request).expect("the request is valid");
        let result: Value = serde_json::from_str(&result).expect("the result is JSON");
        let items = result["items"].as_array().into_iter().flatten();
        let ids = items.filter_map(|item| item["id"].as_str());
        ids.map(str::to_owned).collect()
    }

    fn find_in_turn(class: String, request: String) -> Vec<String> {
        Self::ids(class, request)
    }

    fn see() {
        fields::set_text("seen", "true");
    }
}

impl stored_state::Guest for InitialValues {
    fn describe(_class: String) -> Shape {
        Shape {
            version: 1,
            schema: SCHEMA.to_owned(),
        }
    }

    fn upgrade(_from_version: u32) {
        let id = context::self_().expect("an upgrade has an object").id;
        for key in ["serial", "label"] {
            if fields::get(key).is_none() {
                fields::initialize(key, Value::from(id.as_str()).to_string().as_bytes());
            }
        }
        if fields::get("meta").is_some_and(|meta| meta == b"{}") {
            fields::set_text("meta", &json!({ "id": id }).to_string());
        }
    }
}

export!(InitialValues);
