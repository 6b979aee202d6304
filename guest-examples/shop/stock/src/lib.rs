//! The stock of an item.

use oprc_sdk::Field;

wit_bindgen::generate!({ path: "wit", world: "guest", generate_all });

oprc_sdk::state! {
    const LEFT: Field<u64> = Field::new("left");
    /// The price of a piece, in cents.
    const PRICE: Field<u32> = Field::new("price");
}

struct Component;

impl Guest for Component {
    fn restock(count: u32, price: u32) -> u64 {
        PRICE.set(&price);
        Self::put_back(count);
        LEFT.get()
    }

    fn take(count: u32) -> Result<u64, String> {
        let left = LEFT.get();
        let rest = left
            .checked_sub(count.into())
            .ok_or_else(|| format!("only {left} are left"))?;
        LEFT.set(&rest);
        Ok(u64::from(count) * u64::from(PRICE.get()))
    }

    fn put_back(count: u32) {
        LEFT.set(&(LEFT.get() + u64::from(count)));
    }

    fn left() -> u64 {
        LEFT.get()
    }
}

export!(Component);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_pieces_are_taken_than_there_are() {
        assert_eq!(Component::restock(5, 300), 5);
        assert_eq!(Component::take(2), Ok(600));
        assert_eq!(Component::take(4), Err("only 3 are left".to_owned()));
        assert_eq!(Component::take(3), Ok(900));
        assert_eq!(Component::left(), 0);
    }
}
