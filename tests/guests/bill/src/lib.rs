//! Does what `wit/world.wit` says.

use std::hash::{BuildHasher as _, RandomState};
use std::hint::black_box;
use std::time::UNIX_EPOCH;

use exports::oprc::odgm::stored_state::{self, Shape};
use oprc::odgm::fields;

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:bill/bill", generate_all });

/// Tests replace the last character in the component.
const EDITION: &str = "bill-edition-1";
const FIELDS: &str = r#"
    "stage": {"type": "string", "default": "open"},
    "tags": {"type": "array", "items": {"type": "string"}, "default": []},
    "title": {"type": "string", "default": ""}"#;
const TEXT_PRICE: &str = r#""price": {"type": "string"}"#;
const DECIMAL_PRICE: &str = r#""price": {"type": "string", "pattern": "^[0-9.]+$"}"#;
const UPGRADED_FIELDS: &str = r#"
    "issued": {"type": "integer"}, "lot": {"type": "integer"}, "currency": {"type": "string"}"#;

struct Bill;

impl Guest for Bill {
    fn edition() -> u8 {
        black_box(EDITION).as_bytes()[EDITION.len() - 1] - b'0'
    }
}

impl stored_state::Guest for Bill {
    fn describe(_class: String) -> Shape {
        let (version, others) = match Self::edition() {
            1 => (1, TEXT_PRICE),
            2 => (1, DECIMAL_PRICE),
            _ => (2, UPGRADED_FIELDS),
        };
        Shape {
            version,
            schema: format!(r#"{{"type": "object", "properties": {{{FIELDS}, {others}}}}}"#),
        }
    }

    fn upgrade(from_version: u32) {
        if from_version == 2 || Self::edition() < 3 {
            return;
        }
        let stage = fields::get("stage").unwrap_or_default();
        assert!(stage != br#""void""#, "the bill is void");

        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        fields::set_text("issued", &now.as_millis().to_string());
        fields::set_text("lot", &(RandomState::new().hash_one(0) % 8).to_string());
        let currency = std::env::var("CURRENCY").unwrap_or_default();
        fields::set_text("currency", &format!("{currency:?}"));
    }
}

export!(Bill);
