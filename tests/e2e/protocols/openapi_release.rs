//! The OpenAPI document only adds to that of the last release.
//!
//! All of the released document must still be there, except its prose. A request may get optional
//! parameters and members, more cases and wider bounds. An answer may get any members and cases,
//! because clients must ignore what they do not know.

use std::collections::BTreeSet;
use std::{env, fs};

use oprc_tests::openapi::Document;
use oprc_tests::{Server, embedded, root};
use serde_json::{Map, Value, json};

embedded!(document_only_adds_to_the_last_release);

/// Keywords on which no client depends.
const PROSE: [&str; 8] = [
    "description",
    "summary",
    "title",
    "example",
    "examples",
    "tags",
    "info",
    "deprecated",
];
/// Keywords whose members are names, and not further keywords.
const NAME_MAPS: [&str; 5] = ["paths", "properties", "responses", "headers", "content"];

/// Who writes the part of a message that is compared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Writer {
    Client,
    Server,
}

#[derive(Clone)]
struct Comparison<'a> {
    released: &'a Value,
    current: &'a Value,
    /// Each reference is followed once for each writer, so that recursive schemas end.
    followed: BTreeSet<(&'a str, Writer)>,
    /// What has changed, each with its path.
    breaks: Vec<String>,
}

/// The changes that break a client of the `released` document.
fn breaks(released: &Value, current: &Value) -> Vec<String> {
    let mut comparison = Comparison {
        released,
        current,
        followed: BTreeSet::new(),
        breaks: Vec::new(),
    };
    comparison.value("", released, current, Writer::Server);
    comparison.breaks
}

impl<'a> Comparison<'a> {
    fn require(&mut self, holds: bool, at: &str, problem: &str) {
        if !holds {
            self.breaks.push(format!("{} {problem}", at.trim_start()));
        }
    }

    fn value(&mut self, at: &str, old: &'a Value, new: &'a Value, writer: Writer) {
        match (old, new) {
            (Value::Object(old), Value::Object(new)) => self.keywords(at, old, new, writer),
            (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
                for (old, new) in old.iter().zip(new) {
                    self.value(at, old, new, writer);
                }
            }
            _ => self.require(old == new, at, &format!("was {old}, and is {new}")),
        }
    }

    fn keywords(
        &mut self,
        at: &str,
        old: &'a Map<String, Value>,
        new: &'a Map<String, Value>,
        writer: Writer,
    ) {
        let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
        for key in keys
            .into_iter()
            .filter(|key| !PROSE.contains(&key.as_str()))
        {
            let [old, new] = [old, new].map(|keywords| keywords.get(key).unwrap_or(&Value::Null));
            self.keyword(&format!("{at} {key}"), key, old, new, writer);
        }
    }

    /// An absent value is null.
    fn keyword(&mut self, at: &str, key: &str, old: &'a Value, new: &'a Value, writer: Writer) {
        match key {
            // They count where an operation refers to them.
            "schemas" => {}
            "required" => {
                let (fewer, more) = match writer {
                    Writer::Client => (new, old),
                    Writer::Server => (old, new),
                };
                let is_kept = items(fewer).all(|name| items(more).any(|it| it == name));
                let holds = is_kept && (*fewer != true || *more == true);
                self.require(holds, at, &format!("was {old}, and is {new}"));
            }
            "parameters" => self.parameters(at, old, new),
            _ if NAME_MAPS.contains(&key) => {
                for (name, old) in old.as_object().into_iter().flatten() {
                    let at = format!("{at} {name}");
                    match new.get(name) {
                        Some(new) => self.value(&at, old, new, writer),
                        None => self.require(false, &at, "is gone"),
                    }
                }
            }
            "default" if old.is_null() => {}
            "requestBody" if old.is_null() => self.require(new["required"] != true, at, "is new"),
            "requestBody" => self.value(at, old, new, Writer::Client),
            _ if old.is_null() => {
                self.require(writer == Writer::Server, at, "is a new restriction");
            }
            "enum" | "oneOf" | "anyOf" => {
                for (number, case) in items(old).enumerate() {
                    let is_kept = items(new).any(|new| self.is_compatible(case, new, writer));
                    self.require(is_kept, at, &format!("has lost or changed case {number}"));
                }
            }
            "maximum" | "maxLength" | "maxItems" | "maxProperties" => {
                let holds = new.is_null() || new.as_f64() >= old.as_f64();
                self.require(holds, at, "is lower");
            }
            "$ref" if old == new => self.reference(old.as_str().unwrap(), writer),
            _ => self.value(at, old, new, writer),
        }
    }

