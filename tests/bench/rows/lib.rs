//! The class of tests/bench/state. world.wit describes its methods.

use oprc_sdk::Field;

wit_bindgen::generate!({
    path: "wit",
    world: "guest",
    additional_derives: [serde::Serialize, serde::Deserialize],
});

const COUNT: Field<u32> = Field::new("count");
const ROWS: Field<Vec<Row>> = Field::new("rows");

fn row(id: u32) -> Row {
    let text = "x".repeat(80);
    Row { id, text }
}

struct Component;

impl Guest for Component {
    fn increment() -> u32 {
        let count = COUNT.get() + 1;
        COUNT.set(&count);
        count
    }

    fn fill(count: u32) {
        ROWS.set(&(0..count).map(row).collect());
    }

    fn append() {
        let mut rows = ROWS.get();
        if rows.len() >= 1020 {
            rows.truncate(1000);
        }
        rows.push(row(rows.len() as u32));
        ROWS.set(&rows);
    }

    fn all() -> Vec<Row> {
        ROWS.get()
    }
}

export!(Component);
