//! A shop with three classes. All amounts are cents.

mod cart;
mod stock;
#[cfg(test)]
mod tests;
mod wallet;
