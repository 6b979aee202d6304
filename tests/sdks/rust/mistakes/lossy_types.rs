use oprc::Class;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

fn as_text<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Reading {
    #[serde(serialize_with = "as_text")]
    sensor: u64,
    #[serde(skip)]
    note: String,
    value: Degrees,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Degrees {
    Celsius(f64),
    Fahrenheit(f64),
}

#[derive(Serialize, Deserialize, JsonSchema)]
enum Colour {
    Red,
    Green,
}

#[oprc::class]
#[derive(Default)]
struct Station {
    readings: Vec<Reading>,
    light: Option<Colour>,
}

#[oprc::methods]
impl Station {}

fn main() {
    let _ = Station::query().ascending(Station::FIELDS.light);
}
