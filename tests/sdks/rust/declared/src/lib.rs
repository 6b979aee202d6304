//! Classes for the tests of the Rust SDK, which run in a project of `oprc new`.

mod booking;
mod echo;
mod invoice;
mod item;
mod library;
mod notebook;
mod sample;
mod seat;
#[cfg(test)]
mod tests;
