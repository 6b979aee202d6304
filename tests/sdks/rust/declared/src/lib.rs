//! Classes for the tests of the Rust SDK, which run in a project of `oprc new`.

mod booking;
mod item;
mod notebook;
mod seat;
#[cfg(test)]
mod tests;
