//! One counter per object, stored in the field `count`.

use oprc::odgm::fields;

wit_bindgen::generate!({ path: ["../../wit", "counter.wit"], world: "example:counter/counter", generate_all });

struct Counter;

impl Guest for Counter {
    fn increment(by: i64) -> i64 {
        fields::increment("count", by)
    }

    fn value() -> i64 {
        fields::get_text("count").map_or(0, |count| count.parse().expect("the count is a number"))
    }
}

export!(Counter);
