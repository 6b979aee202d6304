//! Classes for the tests of the Rust SDK, which run in a project of `oprc new`.

mod item;
mod notebook;
#[cfg(test)]
mod tests;
