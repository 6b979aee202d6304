//! The class of tests/bench/state: a counter beside a large array.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// About 100 bytes of JSON.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Row {
    id: u32,
    text: String,
}

fn row(id: u32) -> Row {
    let text = "x".repeat(80);
    Row { id, text }
}

#[oprc::class]
#[derive(Default)]
struct Rows {
    count: u32,
    rows: oprc::Lazy<Vec<Row>>,
}

#[oprc::methods]
impl Rows {
    /// Does not use the rows.
    pub fn increment(&mut self) -> u32 {
        self.count += 1;
        self.count
    }

    /// Replaces the rows.
    pub fn fill(&mut self, count: u32) {
        *self.rows = (0..count).map(row).collect();
    }

    /// Adds a row. At 1,020 rows it returns to 1,000, so that the size stays the same.
    pub fn append(&mut self) {
        if self.rows.len() >= 1020 {
            self.rows.truncate(1000);
        }
        let id = self.rows.len() as u32;
        self.rows.push(row(id));
    }

    /// Returns the rows.
    pub fn all(&mut self) -> Vec<Row> {
        self.rows.to_vec()
    }
}
