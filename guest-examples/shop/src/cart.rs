use std::time::{Duration, UNIX_EPOCH};

use oprc::{Class, Due, FieldMap, cancel_timer, config, context};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::stock::Stock;
use crate::wallet::Wallet;

/// The key of the timer that ends a reservation.
const RELEASE: &str = "release";

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    #[default]
    Open,
    Reserved,
    Paid,
}

/// A cart, and the order that it becomes.
#[oprc::class]
#[derive(Default)]
pub struct Cart {
    status: Status,
    /// The number of pieces of each item.
    items: FieldMap<u32>,
    /// The price of all items.
    total: u64,
    /// When the reservation expires, as Unix time in seconds.
    due: u64,
}

#[oprc::methods]
impl Cart {
    /// Adds pieces of an item to an open cart.
    pub fn add(&mut self, item: String, count: u32) -> Result<(), String> {
        self.expect_status(Status::Open)?;
        *self.items.entry(item).or_default() += count;
        Ok(())
    }

    /// Reserves all items, or none, for `PAY_WITHIN_S` seconds. Returns their price.
    #[atomic]
    pub fn check_out(&mut self) -> Result<u64, String> {
        self.expect_status(Status::Open)?;
        if self.items.is_empty() {
            return Err("the cart is empty".to_owned());
        }

        self.total = 0;
        for (item, &count) in &self.items {
            let price = Stock::at(item).take(count);
            self.total += price.map_err(|reason| format!("{item}: {reason}"))?;
        }

        let due = context::now() + pay_within();
        Self::timer(RELEASE, due).release();
        self.due = due.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        self.status = Status::Reserved;
        Ok(self.total)
    }

    /// Pays for the reserved items.
    pub fn pay(&mut self, wallet: &str) -> Result<(), String> {
        self.expect_status(Status::Reserved)?;
        // The wallet is charged when the call returns, so nothing after it may fail. If the host
        // crashes after the call, another one runs the method again. The call then returns the same
        // result, and charges nothing.
        Wallet::at(wallet).charge(self.total)?;
        cancel_timer(RELEASE);
        self.status = Status::Paid;
        Ok(())
    }

    /// Returns the items to the stock, if the customer has not paid in time.
    #[private]
    fn release(&mut self) {
        // the timer may have been due already when the customer paid
        if self.status != Status::Reserved {
            return;
        }
        for (item, &count) in &self.items {
            Stock::message(item, Due::Now).put_back(count);
        }
        self.status = Status::Open;
    }

    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns up to 100 carts that are reserved and not paid. Those that expire first come first.
    pub fn unpaid() -> Vec<String> {
        let reserved = Self::query().filter(Self::FIELDS.status.eq(&Status::Reserved));
        reserved.ascending(Self::FIELDS.due).find(100).ids()
    }

    fn expect_status(&self, expected: Status) -> Result<(), String> {
        if self.status == expected {
            return Ok(());
        }
        Err(format!("the cart is {:?}, not {expected:?}", self.status).to_lowercase())
    }
}

/// A setting of the class, which `oprc class config set` changes.
fn pay_within() -> Duration {
    let seconds = config("PAY_WITHIN_S").and_then(|text| text.parse().ok());
    Duration::from_secs(seconds.expect("PAY_WITHIN_S is a number of seconds"))
}