    fn parameters(&mut self, at: &str, old: &'a Value, new: &'a Value) {
        let find = |list: &'a Value, wanted: &Value| {
            items(list).find(|it| it["name"] == wanted["name"] && it["in"] == wanted["in"])
        };
        for parameter in items(old) {
            let at = format!("{at} {}", parameter["name"]);
            match find(new, parameter) {
                Some(kept) => self.value(&at, parameter, kept, Writer::Client),
                None => self.require(false, &at, "is gone"),
            }
        }
        for added in items(new).filter(|it| find(old, it).is_none()) {
            let at = format!("{at} {}", added["name"]);
            self.require(added["required"] != true, &at, "is new and required");
        }
    }

    fn reference(&mut self, reference: &'a str, writer: Writer) {
        if self.followed.insert((reference, writer)) {
            let target = |document: &'a Value| document.pointer(&reference[1..]).unwrap();
            self.value(
                reference,
                target(self.released),
                target(self.current),
                writer,
            );
        }
    }

    fn is_compatible(&self, old: &'a Value, new: &'a Value, writer: Writer) -> bool {
        let mut trial = self.clone();
        trial.value("", old, new, writer);
        trial.breaks.len() == self.breaks.len()
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// `scripts/record-release` gets the document through `OPRC_OPENAPI_COPY`.
async fn document_only_adds_to_the_last_release(server: Server) {
    let current = Document::read(&server.http(), "/openapi.json").await.value;
    let has_release = root().join("formats/released").exists();
    // Without a release, this checks that the comparison can read the document.
    let released = if has_release {
        let text = fs::read(root().join("formats/released/openapi.json")).unwrap();
        serde_json::from_slice(&text).unwrap()
    } else {
        current.clone()
    };

    let breaks = breaks(&released, &current);
    assert!(
        breaks.is_empty(),
        "released clients would fail:\n{}",
        breaks.join("\n")
    );
    if let Some(file) = env::var_os("OPRC_OPENAPI_COPY") {
        fs::write(file, format!("{current:#}\n")).unwrap();
    }
}

/// The breaks after `value` has replaced the member at a JSON pointer. Null removes it.
fn breaks_of_change(pointer: &str, value: Value) -> Vec<String> {
    let body = |name: &str| {
        let schema = json!({ "$ref": format!("#/components/schemas/{name}") });
        json!({ "content": { "application/json": { "schema": schema } } })
    };
    let record = json!({
        "required": ["id"],
        "properties": {
            "id": { "type": "string", "maxLength": 9, "description": "The id." },
            "title": { "enum": ["a", "b"] },
            "next": { "oneOf": [{ "type": "null" }, { "$ref": "#/components/schemas/Part" }] },
        },
    });
    let released = json!({
        "paths": { "a": { "post": {
            "parameters": [{ "name": "limit", "in": "query" }],
            "requestBody": body("Request"),
            "responses": { "200": body("Answer") },
        } } },
        "components": { "schemas": { "Request": record, "Answer": record, "Part": record } },
    });

    let mut current = released.clone();
    let pointer = pointer.replace('#', "/components/schemas/");
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    let members = current
        .pointer_mut(parent)
        .unwrap()
        .as_object_mut()
        .unwrap();
    if value.is_null() {
        members.remove(key).unwrap();
    } else {
        members.insert(key.to_owned(), value);
    }
    breaks(&released, &current)
}

#[test]
fn additions_and_prose_break_no_client() {
    let parameters = json!([{ "name": "new", "in": "query" }, { "name": "limit", "in": "query" }]);
    for (pointer, value) in [
        ("/paths/b", json!({})),
        ("/paths/a/get", json!({})),
        ("/paths/a/post/parameters", parameters),
        ("#Request/properties/new", json!({})),
        ("#Request/required", Value::Null),
        ("#Request/properties/id/maxLength", json!(10)),
        ("#Request/properties/id/description", json!("Another text.")),
        ("#Answer/required", json!(["id", "title"])),
        ("#Part/properties/title/enum", json!(["c", "a", "b"])),
    ] {
        assert_eq!(breaks_of_change(pointer, value), [""; 0], "{pointer}");
    }
}

#[test]
fn removals_and_restrictions_break_clients() {
    let limit = json!({ "name": "limit", "in": "query" });
    let required = |name| json!({ "name": name, "in": "query", "required": true });
    for (pointer, value) in [
        ("/paths/a", Value::Null),
        ("/paths/a/post", Value::Null),
        ("/paths/a/post/parameters", json!([])),
        ("/paths/a/post/parameters", json!([required("limit")])),
        ("/paths/a/post/parameters", json!([limit, required("new")])),
        ("#Request/properties/title", Value::Null),
        ("#Request/required", json!(["id", "title"])),
        ("#Request/properties/id/maxLength", json!(8)),
        ("#Request/properties/id/pattern", json!("^a")),
        ("#Request/properties/title/enum", json!(["a"])),
        ("#Answer/required", json!([])),
        ("#Answer/properties/id/type", json!("integer")),
        ("#Part/properties/title", Value::Null),
    ] {
        let breaks = breaks_of_change(pointer, value.clone());
        assert!(!breaks.is_empty(), "{pointer} = {value}");
    }
}
