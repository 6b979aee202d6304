//! A cart, and the order that it becomes.

use std::time::{Duration, SystemTime};

use oprc_sdk::{CallError, Due, Field, FieldMap, Query, cancel_timer, message, remote, timer};

wit_bindgen::generate!({ path: "wit", world: "guest", generate_all });

// The methods that a cart calls.
oprc_sdk::class! {
    struct Stock {
        fn take(count: u32) -> Result<u64, String>;
        fn put_back(count: u32);
    }

    struct Wallet {
        fn charge(amount: u64) -> Result<u64, String>;
    }

    struct Cart {
        fn release();
    }
}

const OPEN: &str = "open";
const RESERVED: &str = "reserved";
const PAID: &str = "paid";

oprc_sdk::state! {
    const STATUS: Field<String> = Field::new("status");
    /// The number of pieces of each item.
    const ITEMS: FieldMap<u32> = FieldMap::new("items");
    /// The price of all items, in cents.
    const TOTAL: Field<u64> = Field::new("total");
    /// When the reservation expires, as Unix time in seconds.
    const DUE: Field<u64> = Field::new("due");
}
/// Name of the timer that ends the reservation.
const RELEASE: &str = "release";

struct Component;

impl Guest for Component {
    fn add(item: String, count: u32) -> Result<(), String> {
        expect_status(OPEN)?;
        let pieces = ITEMS.get(&item).unwrap_or(0).checked_add(count);
        ITEMS.insert(&item, &pieces.ok_or("these are too many pieces")?);
        Ok(())
    }

    // The manifest lists this method as atomic. If one item is missing, the others stay in the
    // stock.
    fn check_out() -> Result<u64, String> {
        expect_status(OPEN)?;
        let mut total = 0;
        for (item, count) in ITEMS.iter() {
            let price = remote::<Stock>(&item).take(count);
            total += price
                .map_err(|error| refusal(error, &format!("{item}: there are not enough pieces")))?;
        }
        if total == 0 {
            return Err("the cart is empty".to_owned());
        }
        let due = SystemTime::now() + pay_within();
        timer::<Cart>(RELEASE, Due::At(due)).release();
        STATUS.set(&RESERVED.to_owned());
        TOTAL.set(&total);
        DUE.set(
            &due.duration_since(SystemTime::UNIX_EPOCH)
                .map_or(0, |time| time.as_secs()),
        );
        Ok(total)
    }

    // The wallet is charged when the call returns, so nothing after it may fail. If the host
    // crashes after the call, another one runs the method again. The call then returns the same
    // result, and charges nothing.
    fn pay(wallet: String) -> Result<(), String> {
        expect_status(RESERVED)?;
        match remote::<Wallet>(wallet).charge(TOTAL.get()) {
            Ok(_) | Err(CallError::UnexpectedResult(_)) => {}
            Err(error) => return Err(refusal(error, "there is not enough money in the wallet")),
        }
        cancel_timer(RELEASE);
        STATUS.set(&PAID.to_owned());
        Ok(())
    }

    fn release() {
        // the timer may have been due already when the customer paid
        if expect_status(RESERVED).is_err() {
            return;
        }
        for (item, count) in ITEMS.iter() {
            message::<Stock>(item, Due::Now).put_back(count);
        }
        STATUS.set(&OPEN.to_owned());
    }

    fn status() -> String {
        STATUS.find().unwrap_or_else(|| OPEN.to_owned())
    }

    fn unpaid() -> Vec<String> {
        let page = Query::new("Cart")
            .filter(STATUS.eq(RESERVED))
            .ascending(&DUE)
            .find(100);
        page.objects
            .iter()
            .map(|cart| cart.id().to_owned())
            .collect()
    }
}

export!(Component);

fn expect_status(expected: &str) -> Result<(), String> {
    let status = Component::status();
    if status == expected {
        Ok(())
    } else {
        Err(format!("the cart is {status}, not {expected}"))
    }
}

/// The configuration of the class, which `oprc class config set` changes.
fn pay_within() -> Duration {
    let seconds = std::env::var("PAY_WITHIN_S").expect("oprc.toml sets PAY_WITHIN_S");
    Duration::from_secs(
        seconds
            .parse()
            .expect("PAY_WITHIN_S is a number of seconds"),
    )
}

/// Returns `reason` if the called method refused, and the description of any other problem.
fn refusal(error: CallError, reason: &str) -> String {
    match error {
        CallError::Method(_) => reason.to_owned(),
        CallError::Problem { detail, .. } | CallError::UnexpectedResult(detail) => detail,
    }
}

/// A unit test cannot call other objects. The README runs the whole shop.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_of_an_item_are_added() {
        assert_eq!(Component::add("tea".to_owned(), 2), Ok(()));
        assert_eq!(Component::add("tea".to_owned(), 3), Ok(()));
        assert_eq!(ITEMS.get("tea"), Some(5));
        assert!(Component::add("tea".to_owned(), u32::MAX).is_err());
    }

    #[test]
    fn empty_cart_is_not_checked_out() {
        assert_eq!(Component::check_out(), Err("the cart is empty".to_owned()));
        assert_eq!(
            Component::pay("ann".to_owned()),
            Err("the cart is open, not reserved".to_owned())
        );
    }

    #[test]
    fn released_cart_is_open_and_a_paid_one_stays_paid() {
        for (status, after) in [(RESERVED, OPEN), (PAID, PAID)] {
            STATUS.set(&status.to_owned());
            Component::release();
            assert_eq!(Component::status(), after);
        }
    }
}
