//! Version 2 of the class `Order`, as in each language. It renames `total` to `amount`, makes
//! `count` a number and each note a list, and adds `currency`.

use oprc::{FieldMap, StoredState};

#[oprc::class]
struct Order {
    amount: u32,
    count: u32,
    currency: String,
    notes: FieldMap<Vec<String>>,
}

impl Default for Order {
    fn default() -> Self {
        Self {
            amount: 0,
            count: 0,
            currency: "EUR".to_owned(),
            notes: FieldMap::new(),
        }
    }
}

#[oprc::methods]
impl Order {
    #[upgrade(version = 2)]
    fn upgrade(from: u32, state: &mut StoredState) {
        if from < 2 {
            state.rename("total", "amount");
            if let Some(count) = state.get::<String>("count") {
                state.set("count", &count.parse::<u32>().expect("it has digits"));
            }
            state.convert_map("notes", |note: String| vec![note]);
        }
    }

    pub fn add(&mut self, price: u32) {
        self.amount += price;
        self.count += 1;
    }

    pub fn summary(&self) -> (u32, u32, String) {
        (self.amount, self.count, self.currency.clone())
    }
}
