//! The fields and indexes of the guest `product`, and the values that the test gives the fields.
//! There are few values, so most conditions match some objects, and most orders have ties.

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Map, Value, json};

use crate::objects::queries::index;

/// The objects have the ids `p0` and so on, with a number below this one.
pub(super) const OBJECTS: usize = 60;

/// How queries compare the values of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Type {
    Number,
    /// A number in a JSON string.
    Decimal,
    Time,
    /// An enum whose order is not that of its strings.
    Level,
    Bool,
    Text,
    /// A list of strings.
    List,
    /// A string whose words are searched.
    Words,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) path: &'static str,
    pub(super) kind: Type,
    /// The value of an object that lacks the field, as JSON.
    pub(super) default: &'static str,
    /// A JSON array with the values of the field, or the elements of its lists.
    values: &'static str,
}

const fn declare(
    path: &'static str,
    kind: Type,
    default: &'static str,
    values: &'static str,
) -> Field {
    Field {
        path,
        kind,
        default,
        values,
    }
}

/// No object ever has the id `gone`, and none can have the id `..`.
const REFERENCES: &str = r#"["p1", "p2", "p3", "p10", "p11", "gone", ".."]"#;
/// The three large integers have at most two different nearest `f64`.
const STOCKS: &str = "[null, -3, 0, 7, 12, 9007199254740992, 9007199254740993, \
                      -9007199254740993, 9223372036854775807]";
const PRICES: &str = r#"["-0.30", "0", "0.1", "0.20", "9.99", "10", "10.0", "100",
    "1234567890123.456789012", "1234567890123.456789013"]"#;
/// The first three are one instant, and the order of the strings is not that of the instants.
const TIMES: &str = r#"["2026-12-24T18:00:00Z", "2026-12-24T19:00:00+01:00",
    "2026-12-24T18:00:00.000Z", "2026-12-24T19:00:00+02:00", "2026-12-24T18:00:00.5Z",
    "2026-12-24T14:00:00-05:00", "1969-07-20T20:17:00Z", null]"#;
const STATUSES: &str = r#"["", "open", "opened", "done", "Zoë", "it's"]"#;
const TITLES: &str = r#"["red chair", "Red Table", "green table lamp", "chair", "lamp red"]"#;

pub(super) static FIELDS: [Field; 13] = [
    declare("serial", Type::Number, "null", "[5, 20, 21, 40]"),
    declare("status", Type::Text, r#""open""#, STATUSES),
    declare(
        "level",
        Type::Level,
        r#""medium""#,
        r#"["low", "medium", "high"]"#,
    ),
    declare("stock", Type::Number, "7", STOCKS),
    declare(
        "weight",
        Type::Number,
        "1.5",
        "[-2.25, 0.1, 0.2, 1.5, 2, 2.0, 1000]",
    ),
    declare("price", Type::Decimal, r#""10.00""#, PRICES),
    declare("due", Type::Time, "null", TIMES),
    declare("active", Type::Bool, "false", "[true, false]"),
    declare(
        "address#/city",
        Type::Text,
        "null",
        r#"["Oslo", "Rome", "Rom", null]"#,
    ),
    declare("title", Type::Words, r#""""#, TITLES),
    declare(
        "tags",
        Type::List,
        r#"["new"]"#,
        r#"["new", "newer", "sale", "", "x"]"#,
    ),
    declare("parent", Type::Text, "null", REFERENCES),
    declare("related", Type::List, r#"["p1"]"#, REFERENCES),
];

pub(super) const INDEXES: [&[&str]; 10] = [
    &["status", "-serial"],
    &["parent", "-price", "stock"],
    &["tags", "level", "-due"],
    &["-level", "status", "price", "weight"],
    &["active", "tags", "stock"],
    &["address#/city", "active", "-weight"],
    &["title", "level", "-serial"],
    &["stock"],
    &["-due", "serial"],
    &["price"],
];

pub(super) fn manifest() -> String {
    // One transaction reads hundreds of pages.
    let limits = "limits = { wall_ms = 60000, cpu_ms = 10000 }";
    let mut manifest = format!("atomic = ['transact']\nreadonly = ['pages']\n{limits}\n");
    for (number, fields) in INDEXES.iter().enumerate() {
        manifest += &index(&format!("index-{number}"), fields);
        if fields.contains(&"title") {
            manifest += "words = ['title']\n";
        }
    }
    manifest
}

/// The field with this path. A sign for the descending order is ignored.
pub(super) fn field(path: &str) -> &'static Field {
    let path = path.trim_start_matches('-');
    FIELDS.iter().find(|field| field.path == path).unwrap()
}

impl Field {
    /// A value of the field, or an element of its lists.
    pub(super) fn any_value(&self, rng: &mut StdRng) -> Value {
        let values: Vec<Value> = serde_json::from_str(self.values).unwrap();
        values.choose(rng).unwrap().clone()
    }

    pub(super) fn is_ordered(&self) -> bool {
        !matches!(self.kind, Type::List | Type::Words)
    }

    pub(super) fn is_numeric(&self) -> bool {
        matches!(self.kind, Type::Number | Type::Decimal)
    }
}

/// Random fields for the object with this number. Only `serial` is never missing, and it differs
/// between all objects.
pub(super) fn any_object(number: usize, rng: &mut StdRng) -> Value {
    let mut object = Map::new();
    for field in &FIELDS {
        if rng.random_bool(0.2) {
            continue;
        }
        let value = match field.path {
            "parent" if rng.random_bool(0.15) => Value::Null,
            "tags" | "related" => any_list(field, rng),
            _ => field.any_value(rng),
        };
        match field.path.split_once("#/") {
            Some((key, member)) => object.insert(key.to_owned(), json!({ member: value })),
            None => object.insert(field.path.to_owned(), value),
        };
    }
    object.insert("serial".to_owned(), json!(number * 7 % OBJECTS));
    object.into()
}

/// A tag can repeat in its list, but a reference does not.
fn any_list(field: &Field, rng: &mut StdRng) -> Value {
    let mut elements = Vec::new();
    for _ in 0..rng.random_range(0..=3) {
        let element = field.any_value(rng);
        if field.path == "tags" || !elements.contains(&element) {
            elements.push(element);
        }
    }
    elements.into()
}
