//! The class `Values`. Its comments say what it does in each language.

use std::collections::{BTreeMap, BTreeSet};
use std::time::UNIX_EPOCH;

use oprc::{Bytes, Class, Due, FieldList, FieldMap, Lazy, socket};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Colour {
    Red,
    DarkGreen,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Right {
    Read,
    RunAsOther,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
struct Point {
    x: i32,
    line_1: String,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Shape {
    Nothing,
    Circle(f64),
    Polygon(Vec<Point>),
    Picture(Bytes),
}

/// A value of each type.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Sample {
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
    colour: Colour,
    rights: Vec<Right>,
    shapes: Vec<Shape>,
}

#[derive(PartialEq, Serialize, Deserialize, JsonSchema)]
struct Receipt {
    total: u128,
    tags: BTreeSet<String>,
    lines: BTreeMap<u32, Bytes>,
}

fn receipt() -> Option<Receipt> {
    Some(Receipt {
        total: u128::MAX,
        tags: ["gift".to_owned()].into(),
        lines: [(7, Bytes(vec![255]))].into(),
    })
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

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
struct Person {
    first_name: String,
    age: Option<u8>,
    home: Corner,
    picture: Bytes,
    tags: Vec<String>,
}

/// The cases of the variants, results and nested options of `Types`.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Case {
    Ok(Option<u8>),
    Err(Option<Colour>),
    Some(Option<u8>),
    Polygon(Vec<Corner>),
}

/// Declares `tests/guests/types`, and the function that calls each method with a value. It returns
/// the names of those that give the value back.
macro_rules! types {
    ($($method:ident: $type:ty = $value:expr,)*) => {
        #[oprc::interface]
        trait Types {
            $(fn $method(&mut self, value: $type) -> $type;)*
            fn echo_result(&mut self, value: Case) -> (Case,);
            fn echo_bare_result(&mut self, value: Case) -> (Case,);
            fn join(&mut self, times: u32, right: &str, left: &str) -> String;
        }

        fn echoed_types() -> Vec<String> {
            let types = Types::at("t");
            let (green, bare) = (Case::Err(Some(Colour::DarkGreen)), Case::Ok(None));
            let checks = [
                $((stringify!($method), types.$method($value) == $value),)*
                ("echo_result", types.echo_result(green.clone()) == (green,)),
                ("echo_bare_result", types.echo_bare_result(bare.clone()) == (bare,)),
            ];
            let echoed = checks.into_iter().filter(|(_, is_echoed)| *is_echoed);
            echoed.map(|(name, _)| name.to_owned()).collect()
        }
    };
}

types! {
    echo_bool: bool = true,
    echo_u8: u8 = u8::MAX,
    echo_u16: u16 = u16::MAX,
    echo_u32: u32 = u32::MAX,
    echo_u64: u64 = u64::MAX,
    echo_s8: i8 = i8::MIN,
    echo_s16: i16 = i16::MIN,
    echo_s32: i32 = i32::MIN,
    echo_s64: i64 = i64::MIN,
    echo_f32: f32 = 0.1,
    echo_f64: f64 = f64::MAX,
    echo_char: char = '😀',
    echo_string: String = String::from("ä\0"),
    echo_bytes: Bytes = Bytes(vec![34, 255]),
    echo_list: Vec<u32> = vec![1, 2],
    echo_lists: Vec<Vec<String>> = vec![vec!["a".to_owned()], Vec::new()],
    echo_byte_lists: Vec<Bytes> = vec![Bytes(vec![0])],
    echo_option: Option<u32> = None,
    echo_option_option: Option<Case> = Some(Case::Some(None)),
    echo_tuple: (u8, String, bool) = (1, "a".to_owned(), true),
    echo_results: Vec<Case> = vec![Case::Ok(Some(1)), Case::Err(Some(Colour::DarkGreen))],
    echo_point: Corner = Corner { x: -1, y: 1 },
    echo_person: Person = person(),
    echo_shape: Case = Case::Polygon(vec![Corner::default()]),
    echo_colour: Colour = Colour::DarkGreen,
    echo_rights: Vec<Right> = vec![Right::Read, Right::RunAsOther],
    echo_people: Vec<Person> = vec![person()],
}

fn person() -> Person {
    Person {
        first_name: "a".to_owned(),
        age: None,
        home: Corner { x: 1, y: 2 },
        picture: Bytes(vec![255]),
        tags: Vec::new(),
    }
}

/// Passes each field of `tests/sdks/stored_forms.json` and its value to the macro `$each`.
macro_rules! for_each_form {
    ($each:ident) => {
        $each!(flag, true);
        $each!(wide, u64::MAX);
        $each!(fraction, 0.1 + 0.2);
        $each!(words, "ä😀\"\n\0".to_owned());
        $each!(blob, Bytes(vec![0, 255]));
        $each!(items, vec![Some(1), None]);
        $each!(pair, ("a".to_owned(), false));
        $each!(labels, BTreeSet::from(["a".to_owned(), "b".to_owned()]));
        $each!(corner, Corner { x: 1, y: -2 });
        $each!(named, BTreeMap::from([("a".into(), 1), ("b".into(), 2)]));
        $each!(numbered, BTreeMap::from([(7, "a".to_owned())]));
    };
}

#[oprc::class]
#[derive(Default)]
struct Values {
    last: Option<Sample>,
    by_key: FieldMap<Sample>,
    history: FieldList<Sample>,
    count: u32,
    product: Lazy<f64>,
    points: FieldMap<Point>,
    receipt: Option<Receipt>,
    serial: Serial,

    flag: bool,
    wide: u64,
    fraction: f64,
    words: String,
    blob: Bytes,
    items: Vec<Option<u8>>,
    pair: (String, bool),
    labels: BTreeSet<String>,
    corner: Corner,
    named: BTreeMap<String, u8>,
    numbered: BTreeMap<u8, String>,
    stock: FieldMap<u8>,
    queue: FieldList<String>,
}

#[oprc::methods]
impl Values {
    pub fn echo(&mut self, value: Sample) -> Sample {
        value
    }

    /// Calls `echo` of another object.
    pub fn relay(&mut self, id: &str, value: Sample) -> Sample {
        Self::at(id).echo(value)
    }

    /// Stores the value in a field, in an entry of a map, and in an element of a list.
    pub fn keep(&mut self, value: Sample) {
        self.by_key.insert("last", value.clone());
        self.history.push_back(value.clone());
        self.last = Some(value);
    }

    /// Returns the three stored values; none before `keep`.
    pub fn kept(&self) -> Vec<Sample> {
        let stored = [
            self.last.as_ref(),
            self.by_key.get("last"),
            self.history.back(),
        ];
        stored.into_iter().flatten().cloned().collect()
    }

    /// Sends a message to `keep` of another object.
    pub fn post(&mut self, id: &str, value: Sample) {
        Self::message(id, Due::Now).keep(value);
    }

    pub fn echo_bytes(&mut self, data: Bytes) -> Bytes {
        data
    }

    /// Calls `echo_bytes` of another object.
    pub fn relay_bytes(&mut self, id: &str, data: Bytes) -> Bytes {
        Self::at(id).echo_bytes(data)
    }

    /// Fails with the error `reason`.
    pub fn refuse(&mut self, reason: String) -> Result<(), String> {
        Err(reason)
    }

    /// Sets `count` to 1, calls `refuse` of an object, and does not handle the failure.
    pub fn relay_refusal(&mut self, id: &str, reason: String) -> Result<(), String> {
        self.count = 1;
        Self::at(id).refuse(reason)
    }

    /// Adds to the field `count`, and returns it.
    pub fn add(&mut self, by: u32) -> u32 {
        self.count += by;
        self.count
    }

    /// Stores `amount * factor` in the field `product`.
    pub fn multiply(&mut self, amount: f64, factor: f64) {
        *self.product = amount * factor;
    }

    /// Adds 1 to the member `x` of the entry of `points` with this key, and returns it.
    pub fn move_right(&mut self, key: &str) -> i32 {
        let point = self.points.entry(key).or_default();
        point.x += 1;
        point.x
    }

    /// Empties `points`.
    pub fn reset(&mut self) {
        self.points = FieldMap::new();
    }

    /// Adds the keys `k{number}` of five digits to `stock` and to `queue`.
    pub fn fill(&mut self, from: u32, count: u32) {
        for number in from..from + count {
            self.stock.insert(&format!("k{number:05}"), 1);
            self.queue.push_back(format!("k{number:05}"));
        }
    }

    /// The sizes of `stock` and `queue`, the two keys of `stock` from `key` on, the two before it
    /// from the last one, and the last two elements of `queue`.
    pub fn pages(&self, key: &str) -> Vec<String> {
        let sizes = [self.stock.len(), self.queue.len()].map(|size| size.to_string());
        let after = self.stock.range(key..).take(2);
        let before = self.stock.range(..key).rev().take(2);
        let keys = after.chain(before).map(|(key, _)| key.to_owned());
        let last = self.queue.range(self.queue.len().saturating_sub(2)..);
        sizes.into_iter().chain(keys).chain(last.cloned()).collect()
    }

    /// Replaces `stock` and clears `queue`, adds `key` to both, and returns `pages` of it.
    pub fn restart(&mut self, key: &str) -> Vec<String> {
        self.stock = FieldMap::new();
        self.stock.insert(key, 1);
        self.queue.clear();
        self.queue.push_back(key.to_owned());
        self.pages(key)
    }

    /// Stores the field `receipt`, whose members have types that JSON lacks.
    pub fn pay(&mut self) {
        self.receipt = receipt();
    }

    /// Whether `receipt` has the values and the types that `pay` gave it.
    pub fn is_paid(&self) -> bool {
        self.receipt == receipt()
    }

    /// Returns the field `serial`, whose initial value differs in each call.
    pub fn read_serial(&self) -> String {
        self.serial.0.clone()
    }

    /// Reads `serial`, then sets `count`, and returns what it has read.
    pub fn register(&mut self) -> String {
        let serial = self.read_serial();
        self.count = 1;
        serial
    }

    /// Calls `read_serial` of another object.
    #[atomic]
    pub fn relay_serial(&mut self, id: &str) -> String {
        Self::at(id).read_serial()
    }

    /// Writes the fields of `stored_forms.json`.
    pub fn store_forms(&mut self) {
        macro_rules! store {
            ($field:ident, $value:expr) => {
                self.$field = $value
            };
        }
        for_each_form!(store);
        self.stock.extend([("apple", 3), ("a/b", 4)]);
        self.queue.push_back("last".to_owned());
        self.queue.push_front("first".to_owned());
    }

    /// Whether these fields have the values that `store_forms` gives them.
    pub fn has_forms(&self) -> bool {
        macro_rules! compare {
            ($field:ident, $value:expr) => {
                if self.$field != $value {
                    return false;
                }
            };
        }
        for_each_form!(compare);
        self.stock.iter().eq([("a/b", &4), ("apple", &3)])
            && self.queue.iter().eq(["first", "last"])
    }

    /// Calls each `echo` method of the class `Types`, which is `tests/guests/types`. Returns those
    /// that have given their argument back with its type, in any spelling.
    pub fn echoed_types(&mut self) -> Vec<String> {
        echoed_types()
    }

    /// Calls `join` of the class `Types`, whose parameters the interface has in the reverse order.
    pub fn joined(&mut self, left: &str, right: &str) -> String {
        Types::at("t").join(2, right, left)
    }

    /// Sends the message of a WebSocket back: first as a binary message, then as a text.
    pub fn receive(&mut self, connection: &str, text: &str) {
        socket::send_binary(Some(connection), text.as_bytes());
        socket::send_text(Some(connection), text);
    }
}
