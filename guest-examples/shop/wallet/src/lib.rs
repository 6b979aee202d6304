//! The money of a customer.

use oprc_sdk::Field;

wit_bindgen::generate!({ path: "wit", world: "guest", generate_all });

oprc_sdk::state! {
    const BALANCE: Field<u64> = Field::new("balance");
}

struct Component;

impl Guest for Component {
    fn deposit(amount: u32) -> u64 {
        let balance = BALANCE.get() + u64::from(amount);
        BALANCE.set(&balance);
        balance
    }

    fn charge(amount: u64) -> Result<u64, String> {
        let balance = BALANCE.get();
        let rest = balance
            .checked_sub(amount)
            .ok_or_else(|| format!("the balance is {balance}"))?;
        BALANCE.set(&rest);
        Ok(rest)
    }

    fn balance() -> u64 {
        BALANCE.get()
    }
}

export!(Component);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn balance_never_falls_below_zero() {
        assert_eq!(Component::deposit(500), 500);
        assert!(Component::charge(501).is_err());
        assert_eq!(Component::charge(500), Ok(0));
    }
}
