//! Version 1 of the class `Order`, as in each language. It stores `total`, and `count` as a text.

use oprc::FieldMap;

#[oprc::class]
#[derive(Default)]
struct Order {
    total: u32,
    count: String,
    notes: FieldMap<String>,
}

#[oprc::methods]
impl Order {
    /// Adds an item with this price.
    pub fn add(&mut self, price: u32) {
        self.total += price;
        self.count = (self.items() + 1).to_string();
    }

    /// Returns the sum of the prices, the number of items, and the currency, which is empty in this
    /// version.
    pub fn summary(&self) -> (u32, u32, String) {
        (self.total, self.items(), String::new())
    }

    fn items(&self) -> u32 {
        self.count.parse().unwrap_or(0)
    }
}
