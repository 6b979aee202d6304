//! A counter for each object, stored in the field `count`.

use oprc_sdk::Field;

wit_bindgen::generate!({ path: "wit", world: "guest", generate_all });

// A deployment checks that new code can read what these fields have stored.
oprc_sdk::state! {
    const COUNT: Field<u64> = Field::new("count");
}

struct Component;

impl Guest for Component {
    fn increment(by: u64) -> Result<u64, String> {
        let count = COUNT.get();
        let sum = count
            .checked_add(by)
            .ok_or_else(|| format!("{count} + {by} is too large"))?;
        COUNT.set(&sum);
        Ok(sum)
    }

    fn value() -> u64 {
        COUNT.get()
    }
}

export!(Component);

/// Each test has an object of its own, in memory.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_added() {
        assert_eq!(Component::increment(2), Ok(2));
        assert_eq!(Component::increment(3), Ok(5));
        assert_eq!(Component::value(), 5);
    }

    #[test]
    fn overflow_is_an_error() {
        COUNT.set(&u64::MAX);
        assert!(Component::increment(1).is_err());
        assert_eq!(Component::value(), u64::MAX);
    }
}
