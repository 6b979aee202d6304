use std::collections::{BTreeMap, BTreeSet};
use std::time::UNIX_EPOCH;

use oprc_sdk::{
    Bytes, Due, Field, FieldList, FieldMap, Object, OrPropagate, message, remote, socket,
};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

wit_bindgen::generate!({ path: "wit", world: "guest", generate_all });

oprc_sdk::state! {
    const LAST: Field<Option<json::Sample>> = Field::new("last");
    const BY_KEY: FieldMap<json::Sample> = FieldMap::new("by-key");
    const HISTORY: FieldList<json::Sample> = FieldList::new("history");
    const COUNT: Field<u32> = Field::new("count");
    const PRODUCT: Field<f64> = Field::new("product");
    const POINTS: FieldMap<json::Point> = FieldMap::new("points");
    const RECEIPT: Field<Receipt> = Field::new("receipt");
    const SERIAL: Field<Serial> = Field::new("serial");

    const FLAG: Field<bool> = Field::new("flag");
    const WIDE: Field<u64> = Field::new("wide");
    const FRACTION: Field<f64> = Field::new("fraction");
    const WORDS: Field<String> = Field::new("words");
    const BLOB: Field<Bytes> = Field::new("blob");
    const ITEMS: Field<Vec<Option<u8>>> = Field::new("items");
    const PAIR: Field<(String, bool)> = Field::new("pair");
    const LABELS: Field<BTreeSet<String>> = Field::new("labels");
    const CORNER: Field<Corner> = Field::new("corner");
    const NAMED: Field<BTreeMap<String, u8>> = Field::new("named");
    const NUMBERED: Field<BTreeMap<u8, String>> = Field::new("numbered");
    const STOCK: FieldMap<u8> = FieldMap::new("stock");
    const QUEUE: FieldList<String> = FieldList::new("queue");
}

oprc_sdk::class! {
    struct Values {
        fn echo(value: json::Sample) -> json::Sample;
        fn keep(value: json::Sample);
        fn echo_bytes(data: Bytes) -> Bytes;
        fn read_serial() -> String;
        fn refuse(reason: String) -> Result<(), String>;
    }
}

#[derive(Default, PartialEq, Serialize, Deserialize, JsonSchema)]
struct Receipt {
    total: u128,
    tags: BTreeSet<String>,
    lines: BTreeMap<u32, Bytes>,
}

