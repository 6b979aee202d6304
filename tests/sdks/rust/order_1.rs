use oprc_sdk::{Field, FieldMap};

wit_bindgen::generate!({ path: "wit", world: "guest", generate_all });

oprc_sdk::state! {
    const TOTAL: Field<u32> = Field::new("total");
    const COUNT: Field<String> = Field::new("count");
    const NOTES: FieldMap<String> = FieldMap::new("notes");
}

fn count() -> u32 {
    COUNT.get().parse().unwrap_or(0)
}

struct Component;

impl Guest for Component {
    fn add(price: u32) {
        TOTAL.set(&(TOTAL.get() + price));
        COUNT.set(&(count() + 1).to_string());
    }

    fn summary() -> (u32, u32, String) {
        (TOTAL.get(), count(), String::new())
    }
}

export!(Component);
