use std::cell::Cell;
use std::sync::Mutex;

#[derive(Default)]
struct Address;

#[oprc::class]
#[derive(Default)]
struct Customer {
    address: Address,
    visits: Cell<u32>,
    orders: Option<oprc::FieldList<String>>,
}

#[oprc::class]
#[derive(Default)]
struct Counter {
    count: Mutex<u32>,
}

#[oprc::class]
#[derive(Default)]
struct Pair(u32, u32);

#[oprc::class]
struct Stock {
    left: u32,
}

fn main() {}
