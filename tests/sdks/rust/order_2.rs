use oprc_sdk::{Field, FieldMap};

wit_bindgen::generate!({ path: "wit", world: "guest", generate_all });

oprc_sdk::state! {
    version = 2, upgrade = upgrade;

    const AMOUNT: Field<u32> = Field::new("amount");
    const COUNT: Field<u32> = Field::new("count");
    const CURRENCY: Field<String> = Field::new("currency");
    const NOTES: FieldMap<Vec<String>> = FieldMap::new("notes");
}

fn upgrade(from: u32) {
    if from < 2 {
        let total = Field::<u32>::new("total");
        AMOUNT.set(&total.get());
        total.delete();
        let count = Field::<String>::new("count").find();
        COUNT.set(&count.map_or(0, |text| text.parse().expect("it has digits")));
        CURRENCY.set(&"EUR".to_owned());
        for (key, note) in FieldMap::<String>::new("notes").iter() {
            NOTES.insert(&key, &vec![note]);
        }
    }
}

struct Component;

impl Guest for Component {
    fn add(price: u32) {
        AMOUNT.set(&(AMOUNT.get() + price));
        COUNT.set(&(COUNT.get() + 1));
        CURRENCY.set(&"EUR".to_owned());
    }

    fn summary() -> (u32, u32, String) {
        (AMOUNT.get(), COUNT.get(), CURRENCY.get())
    }
}

export!(Component);
