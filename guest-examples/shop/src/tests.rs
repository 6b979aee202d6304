//! Unit tests, whose objects are in memory. The README runs the shop on a server.

use std::time::Duration;

use oprc::{Class, testing};

use crate::cart::{Cart, Status};
use crate::stock::Stock;
use crate::wallet::Wallet;

/// Prepares a stock of five packets of tea, and the cart `c` with two of them.
fn fill_cart() {
    testing::set_config("PAY_WITHIN_S", Some("900"));
    Stock::at("tea").restock(5, 300);
    Cart::at("c").add("tea".to_owned(), 2).unwrap();
}

#[test]
fn missing_item_leaves_the_others_in_the_stock() {
    fill_cart();
    Cart::at("c").add("teapot".to_owned(), 1).unwrap();

    let refusal = "teapot: only 0 are left".to_owned();
    assert_eq!(Cart::at("c").check_out(), Err(refusal));
    assert_eq!(Stock::at("tea").left(), 5);
}

#[test]
fn unpaid_items_return_to_the_stock() {
    fill_cart();
    assert_eq!(Cart::at("c").check_out(), Ok(600));
    assert!(Cart::at("c").pay("ann").is_err());

    testing::advance(Duration::from_secs(900));
    assert_eq!(Cart::at("c").status(), Status::Open);
    assert_eq!(Stock::at("tea").left(), 5);
}

#[test]
fn paid_items_stay_sold() {
    fill_cart();
    Wallet::at("ann").deposit(1000);
    Cart::at("c").check_out().unwrap();
    Cart::at("c").pay("ann").unwrap();

    testing::advance(Duration::from_secs(900));
    assert_eq!(Wallet::at("ann").balance(), 400);
    assert_eq!(Stock::at("tea").left(), 3);
}
