//! Does what `wit/world.wit` says.

use exports::oprc::odgm::stored_state::{self, Shape};
use oprc::odgm::objects::{self, ObjectRef};
use oprc::odgm::{context, fields};
use serde_json::{Value, json};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:product/product", generate_all });

/// `tests/e2e/objects/queries_sqlite/fields.rs` has the same types and defaults.
const SCHEMA: &str = r#"{
    "type": "object",
    "properties": {
        "serial": {"type": "integer"},
        "status": {"type": "string", "default": "open"},
        "level": {"enum": ["high", "low", "medium"], "order": ["low", "medium", "high"],
                  "default": "medium"},
        "stock": {"type": ["integer", "null"], "default": 7},
        "weight": {"type": "number", "default": 1.5},
        "price": {"type": "string", "order": "decimal", "default": "10.00"},
        "due": {"anyOf": [{"type": "string", "format": "date-time"}, {"type": "null"}]},
        "active": {"type": "boolean", "default": false},
        "address": {"type": "object", "properties": {"city": {"type": ["string", "null"]}}},
        "title": {"type": "string", "default": ""},
        "tags": {"type": "array", "items": {"type": "string"}, "default": ["new"]},
        "parent": {"type": ["string", "null"]},
        "related": {"type": "array", "items": {"type": "string"}, "default": ["p1"]}
    }
}"#;
/// More pages than a test has objects, so a cursor that does not advance cannot hang the test.
const PAGES_MAX: usize = 200;

struct Product;

impl Guest for Product {
    fn store(values: Vec<(String, String)>) {
        fields::clear();
        for (key, json) in values {
            fields::set_text(&key, &json);
        }
    }

    fn pages(class: String, request: String) -> Vec<String> {
        let mut request: Value = serde_json::from_str(&request).expect("the request is JSON");
        let mut pages = Vec::new();
        loop {
            let page = objects::run_query(&class, &request.to_string())
                .unwrap_or_else(|it| json!({ "code": it.code, "detail": it.detail }).to_string());
            let result: Value = serde_json::from_str(&page).expect("the result is JSON");
            pages.push(page);
            if result["next"].is_null() || pages.len() == PAGES_MAX {
                return pages;
            }
            request["after"] = result["next"].clone();
        }
    }

    fn transact(
        class: String,
        writes: Vec<Write>,
        requests: Vec<String>,
        commits: bool,
    ) -> Result<Vec<Vec<String>>, Vec<Vec<String>>> {
        for Write { id, fields } in writes {
            if context::self_().is_some_and(|own| own.id == id) {
                Self::store(fields);
                continue;
            }
            let class = class.clone();
            let payload = json!({ "fields": fields }).to_string();
            objects::invoke(&ObjectRef { class, id }, "store", payload.as_bytes())
                .expect("the object is stored");
        }
        let pages = |request| Self::pages(class.clone(), request);
        let results = requests.into_iter().map(pages).collect();
        if commits { Ok(results) } else { Err(results) }
    }
}

impl stored_state::Guest for Product {
    fn describe(_class: String) -> Shape {
        Shape {
            version: 1,
            schema: SCHEMA.to_owned(),
        }
    }

    fn upgrade(_from_version: u32) {}
}

export!(Product);