fn receipt() -> Receipt {
    Receipt {
        total: u128::MAX,
        tags: ["gift".to_owned()].into(),
        lines: [(7, Bytes(vec![255]))].into(),
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Serial(String);

impl Default for Serial {
    fn default() -> Self {
        Self(UNIX_EPOCH.elapsed().unwrap().as_nanos().to_string())
    }
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
struct Corner {
    x: i32,
    y: i32,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Person {
    first_name: String,
    age: Option<u8>,
    home: Corner,
    picture: Bytes,
    tags: Vec<String>,
}

/// The cases of the variants, results and nested options of `Types`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Case {
    Ok(Option<u8>),
    Err(Option<String>),
    Some(Option<u8>),
    Polygon(Vec<Corner>),
}

/// Passes each field of `tests/sdks/stored_forms.json` and its value to the macro `$each`.
macro_rules! for_each_form {
    ($each:ident) => {
        $each!(FLAG, true);
        $each!(WIDE, u64::MAX);
        $each!(FRACTION, 0.1 + 0.2);
        $each!(WORDS, "ä😀\"\n\0".to_owned());
        $each!(BLOB, Bytes(vec![0, 255]));
        $each!(ITEMS, vec![Some(1), None]);
        $each!(PAIR, ("a".to_owned(), false));
        $each!(LABELS, BTreeSet::from(["a".to_owned(), "b".to_owned()]));
        $each!(CORNER, Corner { x: 1, y: -2 });
        $each!(
            NAMED,
            BTreeMap::from([("a".to_owned(), 1), ("b".to_owned(), 2)])
        );
        $each!(NUMBERED, BTreeMap::from([(7, "a".to_owned())]));
    };
}

/// Returns `method` if that method of `Types` returns `expected` for `argument`.
fn returns<R: DeserializeOwned + PartialEq>(
    method: &str,
    argument: impl Serialize,
    expected: R,
) -> Option<String> {
    let result: R = Object::new("Types", "t").call(method, (argument,)).unwrap();
    (result == expected).then(|| method.to_owned())
}

fn echoes<T: Clone + Serialize + DeserializeOwned + PartialEq>(
    method: &str,
    value: T,
) -> Option<String> {
    returns(method, value.clone(), value)
}

struct Component;

impl Guest for Component {
    fn echo(value: Sample) -> Sample {
        value
    }

    fn relay(id: String, value: Sample) -> Sample {
        remote::<Values>(id).echo(value.into()).unwrap().into()
    }

    fn keep(value: Sample) {
        let value = value.into();
        BY_KEY.insert("last", &value);
        HISTORY.push_back(&value);
        LAST.set(&Some(value));
    }

    fn read_serial() -> String {
        SERIAL.get().0
    }

    fn register() -> String {
        let serial = Self::read_serial();
        COUNT.set(&1);
        serial
    }

    fn relay_serial(id: String) -> String {
        remote::<Values>(id).read_serial().unwrap()
    }

    fn kept() -> Vec<Sample> {
        let stored = [LAST.get(), BY_KEY.get("last"), HISTORY.iter().last()];
        stored.into_iter().flatten().map(Into::into).collect()
    }

    fn post(id: String, value: Sample) {
        message::<Values>(id, Due::Now).keep(value.into());
    }

    fn echo_bytes(data: Vec<u8>) -> Vec<u8> {
        data
    }

    fn relay_bytes(id: String, data: Vec<u8>) -> Vec<u8> {
        remote::<Values>(id).echo_bytes(Bytes(data)).unwrap().0
    }

    fn refuse(reason: String) -> Result<(), String> {
        Err(reason)
    }

    fn relay_refusal(id: String, reason: String) {
        COUNT.set(&1);
        remote::<Values>(id).refuse(reason).or_propagate();
    }

    fn add(by: u32) -> u32 {
        COUNT.set(&(COUNT.get() + by));
        COUNT.get()
    }

    fn multiply(amount: f64, factor: f64) {
        PRODUCT.set(&(amount * factor));
    }

    fn move_right(key: String) -> i32 {
        let mut point = POINTS.get(&key).unwrap_or_default();
        point.x += 1;
        POINTS.insert(&key, &point);
        point.x
    }

    fn reset() {
        POINTS.clear();
    }

    fn pay() {
        RECEIPT.set(&receipt());
    }

    fn is_paid() -> bool {
        RECEIPT.get() == receipt()
    }

    fn store_forms() {
        macro_rules! store {
            ($field:ident, $value:expr) => {
                $field.set(&$value)
            };
        }
        for_each_form!(store);
        STOCK.insert("apple", &3);
        STOCK.insert("a/b", &4);
        QUEUE.push_back(&"last".to_owned());
        QUEUE.push_front(&"first".to_owned());
    }

    fn has_forms() -> bool {
        macro_rules! compare {
            ($field:ident, $value:expr) => {
                if $field.get() != $value {
                    return false;
                }
            };
        }
        for_each_form!(compare);
        [STOCK.get("apple"), STOCK.get("a/b")] == [Some(3), Some(4)]
            && QUEUE.iter().eq(["first", "last"])
    }

    fn echoed_types() -> Vec<String> {
        let text = str::to_owned;
        let person = Person {
            first_name: text("a"),
            age: None,
            home: Corner { x: 1, y: 2 },
            picture: Bytes(vec![255]),
            tags: Vec::new(),
        };
        let green = Case::Err(Some(text("dark-green")));
        let echoed = [
            echoes("echo-bool", true),
            echoes("echo-u8", u8::MAX),
            echoes("echo-u16", u16::MAX),
            echoes("echo-u32", u32::MAX),
            echoes("echo-u64", u64::MAX),
            echoes("echo-s8", i8::MIN),
            echoes("echo-s16", i16::MIN),
            echoes("echo-s32", i32::MIN),
            echoes("echo-s64", i64::MIN),
            echoes("echo-f32", 0.1_f32),
            echoes("echo-f64", f64::MAX),
            echoes("echo-char", '😀'),
            echoes("echo-string", text("ä\0")),
            echoes("echo-bytes", Bytes(vec![34, 255])),
            echoes("echo-list", vec![1, 2]),
            echoes("echo-lists", vec![vec![text("a")], Vec::new()]),
            echoes("echo-byte-lists", vec![Bytes(vec![0])]),
            echoes("echo-option", None::<u32>),
            echoes("echo-option-option", Some(Case::Some(None))),
            echoes("echo-tuple", (1, text("a"), true)),
            returns("echo-result", &green, (green.clone(),)),
            returns("echo-bare-result", Case::Ok(None), (Case::Ok(None),)),
            echoes("echo-results", vec![Case::Ok(Some(1)), green]),
            echoes("echo-point", Corner { x: -1, y: 1 }),
            echoes("echo-person", person.clone()),
            echoes("echo-shape", Case::Polygon(vec![Corner::default()])),
            echoes("echo-colour", text("dark-green")),
            echoes("echo-rights", vec![text("read"), text("run-as-other")]),
            echoes("echo-people", vec![person]),
        ];
        echoed.into_iter().flatten().collect()
    }

    fn receive(connection: String, text: String) {
        socket::send_binary(Some(&connection), text.as_bytes());
        socket::send_text(Some(&connection), &text);
    }
}

export!(Component);

/// The types of the world with the JSON of calls. Those that `wit_bindgen` generates have none.
mod json {
    use super::{Bytes, Colour, Deserialize, JsonSchema, Rights, Serialize};

    #[derive(Default, Serialize, Deserialize, JsonSchema)]
    #[serde(rename_all = "kebab-case")]
    pub struct Point {
        pub x: i32,
        line_1: String,
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(rename_all = "kebab-case")]
    enum Shape {
        Nothing,
        Circle(f64),
        Polygon(Vec<Point>),
        Picture(Bytes),
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(rename_all = "kebab-case")]
    pub struct Sample {
        on: bool,
        unsigned: (u8, u16, u32, u64),
        signed: (i8, i16, i32, i64),
        single: f32,
        double: f64,
        letter: char,
        text: String,
        data: Bytes,
        counts: Vec<u32>,
        maybe_wide: Option<i64>,
        colour: String,
        rights: Vec<String>,
        shapes: Vec<Shape>,
    }

    const COLOURS: [(Colour, &str); 2] = [(Colour::Red, "red"), (Colour::DarkGreen, "dark-green")];
    const RIGHTS: [(Rights, &str); 2] = [
        (Rights::READ, "read"),
        (Rights::RUN_AS_OTHER, "run-as-other"),
    ];

    impl From<super::Sample> for Sample {
        fn from(value: super::Sample) -> Self {
            let point = |super::Point { x, line_1 }| Point { x, line_1 };
            let shape = |shape| match shape {
                super::Shape::Nothing => Shape::Nothing,
                super::Shape::Circle(radius) => Shape::Circle(radius),
                super::Shape::Polygon(corners) => {
                    Shape::Polygon(corners.into_iter().map(point).collect())
                }
                super::Shape::Picture(data) => Shape::Picture(Bytes(data)),
            };
            let rights = RIGHTS
                .iter()
                .filter(|(right, _)| value.rights.contains(*right));
            Self {
                on: value.on,
                unsigned: value.unsigned,
                signed: value.signed,
                single: value.single,
                double: value.double,
                letter: value.letter,
                text: value.text,
                data: Bytes(value.data),
                counts: value.counts,
                maybe_wide: value.maybe_wide,
                colour: COLOURS[value.colour as usize].1.to_owned(),
                rights: rights.map(|(_, name)| (*name).to_owned()).collect(),
                shapes: value.shapes.into_iter().map(shape).collect(),
            }
        }
    }

    impl From<Sample> for super::Sample {
        fn from(value: Sample) -> Self {
            let point = |Point { x, line_1 }| super::Point { x, line_1 };
            let shape = |shape| match shape {
                Shape::Nothing => super::Shape::Nothing,
                Shape::Circle(radius) => super::Shape::Circle(radius),
                Shape::Polygon(corners) => {
                    super::Shape::Polygon(corners.into_iter().map(point).collect())
                }
                Shape::Picture(data) => super::Shape::Picture(data.0),
            };
            let rights = RIGHTS
                .iter()
                .filter(|(_, name)| value.rights.iter().any(|right| right == name));
            Self {
                on: value.on,
                unsigned: value.unsigned,
                signed: value.signed,
                single: value.single,
                double: value.double,
                letter: value.letter,
                text: value.text,
                data: value.data.0,
                counts: value.counts,
                maybe_wide: value.maybe_wide,
                colour: COLOURS
                    .iter()
                    .find(|(_, name)| *name == value.colour)
                    .unwrap()
                    .0,
                rights: rights.map(|(right, _)| *right).collect(),
                shapes: value.shapes.into_iter().map(shape).collect(),
            }
        }
    }
}
